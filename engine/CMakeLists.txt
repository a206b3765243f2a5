find_package(nlohmann_json REQUIRED)
add_library(p2p_engine STATIC
  access.cc
  attempt.cc
  blob_size.cc
  cache/cache.cc
  cache/catalog.cc
  cache/disk_reserve.cc
  cache/evictor.cc
  cache/holding.cc
  cache/older.cc
  cache/retention.cc
  consumer.cc
  consumers.cc
  contents.cc
  durable_handle.cc
  http_body.cc
  in_place.cc
  kept_hashes.cc
  local_engine.cc
  network.cc
  notes.cc
  read_ahead.cc
  reader.cc
  report.cc
  request.cc
  seed.cc
  seeder.cc
  stream.cc
  transfer.cc
  trust.cc
  unmatched_patterns.cc
  url_blob.cc
  url_listing.cc
  url_resolver.cc
)
target_link_libraries(p2p_engine PUBLIC p2p_node PRIVATE nlohmann_json::nlohmann_json)
