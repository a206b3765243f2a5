find_package(nlohmann_json REQUIRED)
add_library(p2p_agent STATIC
  agent.cc
  agent_blobs.cc
  agent_contents.cc
  agent_older.cc
  agent_room.cc
  agent_seed.cc
  catalog.cc
  client.cc
  control.cc
  holding.cc
  http.cc
  older.cc
  readable.cc
  requests.cc
  retention.cc
  socket_path.cc
  store_blobs.cc
)
target_link_libraries(p2p_agent PUBLIC p2p_node nlohmann_json::nlohmann_json)
