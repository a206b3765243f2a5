add_library(p2p_client STATIC
  agent_engine.cc
  call.cc
  client.cc
  copy_out.cc
  dry_run.cc
  early_copy.cc
  grant_client.cc
  job.cc
  mount_cache.cc
  private_engine.cc
  query_client.cc
  seed_run.cc
  shared_disk.cc
  store_client.cc
  target_writer.cc
)
target_link_libraries(p2p_client PUBLIC p2p_agent)
