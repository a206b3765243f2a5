find_package(nlohmann_json REQUIRED)
add_library(p2p_agent STATIC
  caller_json.cc
  command_target.cc
  control.cc
  default_store.cc
  detached_urls.cc
  fetch_json.cc
  fetch_service.cc
  grant.cc
  grant_service.cc
  http.cc
  private_service.cc
  queries.cc
  read_channel.cc
  requester.cc
  requests.cc
  revocation_list.cc
  revocations.cc
  service_status.cc
  socket_path.cc
  store_blobs.cc
  store_service.cc
  target_channel.cc
)
target_link_libraries(p2p_agent PUBLIC p2p_engine nlohmann_json::nlohmann_json)
