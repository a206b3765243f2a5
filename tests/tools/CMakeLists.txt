p2p_test(tools
  config_text_test.cc
  service_config_test.cc
)
