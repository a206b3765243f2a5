p2p_test(tools
  config_text_test.cc
)
