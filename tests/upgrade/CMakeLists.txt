p2p_python_test("upgrade: scripts and verdicts" verdicts_test.py LABELS upgrade)
p2p_python_test("upgrade: the released charts" charts_test.py)
set_tests_properties("upgrade: the released charts" PROPERTIES LABELS "upgrade;slow;extended" TIMEOUT 900 PROCESSORS ${P2P_CORE})

# The host's agent runs under libfaketime, which cannot be loaded before a sanitizer's runtime.
if(NOT P2P_SANITIZE)
  function(add_upgrade_test name labels)
    add_test(NAME "upgrade: ${name}"
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p> --jobs 16 --seeds ${ARGN})
    set_tests_properties("upgrade: ${name}" PROPERTIES LABELS "upgrade;slow;${labels}" TIMEOUT 600 SKIP_RETURN_CODE 77
                         PROCESSORS ${P2P_CORE} COST 100)
  endfunction()
  # Together these cover each commit and theme, and each regression of 0.3.0 and 0.4.0. Choose them again after a change to scripts.py.
  add_upgrade_test("from the oldest and the newest release" "" 2 6 31 46 49 56 74 185 369)
  add_upgrade_test("from the other releases" extended 55 456 36 1 3 40 112 144 168 196 711 4823)
endif()
