p2p_test(client mount_cache_test.cc target_writer_test.cc)
