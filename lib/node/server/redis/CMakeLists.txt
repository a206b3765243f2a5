add_library(p2p_redis STATIC
  address.cc
  connection.cc
  framing.cc
  store.cc
  record_store.cc
)
target_link_libraries(p2p_redis PUBLIC p2p_http p2p_net p2p_tracker PRIVATE lib_hiredis)
