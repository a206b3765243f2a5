add_library(p2p_mount STATIC
  mount_point.cc
  tree.cc
  tree_mount.cc
  waiting_thread.cc
)
# libfuse3 is opened at run time: its headers are needed to compile, and nothing of it to link.
target_link_libraries(p2p_mount PUBLIC p2p_base p2p_content PRIVATE lib_fuse_headers ${CMAKE_DL_LIBS})
