# One source a line, so that two who add one each do not meet.
add_library(p2p_net STATIC
  connection/chunk_buffer.cc
  connection/chunk_inbox.cc
  connection/compression.cc
  connection/connection.cc
  connection/connection_parallel.cc
  connection/connection_read.cc
  connection/connection_write.cc
  connection/drain_watch.cc
  connection/effort.cc
  connection/fragments.cc
  connection/outbox.cc
  connection/parallel_connections.cc
  connection/path_watch.cc
  connection/prefix_offers.cc
  connection/tcp_socket.cc
  connection/told_ranges.cc
  disk_thread.cc
  log.cc
  loop.cc
  service_health.cc
  sockets/address.cc
  sockets/address_watch.cc
  sockets/byte_stream.cc
  sockets/encrypted_stream.cc
  sockets/invite_trade.cc
  sockets/line_client.cc
  sockets/line_server.cc
  sockets/name_lookups.cc
  sockets/plain_tcp.cc
  sockets/udp_silence.cc
  sockets/udp_socket.cc
  state/file_watch.cc
  state/key_file_watch.cc
  state/saved_state.cc
  stepped_loop.cc
  terminal_text.cc
  transport/bandwidth.cc
  transport/cluster_keys.cc
  transport/descriptor_plan.cc
  transport/lane.cc
  transport/transport.cc
  transport/wire_message.cc
  waker.cc
)
target_link_libraries(p2p_net PUBLIC p2p_base p2p_crypto p2p_content p2p_storage p2p_tracker p2p_peer lib_uv PRIVATE lib_zstd lib_spdlog lib_utf8proc)
p2p_compile_alone(log.cc connection/path_watch.cc)
