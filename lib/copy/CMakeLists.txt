# Formats and decisions, without I/O: all that the fuzz targets link.
add_library(p2p_copy_core STATIC
  coordinator.cc
  executable.cc
  folder_level.cc
  frames.cc
  host_list.cc
  login_queue.cc
  round_tracker.cc
  several_sources.cc
  shell_errors.cc
  source_limits.cc
)
target_link_libraries(p2p_copy_core PUBLIC p2p_net)

add_library(p2p_copy STATIC
  bootstrap.cc
  host/host.cc
  host/route.cc
  host/sources.cc
  host/target.cc
  host/targets.cc
  jump_host.cc
  listed_source.cc
  live_source.cc
  location.cc
  remote_shell.cc
  source_plan.cc
  ssh_command.cc
  target_choice.cc
  target_decision.cc
  target_turn.cc
  tunnel.cc
)
target_link_libraries(p2p_copy PUBLIC p2p_copy_core p2p_client)
