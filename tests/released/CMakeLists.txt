# What released versions keep on disk, unpacked: an archive keeps modes, times and holes.
file(GLOB archives CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.tar.xz)
foreach(archive IN LISTS archives)
  string(REGEX REPLACE ".*/(.*)[.]tar[.]xz" "\\1" commit ${archive})
  set(folder ${CMAKE_CURRENT_BINARY_DIR}/stored/${commit})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${archive})
  file(REMOVE_RECURSE ${folder})
  file(ARCHIVE_EXTRACT INPUT ${archive} DESTINATION ${folder})
endforeach()

add_executable(released_tests released_files_test.cc)
target_link_libraries(released_tests PRIVATE p2p_agent catch_main)
target_compile_definitions(released_tests PRIVATE P2P_STORED="${CMAKE_CURRENT_BINARY_DIR}/stored")
p2p_discover_tests(released)
