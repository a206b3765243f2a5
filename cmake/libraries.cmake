# The libraries that p2p uses, from the system or from CMAKE_PREFIX_PATH. An archive counts only if it lies in the
# folder of the library that was found, so that it matches the headers.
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
  pkg_check_modules(${package} REQUIRED ${package})
  if(P2P_STATIC)
    # Not by its libdir, which is wrong for Debian's hiredis and zstd.
    list(GET ${package}_LINK_LIBRARIES 0 library)
    get_filename_component(folder ${library} DIRECTORY)
    find_library(${name}_archive NAMES ${ARGN} PATHS ${${package}_LIBRARY_DIRS} ${folder} NO_DEFAULT_PATH)
  else()
    unset(${name}_archive CACHE)
  endif()
  if(${name}_archive)
    # Only as a target does an archive come before those that it needs on the linker's line.
    add_library(${name} STATIC IMPORTED)
    set_target_properties(${name} PROPERTIES IMPORTED_LOCATION ${${name}_archive})
    target_link_libraries(${name} INTERFACE Threads::Threads ${CMAKE_DL_LIBS} rt)
  else()
    add_library(${name} INTERFACE)
    target_link_libraries(${name} INTERFACE ${${package}_LINK_LIBRARIES} Threads::Threads ${CMAKE_DL_LIBS})
  endif()
  # A package's other compiler flags would make the precompiled headers unusable.
  target_include_directories(${name} SYSTEM INTERFACE ${${package}_INCLUDE_DIRS})
endfunction()

# p2p_headers(NAME HEADER...): a target with the folders of these headers.
function(p2p_headers name)
  add_library(${name} INTERFACE)
  foreach(header IN LISTS ARGN)
    string(REGEX MATCH "^[a-z]+" library ${header})
    string(TOUPPER ${library}_INCLUDE_DIR folder)
    find_path(${folder} ${header} REQUIRED)
    target_include_directories(${name} SYSTEM INTERFACE ${${folder}})
  endforeach()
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
p2p_library(lib_zlib zlib libz.a)
if(lib_crypto_archive AND "z" IN_LIST libcrypto_STATIC_LIBRARIES) # as on Debian 13
  target_link_libraries(lib_crypto INTERFACE lib_zlib lib_zstd)
endif()
p2p_library(lib_expat expat libexpat.a)
# Only its readers of tar and of four compressions are linked, so it needs none of its other libraries.
p2p_library(lib_archive libarchive libarchive.a)
if(lib_archive_archive)
  p2p_library(lib_lzma liblzma liblzma.a)
  find_library(BZIP2_LIBRARY NAMES libbz2.a bz2 REQUIRED) # it has no file for pkg-config
  target_link_libraries(lib_archive INTERFACE lib_zlib lib_zstd lib_lzma ${BZIP2_LIBRARY})
endif()

# absl and spdlog (with its fmt) come as shared objects by default; both can be had without.
add_library(lib_absl INTERFACE)
get_target_property(absl_library absl::base LOCATION)
get_filename_component(absl_folder ${absl_library} DIRECTORY)
if(P2P_STATIC AND EXISTS ${absl_folder}/libabsl_base.a)
  file(GLOB ABSL_ARCHIVES ${absl_folder}/libabsl_*.a)
  get_target_property(absl_headers absl::base INTERFACE_INCLUDE_DIRECTORIES)
  target_include_directories(lib_absl SYSTEM INTERFACE ${absl_headers})
  target_link_libraries(lib_absl INTERFACE -Wl,--start-group ${ABSL_ARCHIVES} -Wl,--end-group Threads::Threads)
else()
  target_link_libraries(lib_absl INTERFACE absl::strings absl::str_format absl::hash absl::btree absl::flat_hash_map absl::time)
endif()
p2p_headers(lib_spdlog spdlog/spdlog.h fmt/format.h)
target_compile_definitions(lib_spdlog INTERFACE SPDLOG_FMT_EXTERNAL FMT_HEADER_ONLY)
target_link_libraries(lib_spdlog INTERFACE Threads::Threads)

# msgpack-cxx is headers only; its CMake package would drag Boost in.
p2p_headers(lib_msgpack msgpack.hpp)
target_compile_definitions(lib_msgpack INTERFACE MSGPACK_NO_BOOST)

# toml++ is headers only, as it is used here: its shared object would have to go with the binary.
p2p_headers(lib_toml toml++/toml.h)

# libcurl is opened at run time by who needs it: only its headers are needed to build.
pkg_check_modules(libcurl REQUIRED libcurl)
add_library(lib_curl_headers INTERFACE)
target_include_directories(lib_curl_headers SYSTEM INTERFACE ${libcurl_INCLUDE_DIRS})

# libfuse3 as well.
pkg_check_modules(fuse3 REQUIRED fuse3)
add_library(lib_fuse_headers INTERFACE)
target_include_directories(lib_fuse_headers SYSTEM INTERFACE ${fuse3_INCLUDE_DIRS})

# And libgcrypt.
p2p_headers(lib_gcrypt_headers gcrypt.h gpg-error.h)

# BLAKE3: its library, or its C sources as in librust-blake3-dev, or the copy of those in LLVM, as on conda-forge.
set(BLAKE3_DIR "" CACHE PATH "the folder c of BLAKE3's sources")
if(NOT BLAKE3_DIR)
  find_path(BLAKE3_INCLUDE_DIR blake3.h)
  find_library(BLAKE3_LIBRARY blake3)
  file(GLOB blake3_crates /usr/share/cargo/registry/blake3-*/c)
  list(POP_BACK blake3_crates BLAKE3_DIR)
endif()
add_library(lib_blake3 INTERFACE)
if(BLAKE3_INCLUDE_DIR AND BLAKE3_LIBRARY)
  string(REGEX REPLACE "\\.so$" ".a" blake3_archive ${BLAKE3_LIBRARY})
  if(P2P_STATIC AND EXISTS ${blake3_archive})
    set(BLAKE3_LIBRARY ${blake3_archive})
  endif()
  target_include_directories(lib_blake3 SYSTEM INTERFACE ${BLAKE3_INCLUDE_DIR})
  target_link_libraries(lib_blake3 INTERFACE ${BLAKE3_LIBRARY})
elseif(NOT BLAKE3_DIR)
  find_path(LLVM_INCLUDE_DIR llvm-c/blake3.h)
  find_library(LLVM_SUPPORT_ARCHIVE libLLVMSupport.a)
  if(NOT LLVM_INCLUDE_DIR OR NOT LLVM_SUPPORT_ARCHIVE)
    message(FATAL_ERROR "BLAKE3 not found: install libblake3-dev or librust-blake3-dev, or set BLAKE3_DIR to the folder c of its sources")
  endif()
  target_include_directories(lib_blake3 SYSTEM INTERFACE ${CMAKE_CURRENT_LIST_DIR}/llvm ${LLVM_INCLUDE_DIR})
  target_link_libraries(lib_blake3 INTERFACE ${LLVM_SUPPORT_ARCHIVE})
else()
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
