# Formats and decisions, without I/O: all that the simulator and the fuzz targets link.
add_library(p2p_replica_core STATIC
  footprint.cc
  holder.cc
  holder_file.cc
  lister.cc
  message_codec.cc
  placement.cc
  planner.cc
  request.cc
  requester.cc
  stream.cc
  tally.cc
)
target_link_libraries(p2p_replica_core PUBLIC p2p_content p2p_tracker)

add_library(p2p_replica STATIC
  agent_replicas.cc
  holder_service.cc
  items.cc
  planner_links.cc
  planner_service.cc
  request_service.cc
  status_json.cc
  stored_copy.cc
)
target_link_libraries(p2p_replica PUBLIC p2p_replica_core p2p_agent)
