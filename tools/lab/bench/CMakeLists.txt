# Programs that the benchmarks measure p2p against or with; the benchmarks themselves are the scripts here.
add_executable(p2p-announce-load EXCLUDE_FROM_ALL announce_load.cc)
target_link_libraries(p2p-announce-load PRIVATE p2p_node)
add_executable(p2p-announce-floor EXCLUDE_FROM_ALL announce_floor.cc)
target_link_libraries(p2p-announce-floor PRIVATE p2p_node)
# The programs that no test runs.
add_custom_target(labs)
add_dependencies(labs p2p-announce-load p2p-announce-floor p2p-rollout-sim p2p-replica-sim)
