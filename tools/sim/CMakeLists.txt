# The simulator: the product's cores in a world of simulated links. A library, so that tests use it.
add_library(p2p_sim STATIC cluster_lookups.cc cluster_scenarios.cc cluster_world.cc follow_scenarios.cc follow_world.cc links.cc report.cc scenario.cc scenario_contents.cc scenario_events.cc tape.cc world.cc world_data.cc world_faults.cc
            world_fetch.cc world_hosts.cc world_origin.cc world_owners.cc world_sessions.cc)
target_link_libraries(p2p_sim PUBLIC p2p_gossip p2p_peer p2p_release_core p2p_tracker PRIVATE nlohmann_json::nlohmann_json)
p2p_unity(p2p_sim)
p2p_compile_alone(world.cc world_owners.cc)
add_executable(p2p-sim main.cc)
target_link_libraries(p2p-sim PRIVATE p2p_sim CLI11::CLI11)
add_executable(p2p-cluster-sim cluster_main.cc)
target_link_libraries(p2p-cluster-sim PRIVATE p2p_sim CLI11::CLI11)
