# Only the core: tests/e2e/replicas_test.py covers the services.
add_executable(replica_tests)
p2p_add_test_sources(replica_tests codec_test.cc holder_test.cc planner_test.cc simulation_test.cc)
target_link_libraries(replica_tests PRIVATE p2p_replica_sim catch_main)
p2p_discover_tests(replica)
