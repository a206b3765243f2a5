find_package(nlohmann_json REQUIRED)
# The parser is a library, so that tests and fuzz targets can link it.
add_library(p2p_tools STATIC
  p2p/parser/command_line.cc
  p2p/parser/command_spec.cc
  p2p/parser/config_text.cc
  p2p/parser/help_text.cc
  p2p/parser/parser.cc
  p2p/parser/service_config.cc
  p2p/parser/usage_errors.cc
  p2p/parser/variables.cc
)
target_link_libraries(p2p_tools PUBLIC p2p_base p2p_content PRIVATE lib_toml CLI11::CLI11 nlohmann_json::nlohmann_json)
# Each of these includes a large header-only library.
p2p_compile_alone(p2p/parser/config_text.cc p2p/parser/parser.cc)

# One source a line, so that two who add one each do not meet.
add_executable(p2p
  p2p/engine_choice.cc
  p2p/flag_warnings.cc
  p2p/grant_port.cc
  p2p/host_setup.cc
  p2p/joined_cluster.cc
  p2p/kept_manifests.cc
  p2p/json_output.cc
  p2p/limit_options.cc
  p2p/main.cc
  p2p/names.cc
  p2p/network_options.cc
  p2p/operator_keys.cc
  p2p/options.cc
  p2p/process_list.cc
  p2p/progress_line.cc
  p2p/service_store.cc
  p2p/service_text.cc
  p2p/standard_streams.cc
  p2p/subject.cc
  p2p/table_text.cc
  p2p/tree_flags.cc
  p2p/diagnostics/doctor_command.cc
  p2p/diagnostics/doctor_source.cc
  p2p/diagnostics/hosts_command.cc
  p2p/diagnostics/lookup_view.cc
  p2p/diagnostics/query_commands.cc
  p2p/releases/current_id.cc
  p2p/releases/deploy_command.cc
  p2p/releases/deploy_options.cc
  p2p/releases/follow_command.cc
  p2p/releases/publish_command.cc
  p2p/releases/publish_references.cc
  p2p/releases/publish_run.cc
  p2p/releases/releases_command.cc
  p2p/releases/rollout_plan.cc
  p2p/releases/rollout_wait.cc
  p2p/replicas/drain_command.cc
  p2p/replicas/image_replication.cc
  p2p/replicas/images_command.cc
  p2p/replicas/import_command.cc
  p2p/replicas/only_copies.cc
  p2p/replicas/origin_replication.cc
  p2p/replicas/origin_version.cc
  p2p/replicas/replica_call.cc
  p2p/replicas/replicas_command.cc
  p2p/replicas/replicate_command.cc
  p2p/replicas/runtime_setup_command.cc
  p2p/services/agent_command.cc
  p2p/services/images_options.cc
  p2p/services/kubernetes_command.cc
  p2p/services/node_command.cc
  p2p/services/store_mode.cc
  p2p/services/tracker_command.cc
  p2p/setup/completion_command.cc
  p2p/setup/init_command.cc
  p2p/setup/keys_command.cc
  p2p/setup/man_command.cc
  p2p/setup/store_setup.cc
  p2p/setup/version_command.cc
  p2p/store/grant_command.cc
  p2p/store/grant_history.cc
  p2p/store/image_references.cc
  p2p/store/store_commands.cc
  p2p/transfer/concurrent_fetch.cc
  p2p/transfer/concurrent_mount.cc
  p2p/transfer/cp_command.cc
  p2p/transfer/cp_host_command.cc
  p2p/transfer/cp_report.cc
  p2p/transfer/cp_run.cc
  p2p/transfer/cp_stage.cc
  p2p/transfer/fetch_command.cc
  p2p/transfer/fetch_progress.cc
  p2p/transfer/inspect_command.cc
  p2p/transfer/mount_command.cc
  p2p/transfer/piped_file.cc
  p2p/transfer/private_replicas.cc
  p2p/transfer/seed_command.cc
  p2p/transfer/seed_progress.cc
  p2p/transfer/seed_versions.cc
  p2p/transfer/verify_command.cc
  ${CMAKE_CURRENT_BINARY_DIR}/service_units.cc
)
foreach(service agent tracker)
  file(READ deploy/systemd/p2p-${service}.service ${service}_unit)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS deploy/systemd/p2p-${service}.service)
endforeach()
file(CONFIGURE OUTPUT service_units.cc @ONLY CONTENT [[
#include "tools/p2p/setup/service_units.h"
const char* const p2p::cli::kAgentUnit = R"unit(@agent_unit@)unit";
const char* const p2p::cli::kTrackerUnit = R"unit(@tracker_unit@)unit";
]])
# What strangers' bytes reach has no table of functions that can be written to.
target_link_options(p2p PRIVATE -Wl,-z,relro,-z,now)
target_link_libraries(p2p PRIVATE p2p_client p2p_commit p2p_copy p2p_doctor p2p_kube p2p_release p2p_replica p2p_images p2p_images_setup p2p_mount p2p_tools nlohmann_json::nlohmann_json)
add_subdirectory(lab/sim)
add_subdirectory(lab/bench)
add_subdirectory(deploy)
