find_package(nlohmann_json REQUIRED)
add_library(p2p_base STATIC check.cc endpoint.cc fields.cc json.cc plain_text.cc random.cc rate_limiter.cc redact.cc result.cc units.cc utf8.cc)
target_link_libraries(p2p_base PUBLIC lib_msgpack lib_absl nlohmann_json::nlohmann_json PRIVATE lib_utf8proc)

add_custom_target(p2p_revision
  COMMAND ${CMAKE_COMMAND} -DSOURCE=${CMAKE_SOURCE_DIR} -DOUTPUT=${CMAKE_BINARY_DIR} -P ${CMAKE_SOURCE_DIR}/cmake/revision.cmake
  BYPRODUCTS ${CMAKE_BINARY_DIR}/commit.cc ${CMAKE_BINARY_DIR}/revision.cmake
  COMMENT "Looking up the commit" VERBATIM)
add_library(p2p_commit STATIC ${CMAKE_BINARY_DIR}/commit.cc)
add_dependencies(p2p_commit p2p_revision)
p2p_compile_alone(fields.cc json.cc units.cc)
