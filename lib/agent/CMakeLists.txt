find_package(nlohmann_json REQUIRED)
add_library(p2p_agent STATIC
  agent_engine.cc
  call.cc
  caller_json.cc
  client.cc
  command_target.cc
  control.cc
  copy_out.cc
  default_store.cc
  detached_urls.cc
  early_copy.cc
  fetch_json.cc
  fetch_service.cc
  grant.cc
  grant_service.cc
  http.cc
  job.cc
  mount_cache.cc
  queries.cc
  read_channel.cc
  requests.cc
  revocation_list.cc
  revocations.cc
  service_status.cc
  socket_path.cc
  store_blobs.cc
  store_client.cc
  store_service.cc
  target_channel.cc
  target_writer.cc
)
target_link_libraries(p2p_agent PUBLIC p2p_engine nlohmann_json::nlohmann_json)
