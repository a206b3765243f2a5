# Formats and decisions, without I/O: all that the simulator and the fuzz targets link.
add_library(p2p_replica_core STATIC
  authority.cc
  holder.cc
  holder_file.cc
  imports.cc
  lister.cc
  message_codec.cc
  placement.cc
  planner.cc
  request.cc
  requester.cc
  stream.cc
  targets.cc
  ledger.cc
  version_pruner.cc
  version_stamp.cc
)
target_link_libraries(p2p_replica_core PUBLIC p2p_content p2p_tracker)

add_library(p2p_replica STATIC
  holder_service.cc
  import_steps.cc
  import_summary.cc
  list_service.cc
  items.cc
  kept_items.cc
  planner_links.cc
  planner_service.cc
  request_service.cc
  status_json.cc
  tag_resolver.cc
  withdrawal_plan.cc
)
target_link_libraries(p2p_replica PUBLIC p2p_replica_core p2p_client)
