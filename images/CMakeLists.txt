add_library(p2p_images STATIC
  address.cc
  blob_sender.cc
  challenge.cc
  counts.cc
  fetch.cc
  file_answer.cc
  forwarder.cc
  hub.cc
  hub_file.cc
  hub_json.cc
  hub_memory.cc
  hub_path.cc
  image_manifest.cc
  image_service.cc
  login_file.cc
  login_tokens.cc
  logins.cc
  mirror.cc
  mirror_service.cc
  name.cc
  output.cc
  refusal.cc
  registry.cc
  registry_call.cc
  route.cc
  source.cc
  swarm_health.cc
  swarm_read.cc
  tokens.cc
  upstream.cc
  waiting.cc
)
target_link_libraries(p2p_images PUBLIC p2p_agent p2p_origin)
p2p_compile_alone(hub_json.cc image_manifest.cc tokens.cc)
add_subdirectory(setup)
