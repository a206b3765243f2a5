# Tests mirror the rooms: one binary a room, each test case its own ctest entry.
find_package(Catch2 2 REQUIRED)
include(Catch)
include(unity.cmake)
# What is tested is compiled as it is shipped; the tests themselves need a third less time so.
add_compile_options($<$<CONFIG:RelWithDebInfo>:-O1>)
add_library(catch_main STATIC support/catch_main.cc)
target_link_libraries(catch_main PUBLIC Catch2::Catch2)

# The thread sanitizer makes some twenty times as slow.
set(P2P_TEST_TIMEOUT 120)
if(P2P_SANITIZE MATCHES thread)
  set(P2P_TEST_TIMEOUT 600)
endif()

# p2p_test(ROOM SOURCES...): tests/ROOM/*.cc against the room's library.
function(p2p_test room)
  add_executable(${room}_tests)
  p2p_add_test_sources(${room}_tests ${ARGN})
  target_link_libraries(${room}_tests PRIVATE p2p_${room} catch_main)
  target_compile_definitions(${room}_tests PRIVATE P2P_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  # A name that ctest mangles, as one with a semicolon, must fail and not pass without running.
  catch_discover_tests(${room}_tests TEST_PREFIX "${room}: " EXTRA_ARGS --warn NoTests
                       PROPERTIES TIMEOUT ${P2P_TEST_TIMEOUT})
endfunction()

add_subdirectory(base)
add_subdirectory(crypto)
add_subdirectory(os)
add_subdirectory(content)
add_subdirectory(storage)
add_subdirectory(tracker)
add_subdirectory(gossip)
add_subdirectory(peer)
add_subdirectory(net)
add_subdirectory(http)
add_subdirectory(redis)
add_subdirectory(origin)
add_subdirectory(mount)
add_subdirectory(node)
add_subdirectory(engine)
add_subdirectory(agent)
add_subdirectory(release)
add_subdirectory(images)
add_subdirectory(tools)
add_subdirectory(sim)
add_subdirectory(fuzz)
add_subdirectory(rules)
add_subdirectory(protocol)
add_subdirectory(released)
add_subdirectory(e2e)
p2p_common_headers(base_tests crypto_tests os_tests content_tests storage_tests release_tests
                   tracker_tests gossip_tests peer_tests net_tests http_tests
                   redis_tests origin_tests mount_tests node_tests engine_tests agent_tests images_tests tools_tests sim_tests
                   images_setup_tests ALSO <catch2/catch.hpp>)
