p2p_library(lib_ssl libssl libssl.a USES SSL_new NEEDS lib_crypto)
p2p_test(origin
  aws_credentials_test.cc
  caller_test.cc
  certificate.cc
  cli_login_test.cc
  client_test.cc
  cloud_stores_test.cc
  headers_test.cc
  hub_listing_test.cc
  nginx_test.cc
  read_file_test.cc
  request_url_test.cc
  retry_test.cc
  object_checksums_test.cc
  s3_listing_test.cc
  scripted_server.cc
  tls_test.cc
)
target_link_libraries(origin_tests PRIVATE lib_ssl lib_crypto)
