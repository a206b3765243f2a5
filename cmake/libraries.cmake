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

# p2p_library(NAME PKG ARCHIVES... USES FUNCTIONS... [NEEDS LIBRARIES...]): a target from an archive if there is one
# and these functions link from it, else through pkg-config. The archive needs those earlier targets or files.
function(p2p_library name package)
  cmake_parse_arguments(PARSE_ARGV 2 arg "" "" "USES;NEEDS")
  pkg_check_modules(${package} REQUIRED ${package})
  if(P2P_STATIC)
    # Not by its libdir, which is wrong for Debian's hiredis and zstd.
    list(GET ${package}_LINK_LIBRARIES 0 library)
    get_filename_component(folder ${library} DIRECTORY)
    find_library(${name}_archive NAMES ${arg_UNPARSED_ARGUMENTS} PATHS ${${package}_LIBRARY_DIRS} ${folder} NO_DEFAULT_PATH)
  else()
    unset(${name}_archive CACHE)
  endif()

  set(links OFF)
  if(${name}_archive)
    # try_compile() cannot use this project's targets.
    set(files ${${name}_archive})
    foreach(needed IN LISTS arg_NEEDS)
      if(TARGET ${needed})
        list(APPEND files ${${needed}_files})
      else()
        list(APPEND files ${needed})
      endif()
    endforeach()
    list(TRANSFORM arg_USES PREPEND -Wl,-u,)
    p2p_try_static(links ${package} ${arg_USES} ${files} Threads::Threads ${CMAKE_DL_LIBS} rt)
  endif()

  if(links)
    set(${name}_files ${files} PARENT_SCOPE)
    # Only as a target does an archive come before those that it needs on the linker's line.
    add_library(${name} STATIC IMPORTED)
    set_target_properties(${name} PROPERTIES IMPORTED_LOCATION ${${name}_archive})
    target_link_libraries(${name} INTERFACE Threads::Threads ${CMAKE_DL_LIBS} rt ${arg_NEEDS})
  else()
    set(${name}_files ${${package}_LINK_LIBRARIES} PARENT_SCOPE)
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

p2p_library(lib_uv libuv libuv.a libuv_a.a USES uv_run)
if(P2P_SANITIZE MATCHES thread)
  add_library(tsan_close STATIC cmake/tsan_close.c)
  # -u: what comes behind it on the line needs it too.
  target_link_libraries(lib_uv INTERFACE -Wl,--wrap=syscall -Wl,-u,__wrap_syscall tsan_close)
endif()
p2p_library(lib_hiredis hiredis libhiredis.a USES redisReaderCreate)
# evhttp alone: its part without TLS, which stands on the core.
p2p_library(lib_event_core libevent_core libevent_core.a USES event_base_new)
p2p_library(lib_event libevent_extra libevent_extra.a USES evhttp_new NEEDS lib_event_core)
target_link_libraries(lib_event INTERFACE lib_event_core) # also if it is shared
p2p_library(lib_sodium libsodium libsodium.a USES sodium_init)
p2p_library(lib_utf8proc libutf8proc libutf8proc.a USES utf8proc_map)
p2p_library(lib_zstd libzstd libzstd.a USES ZSTD_compress)
p2p_library(lib_zlib zlib libz.a USES inflate)
p2p_library(lib_crypto libcrypto libcrypto.a USES EVP_CipherInit_ex NEEDS lib_zlib lib_zstd) # as on Debian 13
p2p_library(lib_expat expat libexpat.a USES XML_Parse)
# Only its readers of tar and of four compressions are linked, so it needs none of its other libraries.
set(compressions lib_zlib lib_zstd)
pkg_check_modules(liblzma QUIET liblzma)
find_library(BZIP2_LIBRARY NAMES libbz2.a bz2) # it has no file for pkg-config
if(liblzma_FOUND AND BZIP2_LIBRARY) # a shared libarchive needs neither
  p2p_library(lib_lzma liblzma liblzma.a USES lzma_code)
  list(APPEND compressions lib_lzma ${BZIP2_LIBRARY})
endif()
p2p_library(lib_archive libarchive libarchive.a NEEDS ${compressions}
            USES archive_read_support_format_tar archive_read_support_filter_gzip archive_read_support_filter_zstd
                 archive_read_support_filter_xz archive_read_support_filter_bzip2)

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
