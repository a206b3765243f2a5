# Finds out which commit is being built. Runs at every build:
#
#   cmake -DSOURCE=FOLDER -DOUTPUT=FOLDER -P revision.cmake
#
# Writes commit.cc for --version, and revision.cmake for package_version.cmake, each only if it changes.
cmake_minimum_required(VERSION 3.22)

function(git result)
  execute_process(COMMAND git --no-optional-locks ${ARGN} WORKING_DIRECTORY "${SOURCE}"
                  OUTPUT_VARIABLE text OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
  string(REPLACE "\n" ";" lines "${text}")
  set(${result} "${lines}" PARENT_SCOPE)
endfunction()

# Lines of "TIME COMMIT PARENT...", parents first. `git archive` writes one into archived_commit.txt.
file(STRINGS "${SOURCE}/cmake/archived_commit.txt" history REGEX "^[0-9]+ [0-9a-f]+$")
if(EXISTS "${SOURCE}/.git")
  git(history rev-list --timestamp --parents --topo-order --reverse HEAD --)
  git(changes status --porcelain --untracked-files=no)
endif()

# Commits are ordered by their time, which shallow clones and archives know too. A commit that is no
# younger than a parent, after a rebase or with a wrong clock, is put one step after that parent.
set(steps_per_second 1000000)
foreach(line IN LISTS history)
  string(REPLACE " " ";" parents "${line}")
  list(POP_FRONT parents time commit)
  math(EXPR order "${time} * ${steps_per_second}")
  foreach(parent IN LISTS parents)
    if(order_${parent} GREATER_EQUAL order)
      math(EXPR order "${order_${parent}} + 1")
    endif()
  endforeach()
  set(order_${commit} ${order})
endforeach()

if(DEFINED commit)
  string(SUBSTRING ${commit} 0 7 commit)
  math(EXPR time "${order} / ${steps_per_second}")
  math(EXPR step "${order} % ${steps_per_second}")
  if(changes)
    set(dirty -dirty)
  endif()
endif()

file(CONFIGURE OUTPUT "${OUTPUT}/commit.cc" CONTENT [[
#include "base/version.h"
const char* p2p::program_commit() { return "@commit@@dirty@"; }
]])
file(CONFIGURE OUTPUT "${OUTPUT}/revision.cmake" CONTENT [[
set(commit "@commit@")
set(time "@time@")
set(step "@step@")
set(dirty "@dirty@")
]])
