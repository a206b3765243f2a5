add_library(p2p_os STATIC
  atomic_file.cc
  child_process.cc
  descriptor_passing.cc
  disk_space.cc
  file_system.cc
  file_writers.cc
  key_file.cc
  resources.cc
  mounts.cc
  neighbour_table.cc
  on_threads.cc
  private_file.cc
  removal_guard.cc
  remove_tree.cc
  rooted.cc shared_memory.cc
  service_notify.cc
  startup_pages.cc
  state_file.cc
  state_folder.cc
  temp_folder.cc
)
target_link_libraries(p2p_os PUBLIC p2p_base PRIVATE p2p_crypto Threads::Threads)
