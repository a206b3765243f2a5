find_package(nlohmann_json REQUIRED)
add_library(p2p_origin STATIC
  aws_config.cc
  aws_providers.cc
  aws_signature.cc
  azure.cc
  azure_credentials.cc
  bucket.cc
  caller.cc
  checksum_judge.cc
  cli_login.cc
  client.cc
  credentials.cc
  document.cc
  environment.cc
  google.cc
  google_credentials.cc
  headers.cc
  hub_listing.cc
  listing.cc
  metadata_service.cc
  open_bucket.cc
  read_file.cc
  request_url.cc
  retry.cc
  s3_bucket.cc
  object_checksums.cc
  s3_listing.cc
  trust_store.cc
  url.cc
  web.cc
  xml.cc
)
# libcurl is opened at run time: its headers are needed to compile, and nothing of it to link.
target_link_libraries(p2p_origin PUBLIC p2p_base p2p_crypto p2p_os PRIVATE lib_curl_headers ${CMAKE_DL_LIBS})
target_link_libraries(p2p_origin PRIVATE lib_expat nlohmann_json::nlohmann_json)
