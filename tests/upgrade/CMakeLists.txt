p2p_python_test("upgrade: scripts and verdicts" verdicts_test.py LABELS upgrade)
p2p_python_test("upgrade: the released chart" charts_test.py)
set_tests_properties("upgrade: the released chart" PROPERTIES LABELS "upgrade;extended" TIMEOUT 900 PROCESSORS ${P2P_CORE})

# The host's agent runs under libfaketime, which cannot be loaded before a sanitizer's runtime.
if(NOT P2P_SANITIZE)
  function(add_upgrade_test name labels)
    add_test(NAME "upgrade: ${name}"
             COMMAND ${P2P_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p> --jobs 16 --seeds ${ARGN})
    set_tests_properties("upgrade: ${name}" PROPERTIES LABELS "upgrade;${labels}" TIMEOUT 2400 SKIP_RETURN_CODE 77
                         PROCESSORS ${P2P_CORE} COST 100)
  endfunction()

  # These seeds have the most kinds of steps after the upgrade. Choose a theme's seeds again after changing how its steps are drawn.
  add_upgrade_test("a script of each theme" ""
                   96:max-size 97:reserve 21:copies 13:dry-runs 2:grants 6:deployments 9:hooks 30:replicas 6:releases
                   2:replicated-releases 96:cp 9:syncs)
  add_upgrade_test("more scripts" extended
                   0:max-size 3:max-size 77:reserve 15:reserve 25:copies 3:copies 6:dry-runs 0:dry-runs 44:grants 6:grants
                   13:deployments 61:deployments 2:hooks 10:hooks 86:replicas 0:replicas 12:releases 0:releases 0:replicated-releases
                   3:replicated-releases 27:cp 4:cp 22:syncs 172:syncs)
endif()
