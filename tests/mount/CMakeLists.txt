p2p_test(mount
  mount_point_test.cc
  tree_mount_test.cc
  tree_test.cc
  waiting_thread_test.cc
)
