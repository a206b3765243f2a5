# End to end: the real binary, real sockets, real files. Python's unittest; each file is one ctest entry.
# One a line, so that two who add one each do not meet.
set(topics
  agent/event_loop
  agent/grant
  clusters/addresses
  clusters/keys
  clusters/queries
  clusters/sites
  clusters/store
  clusters/store_access
  clusters/trackers
  deploy/deploy
  deploy/release
  deploy/pitfalls
  downloads/url
  folders/tree
  folders/volumes
  guarantees/limits
  guarantees/local_users
  guarantees/process
  guarantees/refusal
  guarantees/safety
  guarantees/secrets
  guarantees/trust
  images/images_docker
  images/attestations
  images/images_policy
  images/images_setup
  images/node_setup
  images/outage_runtimes
  installation/service
  installation/static_linking
  installation/version
  labs/busy_lab
  labs/cluster
  labs/crowd_lab
  manual/docs
  monitoring/alert_recovery
  monitoring/health
  monitoring/http
  monitoring/page
  mount/mount
  names/follow
  names/names
  names/names_elsewhere
  object_stores/cloud_clients
  object_stores/object_store
  object_stores/origin_quirks
  object_stores/ranges
  reference/completion
  reference/help
  reference/json
  reference/man
  reference/settings
  reference/terminal
  reference/typed
  transfer/address
  transfer/content
  transfer/output
  transfer/part
  transfer/reach_out
  transfer/repeats
  transfer/second_run
  transfer/stream
  troubleshooting/exit_code
  upgrade/old_names
  upgrade/rolling
)
if(NOT P2P_SANITIZE AND NOT P2P_STATIC_FAILURES)
  list(APPEND topics installation/package installation/portability) # of the binary that is shipped
endif()

# For `./dev test`: the main jobs, and the guarantees whose loss would cost most. Each takes under a minute.
set(short content "swarm Swarms" "swarm Resume" "swarm Liars" exit_code url keys "engine Commands" "cp Targets" "applications Hooks"
    release "targets Deletes" "rules Fetch" "rules Deploy" docs "manual Pages" "manual Files" "manual Clusters" "manual Mounts")

# For `./dev test all`. Each playbook costs seconds of CPU time; CI tests the same rules through deploy.sh.
set(extended "script_flags Versions" "script_flags Builds" "script_flags Rollbacks" "script_flags SharedPaths")
# Each of these routes combines two that CI runs.
list(APPEND extended "rules FetchArchive" "rules CpLink")

# `tests` is a file or MODULE.CLASS. By their cost they start before the short tests.
function(add_e2e_test name tests)
  set(labels e2e)
  if(name IN_LIST short)
    list(APPEND labels short)
  elseif(name IN_LIST extended)
    list(APPEND labels extended)
  endif()
  p2p_python_test("e2e: ${name}" ${tests} COST 100)
  set_property(TEST "e2e: ${name}" PROPERTY LABELS ${labels})
endfunction()

# One entry for each test class of a long file. `Stored95243c0+` stands for that class and those of all later releases.
function(add_e2e_classes topic)
  get_filename_component(name ${topic} NAME)
  foreach(class IN LISTS ARGN)
    set(classes ${class})
    if(class MATCHES "^(.+)(.......)[+]$")
      set(prefix ${CMAKE_MATCH_1})
      p2p_releases_since(classes ${CMAKE_MATCH_2})
      list(TRANSFORM classes PREPEND ${prefix})
    endif()

    foreach(each IN LISTS classes)
      add_e2e_test("${name} ${each}" ${topic}_test.${each})
    endforeach()
  endforeach()
endfunction()

foreach(topic IN LISTS topics)
  get_filename_component(name ${topic} NAME)
  add_e2e_test(${name} ${topic}_test.py)
endforeach()

add_e2e_classes(deploy/applications Hooks Shared Following)
add_e2e_classes(deploy/kept_releases LinkedFile LinkedFileOfLastRelease LinkedFileOf9568d6f LinkedFileOfdb85a9e LinkedFileOf3e1a047 MissingFiles
                SlowBefore Messages Owners RepeatedHook EditedFiles FollowerOf3e1a047 SharedPathsOfLastRelease SharedPathsOf3e1a047 SharedArchive)
