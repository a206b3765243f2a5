# Formats and decisions, without I/O: all that the simulator and the fuzz targets link.
add_library(p2p_release_core STATIC
  earlier_versions.cc
  fleet_view.cc
  host_health.cc
  host_orders.cc
  host_report.cc
  kept_release.cc
  name_link.cc
  publication.cc
  release_list.cc
  rollout.cc
  rollout_observer.cc
  stage_watch.cc
  switch_gate.cc
  wait_rules.cc
)
target_link_libraries(p2p_release_core PUBLIC p2p_content)

add_library(p2p_release STATIC
  agent_names.cc
  deployment.cc
  follower.cc
  hook_changes.cc
  installed_files.cc
  known_names.cc
  name_client.cc
  name_owners.cc
  name_poller.cc
  path_record.cc
  publisher.cc
  publisher_key.cc
  records.cc
  reference_rules.cc
  release_check.cc
  release_repair.cc
  release_seeder.cc
  releases_folder.cc
  service_access.cc
  shared_paths.cc
  shell_command.cc
)
target_link_libraries(p2p_release PUBLIC p2p_release_core p2p_client)
