# What nearly every source includes is parsed once, which saves a third of the compiler's work. The
# build for the fuzzer goes without: there, and in clang-tidy, a source that forgets an include fails.
set(common_headers <algorithm> <chrono> <deque> <filesystem> <functional> <map> <memory> <mutex> <optional> <set>
    <string> <thread> <variant> <vector> <absl/container/flat_hash_map.h>)

# p2p_common_headers(FIRST TARGET... [ALSO HEADER...]): all of them are compiled with the same options.
function(p2p_common_headers first)
  if(P2P_FUZZ)
    return()
  endif()
  cmake_parse_arguments(PARSE_ARGV 1 arg "" "" ALSO)
  target_precompile_headers(${first} PRIVATE ${common_headers} ${arg_ALSO})
  # Of headers that were parsed before, g++ 12 forgets that they are the system's: it warns of a
  # std::string where there is nothing.
  foreach(target IN LISTS first arg_UNPARSED_ARGUMENTS)
    target_compile_options(${target} PRIVATE
      $<$<AND:$<COMPILE_LANGUAGE:CXX>,$<CXX_COMPILER_ID:GNU>>:-Wno-array-bounds;-Wno-stringop-overflow;-Wno-stringop-overread>)
  endforeach()
  foreach(target IN LISTS arg_UNPARSED_ARGUMENTS)
    target_precompile_headers(${target} REUSE_FROM ${first})
  endforeach()
endfunction()

# p2p_unity(TARGET...): compiles each target as one translation unit. Most of a source's compile time goes
# to instantiating the templates in our own headers, which a precompiled header does not save. Names in
# anonymous namespaces must be unique within a target; p2p_compile_alone() exempts a source.
option(P2P_UNITY "compile each library as one translation unit" ON)
set(P2P_NO_UNITY "" CACHE STRING "targets to compile file by file and at -Og, so that an edit compiles quickly")
function(p2p_unity)
  if(NOT P2P_UNITY)
    return()
  endif()
  foreach(target IN LISTS ARGN)
    if(target IN_LIST P2P_NO_UNITY)
      target_compile_options(${target} PRIVATE -Og -Wno-maybe-uninitialized)
      continue()
    endif()
    set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
    # It is meant for headers, and a unity file includes sources.
    target_compile_options(${target} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
  endforeach()
endfunction()

function(p2p_compile_alone)
  set_source_files_properties(${ARGN} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
endfunction()

# p2p_control_code(TARGET...): these move no data, and -O1 compiles them a fifth faster.
function(p2p_control_code)
  foreach(target IN LISTS ARGN)
    if(NOT target IN_LIST P2P_NO_UNITY)
      target_compile_options(${target} PRIVATE $<$<CONFIG:RelWithDebInfo>:-O1>)
    endif()
  endforeach()
endfunction()
