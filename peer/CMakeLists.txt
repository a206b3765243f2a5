add_library(p2p_peer STATIC address_book.cc admission.cc advertiser.cc availability.cc budget.cc chunk_picker.cc connection_probe.cc
            dialler.cc extra_connections.cc giveaway.cc manifest_fetch.cc message_codec.cc
            neighbour_speeds.cc neighbourhood.cc origin_leases.cc origin_ranges.cc origin_turn.cc origin_window.cc
            outline_fetch.cc pace.cc partial_chunks.cc path_search.cc repeats_exchange.cc request_ledger.cc requester.cc
            scheduler.cc session.cc session_neighbours.cc swarm.cc uplink_probe.cc upload_queue.cc uploader.cc)
target_link_libraries(p2p_peer PUBLIC p2p_base p2p_crypto p2p_content)
