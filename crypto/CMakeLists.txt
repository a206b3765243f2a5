add_library(p2p_crypto STATIC bulk_gcm.cc channel.cc datagram.cc derived_key.cc digest.cc handshake.cc keyring.cc keys.cc signed_record.cc noise.cc ocb.cc
  psk_list.cc rendezvous.cc rsa.cc sealed_text.cc checksum.cc crc.cc sha256.cc signature.cc parallel_key.cc)
target_link_libraries(p2p_crypto PUBLIC p2p_base PRIVATE lib_sodium lib_crypto lib_blake3 lib_gcrypt_headers)
p2p_compile_alone(datagram.cc parallel_key.cc)
