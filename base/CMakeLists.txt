add_library(p2p_base STATIC canonical_msgpack.cc check.cc endpoint.cc msgpack_codec.cc plain_text.cc random.cc rate_limiter.cc redact.cc units.cc)
target_link_libraries(p2p_base PUBLIC lib_msgpack lib_absl)
