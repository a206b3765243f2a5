p2p_test(replica authority_test.cc codec_test.cc holder_test.cc version_pruner_test.cc import_steps_test.cc lister_test.cc planner_test.cc simulation_test.cc time_limit_test.cc)
target_link_libraries(replica_tests PRIVATE p2p_replica_sim)
