# Fixed seeds with the clients that apt has: see docs/testing.md.
function(add_differential_test name)
  add_test(NAME "differential: ${name}"
           COMMAND ${P2P_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p> ${ARGN})
  set_tests_properties("differential: ${name}" PROPERTIES LABELS differential COST 100 TIMEOUT 2400 SKIP_RETURN_CODE 77)
endfunction()

add_differential_test(registries --clients ctr podman skopeo skopeo-tags --seeds 6 12 14 30 31 76 177)
add_differential_test(hubs --clients hub-curl --seeds 14 30 60 126 178)
add_differential_test(URLs --clients fetch --seeds 9 12 14 31 37 42)

p2p_python_test("differential: gitignore" gitignore_test.py LABELS differential)
