# p2p_package_version(RESULT VERSION BUILD_FOLDER): the Debian version of the binary that was last built there.
#
#   VERSION+TIME.STEP.gCOMMIT              a commit; revision.cmake explains TIME and STEP
#   VERSION+TIME.STEP.gCOMMIT+dirtyBUILT   with uncommitted changes
#   VERSION+BUILT                          the commit is unknown
#
# Times are in seconds since 1970. BUILT is SOURCE_DATE_EPOCH, or else the time of the binary.
function(p2p_package_version result version build)
  include("${build}/revision.cmake")
  set(built "$ENV{SOURCE_DATE_EPOCH}")
  if(built STREQUAL "")
    file(TIMESTAMP "${build}/bin/p2p" built "%s" UTC)
  endif()
  if(commit STREQUAL "")
    set(${result} "${version}+${built}" PARENT_SCOPE)
  elseif(dirty)
    set(${result} "${version}+${time}.${step}.g${commit}+dirty${built}" PARENT_SCOPE)
  else()
    set(${result} "${version}+${time}.${step}.g${commit}" PARENT_SCOPE)
  endif()
endfunction()
