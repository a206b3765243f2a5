add_executable(skip_samples skip_samples.cc)
target_link_libraries(skip_samples PRIVATE catch_main)
p2p_python_test("support: skips are reported" skip_test.py)
set_property(TEST "support: skips are reported" APPEND PROPERTY ENVIRONMENT P2P_SKIP_SAMPLES=$<TARGET_FILE:skip_samples>)
