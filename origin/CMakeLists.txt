add_library(p2p_origin STATIC
  client.cc
  headers.cc
  listing.cc
  probe.cc
  read_file.cc
  retry.cc
  shown_url.cc
)
# libcurl is opened at run time: its headers are needed to compile, and nothing of it to link.
target_link_libraries(p2p_origin PUBLIC p2p_base p2p_crypto p2p_os PRIVATE lib_curl_headers ${CMAKE_DL_LIBS})
