add_library(p2p_images_setup STATIC
  runtime_containerd.cc
  runtime_docker.cc
  runtime_files.cc
  runtime_hosts.cc
  runtime_podman.cc
  runtime_setup.cc
  runtime_status.cc
  runtime_toml.cc
)
target_link_libraries(p2p_images_setup PUBLIC p2p_images PRIVATE lib_toml)
