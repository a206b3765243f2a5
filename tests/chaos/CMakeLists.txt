# The fixed seeds of docs/chaos.md. Sanitized binaries need several times the CPU for a step.
set(chaos ${P2P_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p>)
# Where the kernel shares the CPU between sessions (autogroup), each job gets as much as all other tests together.
# Tests with a browser therefore wait for this one, by the resource lock.
function(add_chaos_test name labels timeout)
  add_test(NAME "chaos: ${name}" COMMAND ${chaos} ${ARGN} --shrink 60)
  set_tests_properties("chaos: ${name}" PROPERTIES LABELS "chaos;${labels}" TIMEOUT ${timeout} PROCESSORS ${P2P_CORE} COST 1000
                                                   RESOURCE_LOCK autogroups)
endfunction()

if(P2P_SANITIZE)
  # Under TSan, a crowd starves its source unless the job gets about a quarter of a core.
  add_chaos_test("fixed seeds" "" 3600 --seed 1 --steps 2850 --jobs 4)
else()
  add_chaos_test("fixed seeds" extended 2400 --seed 1 --jobs 8)
  add_chaos_test("three of the fixed seeds" "" 2400 --seed 9 --steps 450 --jobs 3)
  add_chaos_test("a short scenario" short 2400 --seed 34 --steps 50)
endif()

# Reports the steps that the fixed seeds have to leave out on this machine.
add_test(NAME "chaos: mounts, full disks and released hosts" COMMAND ${chaos} --check-machine)
set_tests_properties("chaos: mounts, full disks and released hosts" PROPERTIES LABELS chaos SKIP_RETURN_CODE 77)

p2p_python_test("chaos: plans and shrinking" plan_test.py LABELS chaos)
