# p2p: one CMake target for each folder, so that the linker enforces their dependencies (see docs/architecture.md).
cmake_minimum_required(VERSION 3.22)
file(STRINGS lib/base/version.h version REGEX kProgramVersion)
string(REGEX MATCH "[0-9]+\\.[0-9]+\\.[0-9]+" version "${version}")
project(p2p VERSION ${version} LANGUAGES C CXX ASM)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS lib/base/version.h)
# Who installs or packages has built what is installed.
set(CMAKE_SKIP_INSTALL_ALL_DEPENDENCY ON)

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON) # for clang-tidy
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O2 -g1")
set(CMAKE_C_FLAGS_RELWITHDEBINFO "-O2 -g1")

option(P2P_STATIC "prefer static libraries, so that the binary can be copied to other hosts" ON)
set(P2P_GLIBC_SYSROOT "" CACHE PATH "conda-forge's sysroot of glibc 2.28, to link against")
option(P2P_FUZZ "build the libFuzzer targets (needs clang)" OFF)
set(P2P_SANITIZE "" CACHE STRING "sanitizers for every target: 'address,undefined' or 'thread'")
# CI uses g++ 12. A new warning of a later compiler should not stop a user's build.
set(is_ci_compiler OFF)
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 13)
  set(is_ci_compiler ON)
endif()
option(P2P_WERROR "treat warnings as errors" ${is_ci_compiler})

add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wall> $<$<COMPILE_LANGUAGE:CXX>:-Wextra>
                    $<$<COMPILE_LANGUAGE:CXX>:-Wshadow> $<$<COMPILE_LANGUAGE:CXX>:-Wno-missing-field-initializers>)
# Debug information and failed checks name sources relative to the checkout, whose own path stays out of the binary.
add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}=.)
# With memory to spare, g++ saves time by collecting garbage only above 2 GiB. The code is the same.
cmake_host_system_information(RESULT memory_mib QUERY TOTAL_PHYSICAL_MEMORY)
cmake_host_system_information(RESULT cores QUERY NUMBER_OF_LOGICAL_CORES)
math(EXPR mib_per_core "${memory_mib} / ${cores}")
if(mib_per_core GREATER 3500)
  add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:--param=ggc-min-heapsize=2097152>)
endif()
if(P2P_WERROR)
  add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Werror>)
endif()
include(cmake/static_linking.cmake)
if(P2P_SANITIZE)
  add_compile_options(-fsanitize=${P2P_SANITIZE} -fno-sanitize-recover=all -fno-omit-frame-pointer)
  # The tests start many thousands of processes, each of which would relocate 70 MB of UBSan's tables.
  add_link_options(-fsanitize=${P2P_SANITIZE} $<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-no-pie>)
  # g++ 12 sees uninitialised values in <regex> under the address sanitizer where there are none.
  add_compile_options($<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
elseif(P2P_STATIC AND NOT P2P_FUZZ)
  # One binary that runs on a host without our libraries.
  p2p_try_static(links libstdc++ -static-libstdc++ -static-libgcc)
  if(links)
    add_link_options(-static-libstdc++ -static-libgcc)
  endif()
endif()
include_directories(${CMAKE_SOURCE_DIR} ${CMAKE_SOURCE_DIR}/lib)

include(cmake/libraries.cmake)
get_property(P2P_STATIC_FAILURES GLOBAL PROPERTY P2P_STATIC_FAILURES)
include(cmake/common_headers.cmake)
include(cmake/merged_libraries.cmake)
add_subdirectory(lib/base)
add_subdirectory(crypto)
add_subdirectory(lib/os)
add_subdirectory(lib/content)
add_subdirectory(lib/storage)
add_subdirectory(tracker)
add_subdirectory(gossip)
add_subdirectory(peer)
add_subdirectory(lib/net)
add_subdirectory(lib/http)
add_subdirectory(lib/node/server/redis)
add_subdirectory(lib/origin)
add_subdirectory(lib/mount)
add_subdirectory(lib/node)
add_subdirectory(lib/engine)
add_subdirectory(lib/agent)
add_subdirectory(lib/client)
add_subdirectory(lib/release)
add_subdirectory(lib/replica)
add_subdirectory(lib/images)
add_subdirectory(lib/doctor)
add_subdirectory(lib/copy)
add_subdirectory(lib/kube)
add_subdirectory(tools)
if(P2P_STATIC AND NOT P2P_STATIC_FAILURES AND NOT P2P_SANITIZE AND NOT P2P_FUZZ)
  include(cmake/old_glibc.cmake)
endif()
p2p_common_headers(p2p_base p2p_crypto p2p_os p2p_content p2p_storage p2p_release_core p2p_release p2p_replica_core p2p_replica
                   p2p_tracker p2p_gossip p2p_peer p2p_net p2p_http p2p_redis
                   p2p_origin p2p_mount p2p_node p2p_engine_core p2p_engine p2p_agent p2p_client p2p_images p2p_images_setup p2p_doctor p2p_copy_core p2p_copy
                   p2p_kube_core p2p_kube p2p_tools p2p)
p2p_unity(p2p_base p2p_crypto p2p_os p2p_content p2p_storage p2p_tracker p2p_gossip p2p_peer p2p_net p2p_http
          p2p_release_core p2p_release p2p_replica_core p2p_replica
          p2p_redis p2p_origin p2p_mount p2p_node p2p_engine_core p2p_engine p2p_agent p2p_client p2p_images p2p_images_setup p2p_doctor p2p_copy_core p2p_copy
          p2p_kube_core p2p_kube p2p_tools p2p)
p2p_control_code(p2p_client p2p_replica p2p_images_setup p2p_doctor p2p_copy_core p2p_copy p2p_kube_core p2p_kube p2p_tools p2p)
# In two halves, since it is compiled last, and one core would be idle meanwhile.
set_target_properties(p2p PROPERTIES UNITY_BUILD_BATCH_SIZE 38)
# Each takes about as long as the engine alone, so that a machine with many cores loses nothing.
p2p_merge(p2p_merged_engine p2p_origin p2p_mount p2p_engine_core p2p_engine)
p2p_merge(p2p_merged_services p2p_agent p2p_client p2p_release_core p2p_release p2p_replica_core p2p_replica p2p_images)
p2p_merge(p2p_merged_commands p2p_images_setup p2p_doctor p2p_copy_core p2p_copy p2p_kube_core p2p_kube p2p)
p2p_merge(p2p_merged_protocols p2p_tracker p2p_gossip p2p_peer p2p_net p2p_http p2p_redis p2p_node p2p_storage)
include(CTest)
if(BUILD_TESTING)
  add_subdirectory(tests)
endif()
