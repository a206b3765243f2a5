p2p_test(client mount_cache_test.cc)
