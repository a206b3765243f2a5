p2p_test(gossip absent_test.cc cluster_test.cc greeting_test.cc listing_test.cc member_table_test.cc message_codec_test.cc one_member.cc
         ownership_test.cc probe_test.cc self_test.cc strangers_test.cc suspicion_test.cc support.cc sync_test.cc
         update_queue_test.cc)
target_link_libraries(gossip_tests PRIVATE p2p_sim)
add_dependencies(gossip_tests p2p-cluster-sim)

add_test(NAME "gossip: 20 random clusters in chaos come to rest"
         COMMAND p2p-cluster-sim chaos --members 40 --runs 20 --fresh-seed)
set_tests_properties("gossip: 20 random clusters in chaos come to rest" PROPERTIES LABELS "sim;short" TIMEOUT ${P2P_TEST_TIMEOUT})

# Nothing arrives: that is reported, and told by the exit status.
add_test(NAME "gossip: a cluster that is cut off is reported as broken"
         COMMAND ${CMAKE_COMMAND} -E env sh -c "\"$<TARGET_FILE:p2p-cluster-sim>\" news --members 10 --loss 1; test $? -eq 1")
