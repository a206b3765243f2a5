find_package(nlohmann_json REQUIRED)  # the published Noise vectors are JSON
p2p_test(crypto channel_test.cc datagram_test.cc digest_test.cc handshake_hostile_test.cc
         handshake_test.cc keyring_test.cc keys_test.cc signed_record_test.cc noise_test.cc psk_list_test.cc
         rendezvous_test.cc parallel_key_test.cc support.cc)
target_link_libraries(crypto_tests PRIVATE nlohmann_json::nlohmann_json)
