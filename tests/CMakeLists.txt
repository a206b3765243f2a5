# Tests mirror the rooms: one binary a room, each test case its own ctest entry.
find_package(Catch2 REQUIRED)
# Only the system's Python sees the modules that ./dev installs.
find_program(Python3_EXECUTABLE python3 HINTS /usr/bin)
find_package(Python3 REQUIRED COMPONENTS Interpreter)
set(P2P_PYTHON ${CMAKE_CURRENT_SOURCE_DIR}/env.sh ${Python3_EXECUTABLE} -B)
include(Catch)
include(unity.cmake)
include(released/releases.cmake)
# The code under test is compiled as it is shipped. The tests themselves are compiled for a short build.
add_compile_options($<$<CONFIG:RelWithDebInfo,Sanitize>:-Og> $<$<CONFIG:RelWithDebInfo>:-g0> $<$<CONFIG:Demo>:-O0>)
add_compile_definitions(CATCH_CONFIG_FAST_COMPILE)
include(CheckLinkerFlag)
check_linker_flag(CXX -fuse-ld=gold has_gold)
if(has_gold AND NOT P2P_SANITIZE)
  add_link_options(-fuse-ld=gold) # links in half the time
endif()
add_library(catch_main STATIC support/catch_main.cc)
target_link_libraries(catch_main PUBLIC Catch2::Catch2 PRIVATE p2p_crypto INTERFACE p2p_merged)
# A test name that ctest mangles, such as one with a semicolon, must fail and not pass without running.
if(Catch2_VERSION VERSION_LESS 3)
  set(P2P_CATCH_OPTIONS EXTRA_ARGS --warn NoTests)
else()
  set(P2P_CATCH_OPTIONS SKIP_IS_FAILURE) # version 3's exit code for skips would replace ours
  target_include_directories(catch_main SYSTEM PUBLIC support/catch2_v3)
endif()

# The sanitizer calls this code before it has initialised itself, so it must not be instrumented.
add_library(leak_roots OBJECT support/leak_roots.cc)
set_target_properties(leak_roots PROPERTIES COMPILE_OPTIONS -O1)
if(P2P_SANITIZE STREQUAL "address,undefined")
  target_link_libraries(p2p PRIVATE leak_roots)
endif()

# Sanitizers make some tests twenty times as slow.
set(P2P_TEST_TIMEOUT 600)
set(P2P_PYTHON_TIMEOUT 1200)
if(P2P_SANITIZE)
  set(P2P_TEST_TIMEOUT 2400)
  set(P2P_PYTHON_TIMEOUT 3600)
endif()

# Two labels choose what runs. `./dev test` runs `short`, and CI leaves out `extended`.
# A short test needs only the demo's packages, and the programs of this target.
add_custom_target(short_test_programs)
set(P2P_SHORT_TESTS crypto gossip peer tracker)
list(TRANSFORM P2P_SHORT_TESTS APPEND _tests OUTPUT_VARIABLE programs)
add_dependencies(short_test_programs p2p p2p-sim ${programs})

# `./dev` has seven slots for each core, since most entries wait. An entry that computes takes four.
set(P2P_CORE 4)
set(P2P_WAITING_TESTS agent client doctor engine http images net node origin os redis)

# p2p_discover_tests(NAME): one entry for each test case of the target NAME_tests.
function(p2p_discover_tests name)
  set(processors ${P2P_CORE})
  if(name IN_LIST P2P_WAITING_TESTS)
    set(processors 1)
  endif()
  set(label unit)
  if(name IN_LIST P2P_SHORT_TESTS)
    set(label short)
  endif()
  catch_discover_tests(${name}_tests TEST_PREFIX "${name}: " ${P2P_CATCH_OPTIONS}
                       PROPERTIES TIMEOUT ${P2P_TEST_TIMEOUT} SKIP_RETURN_CODE 77 PROCESSORS ${processors} LABELS ${label})
endfunction()

# p2p_python_test(NAME TESTS [PROPERTY VALUE]...): TESTS is a unittest file or MODULE.CLASS, relative to this folder.
function(p2p_python_test name tests)
  file(RELATIVE_PATH tests ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/${tests})
  string(REGEX REPLACE "\\.py$" "" tests ${tests})
  string(REPLACE "/" "." tests ${tests})
  add_test(NAME "${name}"
           COMMAND ${P2P_PYTHON} ${CMAKE_SOURCE_DIR}/tests/support/run_unittest.py ${tests}
           WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties("${name}" PROPERTIES TIMEOUT ${P2P_PYTHON_TIMEOUT} SKIP_RETURN_CODE 77 ${ARGN}
                       ENVIRONMENT "P2P_BINARY=$<TARGET_FILE:p2p>;P2P_BUILD=${CMAKE_BINARY_DIR};PYTHONDONTWRITEBYTECODE=1")
endfunction()

# p2p_test(ROOM SOURCES...): tests/ROOM/*.cc against the room's library.
function(p2p_test room)
  add_executable(${room}_tests)
  p2p_add_test_sources(${room}_tests ${ARGN})
  target_link_libraries(${room}_tests PRIVATE p2p_${room} catch_main)
  target_compile_definitions(${room}_tests PRIVATE P2P_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  p2p_discover_tests(${room})
endfunction()

add_subdirectory(e2e)
add_subdirectory(chaos)
add_subdirectory(differential)
add_subdirectory(upgrade)

add_subdirectory(support)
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
add_subdirectory(client)
add_subdirectory(release)
add_subdirectory(replica)
add_subdirectory(images)
add_subdirectory(doctor)
add_subdirectory(copy)
add_subdirectory(kube)
add_subdirectory(tools)
add_subdirectory(sim)
add_subdirectory(fuzz)
add_subdirectory(rules)
add_subdirectory(protocol)
add_subdirectory(released)
# The first target is built for any of the others, so it is one of the short tests.
p2p_common_headers(crypto_tests base_tests os_tests content_tests storage_tests release_tests replica_tests
                   tracker_tests gossip_tests peer_tests net_tests http_tests
                   redis_tests origin_tests mount_tests node_tests engine_tests agent_tests client_tests images_tests tools_tests sim_tests
                   images_setup_tests doctor_tests copy_tests kube_tests ALSO <catch2/catch.hpp>)