add_e2e_classes(deploy/script_flags Scripts Installation Versions Builds Rollbacks SharedPaths)
add_e2e_classes(deploy/service Restarts Access OtherUser)
add_e2e_classes(agent/agent Names SeveralPaths Store Stopping OlderVersions Http Commands)
add_e2e_classes(agent/attempts SameDisk SkippedStore Mounts Followers Access OtherLimits)
add_e2e_classes(agent/engine Commands Limits LimitsWithASmallStore Parts Resume OriginDown Mounts AsRoot)
add_e2e_classes(agent/idle_lists Peers Requests Versions)
add_e2e_classes(agent/large Served Changed Stored Limits)
add_e2e_classes(agent/superseded Updates Releases)
add_e2e_classes(guarantees/agent_users Restricted Open)
add_e2e_classes(agent/one_pass EarlyCopy OnlyCopy Connections)
add_e2e_classes(agent/own_target OnlyCopy Confirmed Links Turns SmallDisks)
add_e2e_classes(agent/small_store Fetches Releases BesideLastRelease)
add_e2e_classes(agent/updated_target Served Mounted NotServed)
add_e2e_classes(agent/user_paths Unmounting Publishing)
add_e2e_classes(clusters/access Rotation KeyFile Closing BesideLastRelease StoreOf3e1a047)
add_e2e_classes(clusters/gossip Contents Lookups Looks Identities ClosedClusters)
add_e2e_classes(clusters/init Setup Invites Recovery Operators BesideLastRelease)
add_e2e_classes(clusters/joined Seeding Setups OtherCommands BesideLastRelease)
add_e2e_classes(clusters/service_store Service)
add_e2e_classes(cp/cp Targets Habits Permissions Excludes Mounts Sources Sudo Failures Tunnels Ssh BesideLastRelease)
add_e2e_classes(agent/dead_mount DeadMount)
add_e2e_classes(cp/cp_agents Routes Fallbacks Privacy Networks Changes BesideLastRelease)
add_e2e_classes(cp/cluster_disks Gpfs Lustre Beegfs Cephfs Xfs Fetches Clones)
add_e2e_classes(cp/colleagues Groups Updates Interruptions Unreadable)
add_e2e_classes(cp/cp_live Changes Writers GoodCopies EditorsAndLocks AsIs Surroundings)
add_e2e_classes(cp/cp_url Reads Selections OtherOrigins Disturbances ThroughAgents BesideLastRelease)
add_e2e_classes(cp/random_nights RandomNights Explanations)
add_e2e_classes(cp/many_hosts Logins Refusals Limits Uploads)
add_e2e_classes(cp/cp_rsync BesideRsync BesideRsyncWithAWriter BesideRsyncWithOpenFiles)
add_e2e_classes(downloads/web_origin Outages Ranges Requests)
add_e2e_classes(folders/archive Privileges Releases)
add_e2e_classes(folders/changes Cuts Names ManyFiles Reads Resume ResumeThroughAnAgent ResumeTheOnlyCopy BesideLastRelease
                UnfinishedCopyOf3e1a047)
add_e2e_classes(folders/placeholders Placeholders)
add_e2e_classes(folders/private Routes Tops Releases BesideLastRelease HolderOfLastRelease SeededBy3e1a047)
add_e2e_classes(folders/rules Fetch FetchThroughAgents FetchTheOnlyCopy FetchArchive FetchName FetchPrefix Cp CpThroughAgents CpLink CpPrefix
                Deploy Follow)
