# What released versions keep on disk, unpacked: an archive keeps modes, times and holes.
foreach(commit IN LISTS P2P_RELEASES)
  set(archive ${CMAKE_CURRENT_SOURCE_DIR}/${commit}.tar.xz)
  set(folder ${CMAKE_CURRENT_BINARY_DIR}/stored/${commit})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${archive})
  file(REMOVE_RECURSE ${folder})
  file(ARCHIVE_EXTRACT INPUT ${archive} DESTINATION ${folder})
endforeach()

add_executable(released_tests released_files_test.cc)
target_link_libraries(released_tests PRIVATE p2p_agent catch_main)
list(JOIN P2P_RELEASES "," commits)
target_compile_definitions(released_tests PRIVATE P2P_STORED="${CMAKE_CURRENT_BINARY_DIR}/stored" P2P_RELEASES="${commits}")
p2p_discover_tests(released)
