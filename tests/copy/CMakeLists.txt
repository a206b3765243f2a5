p2p_test(copy coordinator_test.cc executable_test.cc folder_level_test.cc host_list_test.cc login_queue_test.cc round_tracker_test.cc rsync_patterns_test.cc target_decision_test.cc)
