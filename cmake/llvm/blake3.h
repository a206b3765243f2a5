// BLAKE3's own names for the copy of its C library in LLVM.
#pragma once

#include <llvm-c/blake3.h>

#define BLAKE3_KEY_LEN LLVM_BLAKE3_KEY_LEN
#define BLAKE3_OUT_LEN LLVM_BLAKE3_OUT_LEN
#define blake3_hasher llvm_blake3_hasher
#define blake3_hasher_init llvm_blake3_hasher_init
#define blake3_hasher_init_keyed llvm_blake3_hasher_init_keyed
#define blake3_hasher_init_derive_key_raw llvm_blake3_hasher_init_derive_key_raw
#define blake3_hasher_update llvm_blake3_hasher_update
#define blake3_hasher_finalize llvm_blake3_hasher_finalize
