# The fixed seeds of docs/chaos.md. Sanitized binaries need several times the CPU for a step.
set(chaos ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/run.py --binary $<TARGET_FILE:p2p>)
# Where the kernel shares the CPU between sessions (autogroup), each job gets as much as all other tests together.
# Tests with a browser therefore wait for this one, by the resource lock.
if(P2P_SANITIZE)
  set(size --steps 2850 --jobs 6)
  set(timeout 3600)
else()
  set(size --jobs 8)
  set(timeout 1200)
endif()

add_test(NAME "chaos: fixed seeds" COMMAND ${chaos} --seed 1 ${size} --shrink 60)
set_tests_properties("chaos: fixed seeds" PROPERTIES LABELS chaos TIMEOUT ${timeout} PROCESSORS ${P2P_CORE} COST 1000
                                                     RESOURCE_LOCK autogroups)

# Reports the steps that the fixed seeds have to leave out on this machine.
add_test(NAME "chaos: mounts, full disks and released hosts" COMMAND ${chaos} --check-machine)
set_tests_properties("chaos: mounts, full disks and released hosts" PROPERTIES LABELS chaos SKIP_RETURN_CODE 77)

p2p_python_test("chaos: plans and shrinking" plan_test.py LABELS chaos)
