p2p_test(
  os
  ../support/child.cc
  ../support/failing_syncs.cc
  atomic_file_test.cc
  child_process_test.cc
  resources_test.cc
  mounts_test.cc
  neighbour_table_test.cc
  private_file_test.cc
  remove_tree_test.cc
  rooted_test.cc
)
target_link_libraries(os_tests PRIVATE p2p_storage)
