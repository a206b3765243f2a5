add_library(p2p_images STATIC
  address.cc
  challenge.cc
  counts.cc
  fetch.cc
  file_answer.cc
  hub.cc
  hub_path.cc
  image_manifest.cc
  mirror.cc
  mirror_service.cc
  name.cc
  registry.cc
  route.cc
  source.cc
  waiting.cc
)
target_link_libraries(p2p_images PUBLIC p2p_agent p2p_origin)
p2p_compile_alone(image_manifest.cc registry.cc)
add_subdirectory(setup)
p2p_compile_alone(image_manifest.cc registry.cc)
