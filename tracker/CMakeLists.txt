add_library(p2p_tracker STATIC announcer.cc message_codec.cc name_table.cc owner.cc owner_sites.cc owner_store.cc owner_watch.cc peer_table.cc peer_table_zones.cc
            rollout_board.cc site_index.cc store_record_codec.cc swarm_history.cc swarm_view.cc)
target_link_libraries(p2p_tracker PUBLIC p2p_base p2p_crypto)
