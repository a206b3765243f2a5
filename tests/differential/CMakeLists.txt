# Fixed seeds with the clients that apt has: see docs/testing.md.
function(add_differential_test name seeds)
  add_test(NAME "differential: ${name}"
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p> --seeds ${seeds} --clients ${ARGN})
  set_tests_properties("differential: ${name}" PROPERTIES LABELS differential TIMEOUT 600 SKIP_RETURN_CODE 77)
endfunction()

add_differential_test(registries 1-6 ctr podman skopeo skopeo-tags)
add_differential_test(hubs 1-4 hub-curl)
add_differential_test(URLs 1-8 fetch)
