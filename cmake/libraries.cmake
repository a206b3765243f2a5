# The libraries p2p stands on, as Debian 12 or 13 packages them. Archives are preferred to shared
# objects, so that the one binary can be copied to a host that has none of them.
find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(absl REQUIRED)
find_package(CLI11 REQUIRED)
if(absl_VERSION VERSION_GREATER_EQUAL 20240722)
  # It deprecates HexStringToBytes() for an overload that Debian 12's version lacks.
  add_compile_options(-Wno-deprecated-declarations)
endif()

# p2p_library(NAME PKG ARCHIVES...): a target from an archive where there is one, else through pkg-config.
function(p2p_library name package)
  pkg_check_modules(${package} REQUIRED IMPORTED_TARGET ${package})
  add_library(${name} INTERFACE)
  find_library(${name}_archive NAMES ${ARGN})
  if(${name}_archive)
    target_include_directories(${name} INTERFACE ${${package}_INCLUDE_DIRS})
    target_link_libraries(${name} INTERFACE ${${name}_archive} Threads::Threads ${CMAKE_DL_LIBS} rt)
  else()
    target_link_libraries(${name} INTERFACE PkgConfig::${package})
  endif()
endfunction()
p2p_library(lib_uv libuv libuv.a libuv_a.a)
if(P2P_SANITIZE MATCHES thread)
  add_library(tsan_close STATIC cmake/tsan_close.c)
  # -u: what comes behind it on the line needs it too.
  target_link_libraries(lib_uv INTERFACE -Wl,--wrap=syscall -Wl,-u,__wrap_syscall tsan_close)
endif()
p2p_library(lib_hiredis hiredis libhiredis.a)
# evhttp alone: its part without TLS, which stands on the core.
p2p_library(lib_event_core libevent_core libevent_core.a)
p2p_library(lib_event libevent_extra libevent_extra.a)
target_link_libraries(lib_event INTERFACE lib_event_core)
p2p_library(lib_sodium libsodium libsodium.a)
p2p_library(lib_crypto libcrypto libcrypto.a)
p2p_library(lib_utf8proc libutf8proc libutf8proc.a)
p2p_library(lib_zstd libzstd libzstd.a)
if(lib_crypto_archive AND "z" IN_LIST libcrypto_STATIC_LIBRARIES) # as on Debian 13
  p2p_library(lib_zlib zlib libz.a)
  target_link_libraries(lib_crypto INTERFACE lib_zlib lib_zstd)
  install(CODE "set(P2P_ZLIB_PACKAGE zlib1g-dev)") # for the third-party notices
endif()
p2p_library(lib_expat expat libexpat.a)

# absl and spdlog (with its fmt) come as shared objects by default; both can be had without.
add_library(lib_absl INTERFACE)
find_library(ABSL_ARCHIVE NAMES libabsl_base.a)
if(ABSL_ARCHIVE)
  get_filename_component(ABSL_FOLDER ${ABSL_ARCHIVE} DIRECTORY)
  file(GLOB ABSL_ARCHIVES ${ABSL_FOLDER}/libabsl_*.a)
  target_link_libraries(lib_absl INTERFACE -Wl,--start-group ${ABSL_ARCHIVES} -Wl,--end-group Threads::Threads)
else()
  target_link_libraries(lib_absl INTERFACE absl::strings absl::str_format absl::hash absl::flat_hash_map absl::time)
endif()
find_path(SPDLOG_INCLUDE_DIR spdlog/spdlog.h REQUIRED)
add_library(lib_spdlog INTERFACE)
target_compile_definitions(lib_spdlog INTERFACE SPDLOG_FMT_EXTERNAL FMT_HEADER_ONLY)
target_link_libraries(lib_spdlog INTERFACE Threads::Threads)

# msgpack-cxx is headers only; its CMake package would drag Boost in.
add_library(lib_msgpack INTERFACE)
target_compile_definitions(lib_msgpack INTERFACE MSGPACK_NO_BOOST)
find_path(MSGPACK_INCLUDE_DIR msgpack.hpp REQUIRED)

# toml++ is headers only, as it is used here: its shared object would have to go with the binary.
add_library(lib_toml INTERFACE)
find_path(TOML_INCLUDE_DIR toml++/toml.h REQUIRED)
target_include_directories(lib_toml SYSTEM INTERFACE ${TOML_INCLUDE_DIR})

# libcurl is opened at run time by who needs it: only its headers are needed to build.
pkg_check_modules(libcurl REQUIRED libcurl)
add_library(lib_curl_headers INTERFACE)
target_include_directories(lib_curl_headers SYSTEM INTERFACE ${libcurl_INCLUDE_DIRS})

# libfuse3 as well.
pkg_check_modules(fuse3 REQUIRED fuse3)
add_library(lib_fuse_headers INTERFACE)
target_include_directories(lib_fuse_headers SYSTEM INTERFACE ${fuse3_INCLUDE_DIRS})

# And libgcrypt.
find_path(GCRYPT_INCLUDE_DIR gcrypt.h REQUIRED)
add_library(lib_gcrypt_headers INTERFACE)
target_include_directories(lib_gcrypt_headers SYSTEM INTERFACE ${GCRYPT_INCLUDE_DIR})

# BLAKE3: libblake3-dev where the system has it, else upstream's C sources as librust-blake3-dev carries them.
find_path(BLAKE3_INCLUDE_DIR blake3.h)
find_library(BLAKE3_LIBRARY blake3)
add_library(lib_blake3 INTERFACE)
if(BLAKE3_INCLUDE_DIR AND BLAKE3_LIBRARY)
  target_include_directories(lib_blake3 INTERFACE ${BLAKE3_INCLUDE_DIR})
  target_link_libraries(lib_blake3 INTERFACE ${BLAKE3_LIBRARY})
else()
  file(GLOB BLAKE3_DIRS /usr/share/cargo/registry/blake3-*/c)
  list(GET BLAKE3_DIRS 0 BLAKE3_DIR)
  if(NOT BLAKE3_DIR)
    message(FATAL_ERROR "BLAKE3 not found: install libblake3-dev or librust-blake3-dev")
  endif()
  set(BLAKE3_SOURCES ${BLAKE3_DIR}/blake3.c ${BLAKE3_DIR}/blake3_dispatch.c ${BLAKE3_DIR}/blake3_portable.c)
  if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
    foreach(isa sse2 sse41 avx2 avx512)
      list(APPEND BLAKE3_SOURCES ${BLAKE3_DIR}/blake3_${isa}_x86-64_unix.S)
    endforeach()
  elseif(CMAKE_SYSTEM_PROCESSOR MATCHES "aarch64")
    list(APPEND BLAKE3_SOURCES ${BLAKE3_DIR}/blake3_neon.c)
  endif()
  add_library(blake3_c STATIC ${BLAKE3_SOURCES})
  target_include_directories(blake3_c PUBLIC ${BLAKE3_DIR})
  target_compile_options(blake3_c PRIVATE $<$<COMPILE_LANGUAGE:C>:-O3>)
  target_link_libraries(lib_blake3 INTERFACE blake3_c)
endif()
