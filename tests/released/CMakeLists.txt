# What released versions keep on disk, unpacked: an archive keeps modes, times and holes.
# Of the archives in hosts/, only that with the first path records is decoded file by file.
foreach(name IN LISTS P2P_RELEASES ITEMS hosts/7a118de)
  set(archive ${CMAKE_CURRENT_SOURCE_DIR}/${name}.tar.xz)
  set(folder ${CMAKE_CURRENT_BINARY_DIR}/stored/${name})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${archive})
  file(REMOVE_RECURSE ${folder})
  file(ARCHIVE_EXTRACT INPUT ${archive} DESTINATION ${folder})
endforeach()

add_executable(released_tests released_files_test.cc)
target_link_libraries(released_tests PRIVATE p2p_agent p2p_release catch_main)
list(JOIN P2P_RELEASES "," commits)
target_compile_definitions(released_tests PRIVATE P2P_STORED="${CMAKE_CURRENT_BINARY_DIR}/stored" P2P_RELEASES="${commits}")
p2p_discover_tests(released)
