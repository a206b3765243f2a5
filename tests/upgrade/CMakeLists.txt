p2p_python_test("upgrade: scripts and verdicts" verdicts_test.py LABELS upgrade)
p2p_python_test("upgrade: the released charts" charts_test.py)
set_tests_properties("upgrade: the released charts" PROPERTIES LABELS "upgrade;slow;extended" TIMEOUT 900 PROCESSORS ${P2P_CORE})

# The host's agent runs under libfaketime, which cannot be loaded before a sanitizer's runtime.
if(NOT P2P_SANITIZE)
  function(add_upgrade_test name labels)
    add_test(NAME "upgrade: ${name}"
             COMMAND ${P2P_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p> --jobs 16 --seeds ${ARGN})
    set_tests_properties("upgrade: ${name}" PROPERTIES LABELS "upgrade;slow;${labels}" TIMEOUT 2400 SKIP_RETURN_CODE 77
                         PROCESSORS ${P2P_CORE} COST 100)
  endfunction()

  # Each release since 0.5.0 gets the same scripts. `./dev test` runs the first five of them, on the newest release.
  p2p_releases_since(commits 2c84110)
  set(newest "")
  set(others "")
  foreach(commit IN LISTS commits)
    set(first 2:${commit}:releases 6:${commit}:replicas 46:${commit}:copies 56:${commit}:grants 185:${commit}:deployments)
    if(commit STREQUAL P2P_LAST_RELEASE)
      set(newest ${first})
    else()
      list(APPEND others ${first})
    endif()
    list(APPEND others 369:${commit}:replicated-releases 101:${commit}:cp 100:${commit}:syncs)
  endforeach()

  # Together these cover each commit and theme, the regressions of 0.3.0 and 0.4.0, and those of 0.5.0 in copies and syncs.
  # Choose a theme's seeds again after changing how its steps are drawn.
  add_upgrade_test("from the oldest and the newest releases" ""
                   31:1cb07e5:max-size 49:1cb07e5:reserve 9:e5ca2ea:cp 0:e5ca2ea:syncs 408:9568d6f:hooks ${newest})
  add_upgrade_test("from the other releases" extended
                   55:95243c0:releases 1:95243c0:copies 3:95243c0:reserve
                   36:724bd89:replicated-releases 40:724bd89:replicas 112:724bd89:deployments 144:724bd89:copies
                   456:6581126:releases 168:6581126:dry-runs 196:6581126:deployments 711:6581126:copies 4823:6581126:grants
                   2:e5ca2ea:releases 74:e5ca2ea:dry-runs 5:e5ca2ea:cp 2:e5ca2ea:syncs 5:e5ca2ea:syncs 1248:e5ca2ea:syncs
                   771153238:2c84110:cp 38:9568d6f:hooks 103:db85a9e:hooks 996:db85a9e:hooks ${others})
endif()
