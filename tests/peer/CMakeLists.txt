p2p_test(peer availability_test.cc budget_test.cc busy_test.cc crowd_test.cc requester_test.cc uploader_test.cc filling_test.cc harness.cc manifest_fetch_test.cc message_codec_test.cc origin_fallback_test.cc origin_ranges_test.cc
         origin_shortcut_test.cc origin_turn_test.cc origin_window_test.cc outline_fetch_test.cc partial_test.cc
         neighbours_test.cc pace_test.cc reach_out_test.cc repeats_test.cc request_window_test.cc schedule_test.cc site_test.cc speed_test.cc
         stalled_holder_test.cc swarm_test.cc swarm_world_test.cc
         extra_connections_test.cc origin_leases_test.cc transfer_test.cc upload_queue_test.cc wanted_test.cc zone_test.cc)
# Its model of the links is most of the tests' run time.
set_source_files_properties(harness.cc PROPERTIES COMPILE_OPTIONS -O1 SKIP_PRECOMPILE_HEADERS ON)
