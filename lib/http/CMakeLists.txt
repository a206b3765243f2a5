add_library(p2p_http STATIC
  connections.cc
  core.cc
  message.cc
  metrics.cc
  server.cc
)
target_link_libraries(p2p_http PUBLIC p2p_net PRIVATE lib_event)
