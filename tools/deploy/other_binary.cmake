# Run by cpack on the staged files: adds CPACK_P2P_OTHER, which `p2p cp` sends to hosts of the other architecture.
set(machine aarch64)
if(CPACK_P2P_PROCESSOR STREQUAL "aarch64")
  set(machine x86_64)
endif()
set(file "${CPACK_TEMPORARY_DIRECTORY}${CPACK_INSTALL_PREFIX}/bin/p2p-${machine}")
execute_process(COMMAND install -m 755 --strip --strip-program=${machine}-linux-gnu-strip "${CPACK_P2P_OTHER}" "${file}"
                COMMAND_ERROR_IS_FATAL ANY)
