# One source a line, so that two who add one each do not meet.
add_library(p2p_node STATIC
  announce_client.cc
  connect_backs.cc
  gossip_service.cc
  link_owners.cc
  lookup_client.cc
  lookup_query.cc
  member_queries.cc
  member_state.cc
  name_handover.cc
  node.cc
  note_exchange.cc
  observer.cc
  own_address.cc
  owner_connections.cc
  owner_service.cc
  peer_question.cc
  server/tracker_api.cc
  server/tracker_daemon.cc
  server/tracker_http.cc
  state_file.cc
  swarm/fetcher_list.cc
  swarm/hosted_swarm.cc
  swarm/offer.cc
  swarm/outline_service.cc
  swarm/prefix_service.cc
  swarm/segment_index_cache.cc
  swarm/swarm_session.cc
  table_owners.cc
  tracker_monitor.cc
)
target_link_libraries(p2p_node PUBLIC p2p_net p2p_http p2p_redis p2p_tracker p2p_gossip p2p_peer p2p_origin)

# The tracker's page is a part of the binary.
set(PAGE_FILES page.html page.css page.js page.svg)
set(PAGE_PATHS ${PAGE_FILES})
list(TRANSFORM PAGE_PATHS PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/server/page/)
add_custom_command(
  OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/page_files.cc
  COMMAND ${CMAKE_COMMAND} -DOUT=${CMAKE_CURRENT_BINARY_DIR}/page_files.cc -DFOLDER=${CMAKE_CURRENT_SOURCE_DIR}/server/page
          "-DFILES=${PAGE_FILES}" -P ${CMAKE_SOURCE_DIR}/cmake/embed.cmake
  DEPENDS ${PAGE_PATHS} ${CMAKE_SOURCE_DIR}/cmake/embed.cmake
  VERBATIM)
target_sources(p2p_node PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/page_files.cc)
