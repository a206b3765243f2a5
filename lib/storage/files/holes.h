// Reads and writes of sparse files. Each function returns 0 or an error number, unless it is a
// test.
#pragma once

#include <cstdint>

#include "base/bytes.h"
#include "os/rooted.h"

namespace p2p {

// True if the range lies within the file and has no data. False if the file system cannot tell.
bool is_hole_at(int fd, std::uint64_t offset, std::uint64_t bytes);

// Like a write, but aligned blocks of zeros become holes. Threads may write other ranges at the
// same time.
int try_write_sparse(int fd, ByteView bytes, std::uint64_t offset);

// Makes the range read as zeros, and the file at least as long. Needs no space where the file
// system has holes.
int try_write_zeros(int fd, std::uint64_t offset, std::uint64_t bytes);

// Gives each hole of the file disk space.
int try_allocate(int fd, std::uint64_t size_bytes);

// Makes a new, synced file with the same bytes: a clone if possible, else a sparse copy.
int try_copy_file(const Opened& file, int folder, const char* name, mode_t mode);
// The same into an empty file, without a sync.
int try_copy_bytes(const Opened& file, const Fd& copy);
// Keeps the size of the file. Returns 0 or an errno.
int punch_hole(int fd, std::uint64_t offset, std::uint64_t bytes);

}  // namespace p2p
