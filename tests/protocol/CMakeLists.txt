# docs/protocol.md and the code say the same. Needs several rooms, so it is no p2p_test.
add_executable(protocol_tests examples_test.cc)
target_link_libraries(protocol_tests PRIVATE p2p_crypto p2p_content p2p_tracker p2p_gossip p2p_peer catch_main)
target_compile_definitions(protocol_tests PRIVATE P2P_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
p2p_discover_tests(protocol)
