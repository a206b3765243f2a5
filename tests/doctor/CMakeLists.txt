p2p_test(doctor
  limit_verdicts_test.cc
  verdicts_test.cc
)
