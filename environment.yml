# All that a build needs, from conda-forge: for any distribution, and without root. See docs/installation.md.
name: p2p
channels:
  - conda-forge
  - nodefaults
dependencies:
  - c-compiler
  - cxx-compiler
  - cmake >=3.22
  - ninja
  - pkg-config
  - cli11
  - expat
  - libabseil
  - libarchive
  - libcurl
  - libevent
  - libfuse3
  - libgcrypt-devel
  - libhiredis
  - libsodium
  - libutf8proc
  - libuv
  - llvmdev # for its copy of BLAKE3, which has no package of its own
  - msgpack-cxx
  - nlohmann_json
  - openssl
  - spdlog
  - tomlplusplus
  - zlib
  - zstd
