add_library(p2p_storage STATIC
  differences.cc
  earlier_download.cc
  fetch_turn.cc
  file_index.cc
  file_set.cc
  hash_cache.cc
  hash_record.cc
  holes.cc
  journal.cc
  folders.cc
  metadata.cc
  old_contents.cc
  open_files.cc
  part_record.cc
  partial_folder.cc
  permissions.cc
  place.cc
  repeat_plan.cc
  reuse_plan.cc
  scan.cc
  seed_state.cc
  shared_files.cc
  staged_tree.cc
  store.cc
  store_copy.cc
  store_part.cc
  surplus.cc
  suspects.cc
  target_folders.cc
  target_probe.cc
  update.cc
  update_plan.cc
  url_copy.cc
  walk.cc
)
target_link_libraries(p2p_storage PUBLIC p2p_content p2p_os)
p2p_compile_alone(partial_folder.cc walk.cc)
