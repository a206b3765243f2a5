add_library(p2p_doctor STATIC
  agent_checks.cc
  fetch_verdicts.cc
  finding.cc
  host_probes.cc
  host_verdicts.cc
  network_probes.cc
  network_verdicts.cc
  limit_verdicts.cc
  replica_verdicts.cc
  rollout_verdicts.cc
)
target_link_libraries(p2p_doctor PUBLIC p2p_client p2p_mount p2p_release_core)
