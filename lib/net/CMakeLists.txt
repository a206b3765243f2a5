# One source a line, so that two who add one each do not meet.
add_library(p2p_net STATIC
  address.cc
  address_watch.cc
  bandwidth.cc
  byte_stream.cc
  chunk_buffer.cc
  chunk_inbox.cc
  cluster_keys.cc
  compression.cc
  connection.cc
  connection_parallel.cc
  connection_read.cc
  connection_write.cc
  descriptor_plan.cc
  disk_thread.cc
  drain_watch.cc
  encrypted_stream.cc
  file_watch.cc
  fragments.cc
  invite_trade.cc
  key_file_watch.cc
  lane.cc
  line_client.cc
  line_server.cc
  log.cc
  loop.cc
  name_lookups.cc
  outbox.cc
  parallel_connections.cc
  path_watch.cc
  plain_tcp.cc
  saved_state.cc
  service_health.cc
  stepped_loop.cc
  tcp_socket.cc
  terminal_text.cc
  told_ranges.cc
  transport.cc
  udp_silence.cc
  udp_socket.cc
  waker.cc
  wire_message.cc
)
target_link_libraries(p2p_net PUBLIC p2p_base p2p_crypto p2p_content p2p_storage p2p_tracker p2p_peer lib_uv PRIVATE lib_zstd lib_spdlog lib_utf8proc)
p2p_compile_alone(log.cc path_watch.cc)
