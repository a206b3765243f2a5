find_package(nlohmann_json REQUIRED)
add_library(p2p_origin STATIC
  aws_config.cc
  aws_credentials.cc
  aws_providers.cc
  aws_signature.cc
  caller.cc
  client.cc
  document.cc
  environment.cc
  headers.cc
  hub_format.cc
  hub_listing.cc
  listing.cc
  netrc.cc
  object_access.cc
  program_output.cc
  read_file.cc
  renewing_credentials.cc
  retry.cc
  s3_bucket.cc
  s3_format.cc
  s3_listing.cc
  shown_url.cc
  started_read.cc
  url.cc
  url_parts.cc
  web.cc
  xml.cc
)
# libcurl is opened at run time: its headers are needed to compile, and nothing of it to link.
target_link_libraries(p2p_origin PUBLIC p2p_base p2p_crypto p2p_os PRIVATE lib_curl_headers ${CMAKE_DL_LIBS})
target_link_libraries(p2p_origin PRIVATE lib_expat nlohmann_json::nlohmann_json)
