p2p_test(release
  canary_test.cc
  name_client_test.cc
  name_link_test.cc
  publication_test.cc
  releases_folder_test.cc
  rollout_test.cc
)
