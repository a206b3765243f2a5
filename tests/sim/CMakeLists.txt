# The simulator's own parts, and many random scenarios, other ones each time.
find_package(nlohmann_json REQUIRED)
# clang 14, and so clang-tidy, cannot parse its captures of structured bindings.
p2p_compile_alone(world_test.cc)
p2p_test(sim checks_test.cc contents_test.cc event_queue_test.cc follow_world_test.cc links_test.cc report_test.cc rollout_world_test.cc scenario_test.cc sent_over_time_test.cc world_test.cc)
target_link_libraries(sim_tests PRIVATE p2p_rollout_sim nlohmann_json::nlohmann_json)
target_compile_definitions(sim_tests PRIVATE P2P_SIM_BINARY="$<TARGET_FILE:p2p-sim>")
add_dependencies(sim_tests p2p-sim)

add_test(NAME "sim: 50 random scenarios with faults complete" COMMAND p2p-sim --random 50 --fresh-seed)
add_test(NAME "sim: 150 further scenarios complete" COMMAND p2p-sim --random 150 --fresh-seed)
set_tests_properties("sim: 50 random scenarios with faults complete" PROPERTIES LABELS "sim;short" TIMEOUT ${P2P_TEST_TIMEOUT} COST 10)
set_tests_properties("sim: 150 further scenarios complete" PROPERTIES LABELS "sim;extended" TIMEOUT ${P2P_TEST_TIMEOUT})

# The lab and the simulator read the same files.
file(GLOB scenarios CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tools/lab/scenarios/*.toml)
foreach(file ${scenarios})
  get_filename_component(name ${file} NAME_WE)
  add_test(NAME "sim: scenario ${name} completes" COMMAND p2p-sim --scenario ${file})
  set_tests_properties("sim: scenario ${name} completes" PROPERTIES LABELS sim TIMEOUT ${P2P_TEST_TIMEOUT})
endforeach()
