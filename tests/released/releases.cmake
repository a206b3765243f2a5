# The commits of releases.txt, oldest first.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/releases.txt)
file(STRINGS ${CMAKE_CURRENT_LIST_DIR}/releases.txt P2P_RELEASES REGEX "^[0-9a-f]")
list(TRANSFORM P2P_RELEASES REPLACE " .*" "")

# p2p_releases_since(VARIABLE COMMIT): that release and all later ones.
function(p2p_releases_since variable commit)
  list(FIND P2P_RELEASES ${commit} index)
  if(index EQUAL -1)
    message(FATAL_ERROR "${commit} is not in tests/released/releases.txt")
  endif()
  list(SUBLIST P2P_RELEASES ${index} -1 commits)
  set(${variable} ${commits} PARENT_SCOPE)
endfunction()
