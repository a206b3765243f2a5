p2p_test(agent
  blobs_test.cc
  http_test.cc
  ../http/client.cc
  requests_test.cc
)
