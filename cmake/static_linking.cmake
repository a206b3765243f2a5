# An archive may be missing, or need a library that p2p does not know, as Ubuntu 26.04's libcrypto.a needs
# libjitterentropy. A test at configuration time keeps that from failing the build at its last step.

# The libraries that are shared although P2P_STATIC is on. tools/deploy refuses to package such a binary.
set_property(GLOBAL PROPERTY P2P_STATIC_FAILURES "")

# p2p_try_static(RESULT NAME LINK_ITEMS...): sets RESULT to whether a C++ program links with these files and flags.
function(p2p_try_static result name)
  set(folder ${CMAKE_BINARY_DIR}/CMakeFiles/static_linking)
  try_compile(p2p_links ${folder} ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/static_linking.cc LINK_LIBRARIES ${ARGN} OUTPUT_VARIABLE output)
  set(${result} ${p2p_links} PARENT_SCOPE)
  if(NOT p2p_links)
    file(WRITE ${folder}/${name}.log "${output}")
    message(NOTICE "Cannot link ${name} statically (see ${folder}/${name}.log). "
                   "Using the shared library, so the binary runs only on hosts that have it.")
    set_property(GLOBAL APPEND PROPERTY P2P_STATIC_FAILURES ${name})
  endif()
endfunction()
