# For `./dev demo` and `./dev test`, which build once. Libraries use many of the same templates, and each translation unit
# instantiates and compiles those again.
option(P2P_MERGE "compile several libraries as one translation unit; only the program and the short tests can be linked then" OFF)

# There are four such units, and the compiler takes over 4 GiB for each.
if(P2P_MERGE AND mib_per_core LESS 5500 AND memory_mib LESS 22000)
  message(STATUS "Compiling the libraries one by one, which needs less memory")
  set(P2P_MERGE OFF)
endif()

# A test or simulator links this beside its libraries, to get the code that was moved out of them. It is empty without P2P_MERGE.
add_library(p2p_merged INTERFACE)

# p2p_merge(NAME TARGET...): moves the unity sources of these targets into one translation unit of the program.
# Each target must have a C++ namespace of its own, so that names in anonymous namespaces cannot clash.
function(p2p_merge name)
  if(NOT P2P_MERGE)
    return()
  endif()
  add_library(${name} OBJECT)
  foreach(target IN LISTS ARGN)
    get_target_property(folder ${target} SOURCE_DIR)
    get_target_property(sources ${target} SOURCES)
    foreach(source IN LISTS sources)
      cmake_path(ABSOLUTE_PATH source BASE_DIRECTORY ${folder})
      get_source_file_property(is_alone ${source} TARGET_DIRECTORY ${target} SKIP_UNITY_BUILD_INCLUSION)
      get_source_file_property(is_generated ${source} TARGET_DIRECTORY ${target} GENERATED)
      if(NOT is_alone AND NOT is_generated)
        set_source_files_properties(${source} TARGET_DIRECTORY ${target} PROPERTIES HEADER_FILE_ONLY ON)
        target_sources(${name} PRIVATE ${source})
      endif()
    endforeach()

    target_include_directories(${name} SYSTEM PRIVATE $<TARGET_PROPERTY:${target},INCLUDE_DIRECTORIES>)
    target_compile_definitions(${name} PRIVATE $<TARGET_PROPERTY:${target},COMPILE_DEFINITIONS>)
  endforeach()

  p2p_unity(${name})
  target_link_libraries(p2p PRIVATE ${name})
  if(NOT p2p IN_LIST ARGN) # that unit has main()
    target_sources(p2p_merged INTERFACE $<TARGET_OBJECTS:${name}>)
    target_link_libraries(p2p_merged INTERFACE ${ARGN})
  endif()
endfunction()
