find_package(nlohmann_json REQUIRED)

# Formats and decisions, without I/O: all that the fuzz targets link.
add_library(p2p_kube_core STATIC
  cluster_plan.cc
  model_plan.cc
  model_versions.cc
  node_plan.cc
  objects.cc
  running_images.cc
  work_queue.cc
)
target_link_libraries(p2p_kube_core PUBLIC p2p_base p2p_crypto nlohmann_json::nlohmann_json)

add_library(p2p_kube STATIC
  api.cc
  containerd_role.cc
  controller_role.cc
  loop.cc
  model_folder.cc
  model_role.cc
  node_role.cc
  own_command.cc
)
target_link_libraries(p2p_kube PUBLIC p2p_kube_core p2p_client)
