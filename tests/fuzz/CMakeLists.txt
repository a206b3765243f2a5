# Fuzz targets: each NAME_fuzz.cc has LLVMFuzzerTestOneInput, and its seeds in corpus/NAME. They are compiled as one
# unity file into one program, p2p_fuzz, in which the variable P2P_FUZZ_TARGET selects a target. With P2P_FUZZ (clang)
# that is a libFuzzer program, which `./dev fuzz` runs. Otherwise each target is an ordinary test that replays its
# corpus with a few hundred changes to each seed.
file(GLOB sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *_fuzz.cc)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${sources})
set(headers "#include \"tests/fuzz/targets.h\"")
foreach(source IN LISTS sources)
  string(REGEX REPLACE "_fuzz.cc$" "" name ${source})
  file(STRINGS ${source} includes REGEX "^#include ")
  list(APPEND headers ${includes})
  string(APPEND bodies "#define LLVMFuzzerTestOneInput fuzz_${name}\nnamespace ${name}_fuzz {\n"
                       "#include \"tests/fuzz/${source}\"\n}\n#undef LLVMFuzzerTestOneInput\n")
  string(APPEND table "{\"${name}\", ${name}_fuzz::fuzz_${name}},\n")
  if(NOT P2P_FUZZ)
    add_test(NAME "fuzz corpus: ${name}" COMMAND p2p_fuzz ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
    set_tests_properties("fuzz corpus: ${name}" PROPERTIES TIMEOUT ${P2P_TEST_TIMEOUT} PROCESSORS ${P2P_CORE}
                         ENVIRONMENT P2P_FUZZ_TARGET=${name})
  endif()
endforeach()
list(REMOVE_DUPLICATES headers)
list(JOIN headers "\n" headers)
set(unity ${CMAKE_CURRENT_BINARY_DIR}/Unity/targets.cc)
file(CONFIGURE OUTPUT ${unity} @ONLY CONTENT "@headers@\n@bodies@FuzzTargets fuzz_targets() { return {\n@table@}; }\n")

add_executable(p2p_fuzz ${unity} select_target.cc)
target_compile_options(p2p_fuzz PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
target_link_libraries(p2p_fuzz PRIVATE p2p_copy_core p2p_gossip p2p_http p2p_kube_core p2p_net p2p_origin p2p_release_core p2p_replica_core p2p_tools)
# The targets need only these sources of three libraries that take long to compile. Every build links them in this way,
# so that CI notices a missing source.
set(parts agent/caller_json.cc agent/fetch_json.cc agent/grant.cc agent/read_channel.cc agent/revocation_list.cc
          agent/target_channel.cc engine/cache/limits.cc engine/url/sync/listed_objects.cc images/hub_path.cc
          images/login_file.cc images/name.cc images/image_manifest.cc images/import/saved_image.cc
          images/import/spooled_tar.cc images/tag_page.cc)
list(TRANSFORM parts PREPEND ${CMAKE_SOURCE_DIR}/lib/)
add_library(fuzz_parts OBJECT EXCLUDE_FROM_ALL ${parts})
set_target_properties(fuzz_parts PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
target_link_libraries(fuzz_parts PRIVATE p2p_net p2p_origin lib_archive)
p2p_unity(fuzz_parts)
target_link_libraries(p2p_fuzz PRIVATE fuzz_parts)
if(P2P_FUZZ)
  target_link_options(p2p_fuzz PRIVATE -fsanitize=fuzzer)
else()
  target_sources(p2p_fuzz PRIVATE replay_main.cc)
endif()
