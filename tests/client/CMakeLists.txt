p2p_test(client grant_port_test.cc mount_cache_test.cc target_writer_test.cc)
