add_library(p2p_gossip STATIC member_table.cc membership.cc membership_absent.cc membership_probe.cc membership_sync.cc message_codec.cc
            membership_owners.cc ownership.cc strangers.cc update_queue.cc)
target_link_libraries(p2p_gossip PUBLIC p2p_base p2p_crypto)
p2p_compile_alone(membership_sync.cc)
