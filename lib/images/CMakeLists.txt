add_library(p2p_images STATIC
  blob_sender.cc
  circuit_breaker.cc
  counts.cc
  fetch.cc
  forwarder.cc
  hub.cc
  hub_json.cc
  hub_memory.cc
  hub_path.cc
  image_manifest.cc
  image_parts.cc
  image_service.cc
  import/blob_upload.cc
  import/saved_image.cc
  import/spooled_tar.cc
  login_file.cc
  logins.cc
  mirror.cc
  name.cc
  output.cc
  registry.cc
  registry_list.cc
  route.cc
  running_images.cc
  source.cc
  store_scan.cc
  stored_images.cc
  tag_page.cc
  tokens.cc
  upstream.cc
  waiting.cc
)
target_link_libraries(p2p_images PUBLIC p2p_client p2p_origin PRIVATE lib_archive)
p2p_compile_alone(hub_json.cc image_manifest.cc tokens.cc)
add_subdirectory(setup)
