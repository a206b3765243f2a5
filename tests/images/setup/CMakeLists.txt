p2p_test(images_setup
  runtime_containerd_test.cc
  runtime_docker_test.cc
  runtime_files_test.cc
  runtime_podman_test.cc
  runtime_setup_test.cc
)
