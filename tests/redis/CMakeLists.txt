p2p_test(redis
  address_test.cc
  backlog_test.cc
  framing_test.cc
)
