#include "storage/files/holes.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "content/zeros.h"
#include "os/reflink.h"

namespace p2p {
namespace {

int write_plain_zeros(int fd, std::uint64_t offset, std::uint64_t bytes) {
  static const std::array<std::uint8_t, 16 * kHoleBytes> kZeros{};
  for (std::uint64_t done = 0; done < bytes; done += kZeros.size())
    if (const int failure =
            try_write_all(fd, kZeros.data(), std::min<std::uint64_t>(kZeros.size(), bytes - done),
                          static_cast<off_t>(offset + done));
        failure != 0)
      return failure;
  return 0;
}

// A reported hole counts only if the file has fewer blocks than its size needs, as in cp(1).
// Otherwise a file system with a faulty SEEK_DATA would turn data into zeros.
bool has_data_in(int fd, std::uint64_t offset, std::uint64_t bytes) {
  const off_t data = lseek(fd, static_cast<off_t>(offset), SEEK_DATA);
  if (data < 0 ? errno != ENXIO : static_cast<std::uint64_t>(data) < offset + bytes) return true;

  struct stat status {};
  if (fstat(fd, &status) != 0) return true;
  const bool is_sparse = status.st_blocks < status.st_size / S_BLKSIZE;
  return !is_sparse && offset < static_cast<std::uint64_t>(status.st_size);
}

bool reaches(int fd, std::uint64_t end) {
  struct stat status {};
  return fstat(fd, &status) == 0 && static_cast<std::uint64_t>(status.st_size) >= end;
}

// An earlier run may have left other bytes there.
int clear_range(int fd, std::uint64_t offset, std::uint64_t bytes) {
  if (!has_data_in(fd, offset, bytes) || punch_hole(fd, offset, bytes) == 0) return 0;
  return write_plain_zeros(fd, offset, bytes);
}

}  // namespace

int punch_hole(int fd, std::uint64_t offset, std::uint64_t bytes) {
  while (fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(offset),
                   static_cast<off_t>(bytes)) != 0)
    if (errno != EINTR) return errno;
  return 0;
}

bool is_hole_at(int fd, std::uint64_t offset, std::uint64_t bytes) {
  return !has_data_in(fd, offset, bytes) && reaches(fd, offset + bytes);
}

// ftruncate() would race with a thread that writes further on, so the last byte is written and its
// block is punched again.
int try_write_zeros(int fd, std::uint64_t offset, std::uint64_t bytes) {
  if (bytes == 0) return 0;
  if (!reaches(fd, offset + bytes))
    if (const int failure = write_plain_zeros(fd, offset + bytes - 1, 1); failure != 0)
      return failure;
  return clear_range(fd, offset, bytes);
}

int try_write_sparse(int fd, ByteView bytes, std::uint64_t offset) {
  const auto block_at = [&](std::size_t at) {
    return bytes.subspan(at, std::min(kHoleBytes - (offset + at) % kHoleBytes, bytes.size() - at));
  };
  // A file of less than a block is not worth the calls.
  const bool may_have_hole = offset > 0 || bytes.size() >= kHoleBytes;
  for (std::size_t start = 0, end = 0; start < bytes.size(); start = end) {
    const bool is_zeros = may_have_hole && is_all_zeros(block_at(start));
    do end += block_at(end).size();
    while (end < bytes.size() && is_all_zeros(block_at(end)) == is_zeros);
    const int failure = !is_zeros            ? try_write_all(fd, &bytes[start], end - start,
                                                             static_cast<off_t>(offset + start))
                        : end < bytes.size() ? clear_range(fd, offset + start, end - start)
                                             : try_write_zeros(fd, offset + start, end - start);
    if (failure != 0) return failure;
  }
  return 0;
}

int try_allocate(int fd, std::uint64_t size_bytes) {
  // The C library writes to each block where the file system cannot do it.
  return size_bytes == 0 ? 0 : posix_fallocate(fd, 0, static_cast<off_t>(size_bytes));
}

int try_copy_bytes(const Opened& file, const Fd& copy) {
  constexpr off_t kBlockBytes = off_t{1024} * 1024;
  const off_t end = reflink(file.fd.get(), copy.get()) ? 0 : file.status.st_size;
  Bytes block;
  for (off_t at = 0; at < end; at += kBlockBytes) {
    block.resize(static_cast<std::size_t>(std::min(end - at, kBlockBytes)));
    if (try_read_all(file.fd.get(), block.data(), block.size(), at) != 0) return EIO;
    if (const int failure = try_write_sparse(copy.get(), block, static_cast<std::uint64_t>(at)))
      return failure;
  }
  return 0;
}

int try_copy_file(const Opened& file, int folder, const char* name, mode_t mode) {
  const Fd copy(openat(folder, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode));
  if (!copy) return errno;
  if (const int failure = try_copy_bytes(file, copy)) return failure;
  return sync_fd(copy.get(), name) ? 0 : EIO;
}

}  // namespace p2p
