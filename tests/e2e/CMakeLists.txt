# End to end: the real binary, real sockets, real files. Python's unittest; each file is one ctest entry.
# One a line, so that two who add one each do not meet.
set(topics
  address
  agent
  alert_recovery
  busy_lab
  cloud_clients
  cluster
  completion
  content
  deploy
  docs
  event_loop
  exit_code
  follow
  gossip
  grant
  health
  help
  http
  images_docker
  images_policy
  images_setup
  node_setup
  json
  keys
  limits
  man
  mirror
  mount
  names
  names_elsewhere
  object_store
  origin_quirks
  old_names
  output
  page
  part
  process
  queries
  reach_out
  refusal
  release
  repeats
  safety
  secrets
  service
  settings
  sites
  store
  store_access
  stream
  swarm
  terminal
  trackers
  tree
  trust
  typed
  url
  version
  volumes
)
if(NOT P2P_SANITIZE)
  list(APPEND topics package portability) # of the binary that is shipped
endif()

# For `./dev test quick`: these start no daemon, or do the main job.
set(quick docs help version content "manual Pages" "manual Files" "engine Commands" "state_files Table")
# Of the released binaries, `./dev test` runs only the oldest and the newest as peers.
set(extended "(Beside|Agents|Names)(95243c0|724bd89|6581126|e5ca2ea)$")

# `tests` is a file or MODULE.CLASS. By their cost they start before the short tests.
function(add_e2e_test name tests)
  set(labels e2e)
  if(NOT name IN_LIST quick)
    list(APPEND labels slow)
  endif()
  if(name MATCHES "${extended}")
    list(APPEND labels extended)
  endif()
  p2p_python_test("e2e: ${name}" ${tests} COST 100)
  set_property(TEST "e2e: ${name}" PROPERTY LABELS ${labels})
endfunction()

# One entry for each test class of a long file.
function(add_e2e_classes topic)
  foreach(class IN LISTS ARGN)
    add_e2e_test("${topic} ${class}" ${topic}_test.${class})
  endforeach()
endfunction()

foreach(topic IN LISTS topics)
  add_e2e_test(${topic} ${topic}_test.py)
endforeach()
add_e2e_classes(doctor Healthy Broken Sources Bottlenecks Firewall Beside1cb07e5 Beside95243c0)
add_library(slow_disk MODULE slow_disk.cc)
add_library(loop_watch MODULE loop_watch.cc)
# They are preloaded into the shell of a --then command too, which has no sanitizer runtime.
set_target_properties(slow_disk loop_watch PROPERTIES COMPILE_OPTIONS -O1 LINK_OPTIONS "")
add_e2e_classes(cloud_store GoogleStorage AzureStorage Beside6581126 Besidee5ca2ea Beside2c84110)
add_e2e_classes(cp Targets Habits Permissions Excludes Mounts Sources Sudo Failures Tunnels Ssh Besidee5ca2ea Beside2c84110)
add_e2e_classes(cp_live Changes Writers)
add_e2e_classes(manual Pages Files Clusters Mounts)
add_e2e_classes(cp_rsync BesideRsync BesideRsyncWithAWriter)
add_e2e_classes(credentials Sources Besidee5ca2ea Beside2c84110)
add_e2e_classes(init Setup Invites Recovery Operators Besidee5ca2ea Beside2c84110)
add_e2e_classes(kubernetes Manifests Models Setup Drain Chart Controller Volumes Image)
add_e2e_classes(rollout Pipeline OpenCluster)
add_e2e_classes(halts Outages Verdicts Fetches Canaries Trackers Publishers)
add_e2e_classes(orders Waves Numbers History Leases Visibility Beside95243c0 Beside724bd89 Beside6581126 Besidee5ca2ea Beside2c84110)
add_e2e_classes(archive Privileges Releases Beside95243c0)
add_e2e_classes(update RandomTrees Kills)
add_e2e_classes(sync Prefixes RightBytes Store Beside724bd89 Beside6581126 Besidee5ca2ea Beside2c84110)
add_e2e_classes(live_objects Peers Changes Damage Missing Producers Resume AccessChecks Beside6581126 Besidee5ca2ea Beside2c84110)
add_e2e_classes(logins Aws Gcloud Az Proxies)
add_e2e_classes(origin_cost Requests Access Replicas Mounts Reports)
add_e2e_classes(evidence Checksums Advice Refusals RememberedState Workers Besidee5ca2ea)
add_e2e_classes(own_target OnlyCopy Confirmed Links Turns SmallDisks)
add_e2e_classes(idle_lists Peers Requests Versions)
add_e2e_classes(real_sizes SystemCalls Connections Beside2c84110)
add_e2e_classes(small_store Fetches Releases Beside2c84110)
add_e2e_classes(user_paths Unmounting Publishing)
add_e2e_classes(service_store Service)
add_e2e_classes(placeholders Placeholders)
add_e2e_classes(targets Deletes FileSystems)
add_e2e_classes(one_pass EarlyCopy OnlyCopy Connections)
add_e2e_classes(damage Contents Blobs)
add_e2e_classes(suspects Links Urls)
add_e2e_classes(web_origin Outages Ranges Requests)
add_e2e_classes(replicas Commands Origins Faults Gossip Beside95243c0 Beside724bd89 Beside6581126 Besidee5ca2ea Beside2c84110)
add_e2e_classes(retention References Folders Seeds Purges Drain Damage ControlState HostsAndDoctor Beside724bd89 Upgraded724bd89
                Upgraded6581126 Upgradede5ca2ea Upgraded2c84110)
add_e2e_classes(withdrawal Refusals Choices Failures)
add_e2e_classes(state_files Table Store Cluster Tracker Member Follower Deployment Publisher Seed Update Part Resume ResumeUrl Doubts)
add_e2e_classes(import Archives Tags Trust Beside2c84110)
add_e2e_classes(import_runtimes Runtimes)
add_e2e_classes(stored_images References)
add_e2e_classes(replicas_images Public AirGap Private Logins)
add_e2e_classes(private_images Scope Outages Containerd PlainStorage Besidee5ca2ea Beside2c84110)
add_e2e_classes(access Rotation KeyFile Closing Beside1cb07e5 Beside95243c0 Beside724bd89 Beside6581126 Besidee5ca2ea Beside2c84110)
add_e2e_classes(matrix Path Stdout Store Detached Mount Http Follow Options)
add_e2e_classes(engine Commands Limits LimitsWithASmallStore Parts Resume OriginDown Mounts AsRoot)
add_e2e_classes(released Beside1cb07e5 Agents1cb07e5 Beside95243c0 Agents95243c0 Names95243c0 Stored Stored95243c0
                Beside724bd89 Agents724bd89 Names724bd89 Stored724bd89
                Beside6581126 Agents6581126 Names6581126 Stored6581126
                Besidee5ca2ea Agentse5ca2ea Namese5ca2ea Storede5ca2ea
                Beside2c84110 Agents2c84110 Names2c84110 Stored2c84110)

# These start a browser, which times out beside the chaos test; see tests/chaos/CMakeLists.txt.
set_tests_properties("e2e: page" "e2e: names_elsewhere" "e2e: orders Visibility" PROPERTIES RESOURCE_LOCK autogroups)

# Redis must build a reply of 320 MB within the tracker's timeout, which it cannot among seven sanitized tests.
if(P2P_SANITIZE)
  set_tests_properties("e2e: store" PROPERTIES PROCESSORS ${P2P_CORE})
endif()