add_e2e_classes(folders/targets Deletes FileSystems)
add_e2e_classes(folders/update RandomTrees Kills)
add_e2e_classes(guarantees/damage Contents Blobs)
add_e2e_classes(guarantees/state_files Table Store Cluster Tracker Member Follower Deployment Publisher Seed Update Part Resume ResumeUrl Doubts)
add_e2e_classes(guarantees/suspects Links Urls)
add_e2e_classes(images/import Archives Tags Trust BesideLastRelease)
add_e2e_classes(images/import_retention Rollback Keep Reports)
add_e2e_classes(images/import_runtimes Runtimes)
add_e2e_classes(images/import_recipes Recipes)
add_e2e_classes(images/mirror Registries Tags Refusals Proxies Hubs)
add_e2e_classes(images/private_images Scope Outages Containerd PlainStorage BesideLastRelease)
add_e2e_classes(images/running_images Keeping Reports FullDisk)
add_e2e_classes(images/stored_images References)
add_e2e_classes(kubernetes/kubernetes Manifests Models Setup RunningImages Drain Chart Controller Volumes Image)
add_e2e_classes(manual/manual Pages Files Clusters Mounts)
add_e2e_classes(names/halts Outages Verdicts Fetches Canaries Trackers Publishers)
add_e2e_classes(names/orders Waves Numbers History Leases Visibility BesideLastRelease FolderOf95243c0 FolderOf724bd89)
add_e2e_classes(names/rollout Pipeline OpenCluster FailedHosts)
add_e2e_classes(mount/on_demand Reads Failures Sharing Logins)
add_e2e_classes(object_stores/cloud_store GoogleStorage AzureStorage BesideLastRelease)
add_e2e_classes(object_stores/credentials Sources BesideLastRelease)
add_e2e_classes(object_stores/evidence Checksums Advice Refusals RememberedState Workers CopyOfe5ca2ea)
add_e2e_classes(object_stores/live_objects Peers Changes Damage Missing BadResponses Vanishing Producers Resume AccessChecks BesideLastRelease)
add_e2e_classes(object_stores/logins Aws Gcloud Az Proxies)
add_e2e_classes(object_stores/narrow_listing AtS3 AtGoogle AtAzure)
add_e2e_classes(object_stores/origin_cost Requests Access Replicas Mounts Reports)
add_e2e_classes(object_stores/sharing Selections Keys Syncs Limits BesideLastRelease)
add_e2e_classes(object_stores/sync Prefixes RightBytes Store BesideLastRelease StoreOf3e1a047)
add_e2e_classes(replicas/cuts Grants)
add_e2e_classes(replicas/replicas Commands Origins Faults Gossip BesideLastRelease)
add_e2e_classes(replicas/replicas_images Public AirGap Private Logins)
add_e2e_classes(replicas/retention References Folders Seeds Purges Drain Damage ControlState HostsAndDoctor BesideLastRelease)
add_e2e_classes(replicas/retention Upgraded724bd89 Upgraded6581126 Upgraded3e1a047 UpgradedLastRelease)
add_e2e_classes(replicas/shared_layers SharedLayers)
add_e2e_classes(replicas/versions Keep Signed BesideLastRelease RequestOf3e1a047)
add_e2e_classes(monitoring/terminal Lookup Hosts BesideLastRelease)
add_e2e_classes(replicas/withdrawal Refusals Choices Failures)
add_e2e_classes(transfer/crowd Closed ClosedAgents KilledSeeder FrozenSeeder FewDescriptors Rates SeederOfLastRelease BesideLastRelease)
add_e2e_classes(transfer/matrix Path Stdout Store Detached Mount Http Follow Options)
add_e2e_classes(transfer/older_version Seeds Shapes Fleets Faults SmallChanges BesideLastRelease)
add_e2e_classes(transfer/real_sizes SystemCalls Connections LargeManifest)
add_e2e_classes(transfer/swarm Swarms Resume Liars)
add_e2e_classes(troubleshooting/doctor Healthy Broken Sources Bottlenecks Firewall BesideLastRelease)
add_e2e_classes(upgrade/released Peers Agents Names)
add_e2e_classes(upgrade/too_old Roles FirstRelease Cluster Cp)
add_e2e_classes(upgrade/stored Stored1cb07e5+ NewStore)
add_e2e_classes(upgrade/stored_hosts Host1cb07e5+)
add_e2e_classes(upgrade/downgrade Files1cb07e5+ Host1cb07e5+ Written)

add_library(slow_disk MODULE support/slow_disk.cc)
add_library(cluster_disk MODULE support/cluster_disk.cc)
add_library(loop_watch MODULE support/loop_watch.cc)
# They are preloaded into the shell of a --then command too, which has no sanitizer runtime.
set_target_properties(slow_disk cluster_disk loop_watch PROPERTIES COMPILE_OPTIONS -O1 LINK_OPTIONS "")
# All that the Python tests need, as in `TARGETS=end_to_end_programs ./dev tsan -L e2e`.
add_custom_target(end_to_end_programs)
add_dependencies(end_to_end_programs p2p slow_disk cluster_disk loop_watch)

# These start a browser, which times out beside the chaos test; see tests/chaos/CMakeLists.txt.
set_tests_properties("e2e: page" "e2e: names_elsewhere" "e2e: orders Visibility" PROPERTIES RESOURCE_LOCK autogroups)
# Beside the chaos test, Redis may not build a reply of 320 MB within kRedisTimeout.
set_tests_properties("e2e: store" PROPERTIES RESOURCE_LOCK autogroups)

# These compute most of the time: in Chromium, in Ansible, or to upload and hash the binary.
set_tests_properties("e2e: page" "e2e: service_store Service" "e2e: cp Targets" "e2e: cp Permissions" PROPERTIES PROCESSORS ${P2P_CORE})

# Redis must build a reply of 320 MB within the tracker's timeout, which it cannot among seven sanitized tests.
if(P2P_SANITIZE)
  set_tests_properties("e2e: store" PROPERTIES PROCESSORS ${P2P_CORE})
endif()
