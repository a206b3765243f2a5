// FileSet: the files of a manifest under one root, addressed as one run of bytes. Rooted: every
// path is opened beneath the root folder with no symlink followed (openat2 RESOLVE_BENEATH |
// RESOLVE_NO_SYMLINKS, or component by component with O_NOFOLLOW where the kernel lacks it). Its
// descriptors are of the budget in storage/files/open_files.h. Thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "content/chunk_reader.h"
#include "content/manifest.h"
#include "os/rooted.h"
#include "storage/files/file_evidence.h"
#include "storage/files/hard_links.h"

namespace p2p {

// kCorrupt, for a file of an unfinished download.
Error changed_during_fetch(const std::filesystem::path& file);

class FileSet : public ChunkReader {
 public:
  // kFollow reads like kRead, but through symlinks, wherever they lead: for `seed --dereference`.
  enum class Mode { kRead, kWrite, kFollow };
  // Where paths of the content do not lie under their own names beneath the root: by their first
  // component, what stands there instead.
  using Parts = std::map<std::string, std::string, std::less<>>;
  // `root`: the folder of a folder content, or the file itself; it may be reached through symlinks.
  // The manifest is shared, not copied. kWrite makes files and folders as they are first written.
  static Result<std::unique_ptr<FileSet>> open(std::shared_ptr<const Manifest> manifest,
                                               const std::filesystem::path& root, Mode mode,
                                               Parts parts = {});
  // The same beneath a descriptor, with no symlink anywhere. `folder` is the root folder, or the
  // one that holds the single file `name`; `shown` is the root's name in errors.
  static std::unique_ptr<FileSet> open_at(std::shared_ptr<const Manifest> manifest, Fd folder,
                                          std::string name, std::filesystem::path shown, Mode mode);
  // Its folder may be closed from now on, and is opened again by the name that it has now. Those
  // from open() that only read have done so. Not while others read.
  void release_folder();
  // Then each read opens its files, so that they can be deleted or unmounted at any other time.
  void keep_no_descriptors();
  ~FileSet() override;

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override;
  bool is_hole(ChunkIndex chunk) const override;
  const MountPoint& mount() const override;
  // Writes a whole chunk at its place, with holes for runs of zeros. Errors: kDiskFull, kIo, with
  // the path. Thread-safe.
  Status write(ChunkIndex chunk, ByteView bytes);
  // From now on, large writes leave the page cache soon after they have reached the disk.
  void drop_written_pages();
  // Fails for a file whose stamp shows another change than this set's own writes. Its data may be
  // intact: on a network file system, the server sets a file's time when a write reaches it.
  Status check_written_stamps() const;

  // Syncs the files of these chunks, and the folders that lead to them.
  Status sync(const Bitfield& chunks) const;
  // From now on the present files that are read-only or have a second name are never changed. A
  // write of other bytes replaces such a file with a copy, which is made at `spare`, relative to
  // the folder. Not while others read or write.
  Status keep_shared(std::string spare);
  bool is_shared(std::size_t file) const;
  // Makes these chunks holes, and their files long enough for them.
  Status write_zeros(const Bitfield& chunks);

  // Frees the disk space of all other chunks: removes the files that no kept chunk touches, and
  // punches holes in the rest. False if the file system cannot punch one. Not while others read or
  // write.
  Result<bool> keep_only(const Bitfield& kept);

  // What becomes of a file whose stamp differs from now on.
  enum class OnChange {
    // Its chunks are hashed before they are given away, until all are known to be good as they lie
    // there now. kCorrupt ("source changed: PATH ...") is only what does not match its hash, and
    // has
    // not been written to for a while; else kIo, and it may be read later.
    kHash,
    // kCorrupt, also if it is gone. This ends a hashing early, but may miss a change of a small
    // file, so the caller must compare the stamps or the hashes afterwards.
    kFail,
  };
  // One for each file entry, in order. Not while others read.
  void expect(std::vector<FileEvidence> files, OnChange on_change = OnChange::kHash,
              std::chrono::nanoseconds settle_time = kSettleTime);
  // The same where nothing is known of the files: no chunk is given away that was not hashed.
  void expect_anything();
  bool has_suspects() const;
  // kCorrupt for what is no regular file. `entries`: of these alone, for each of the manifest's;
  // the others are not looked at.
  Result<std::vector<FileStamp>> take_stamps(const std::vector<bool>* entries = nullptr) const;

  // The stamps of all files, with an empty one for a path that is missing or no regular file.
  // `entries` is as above.
  Result<std::vector<FileStamp>> present_stamps(const std::vector<bool>* entries = nullptr) const;
  // Opens the file that has the name now. There is no descriptor for such a path.
  Result<Opened> open_file(std::size_t file) const;

  // Bytes that are read in place of a file's own: a range of another file, or without one, zeros.
  struct Substitute {
    std::shared_ptr<const Fd> file;
    std::uint64_t offset = 0;
  };
  using Substitutes = std::map<std::size_t, Substitute>;  // by file
  // Descriptors that are read whatever has their file's name now. Their stamps still count.
  using HeldFiles = std::map<std::size_t, std::shared_ptr<const Fd>>;
  // None of these may be called while others read. `map` runs on the threads that read.
  void substitute(Substitutes substitutes);
  void hold(HeldFiles files);
  // The bytes of a further name are then read from and written to the file that stands for it.
  // Stamps are still taken by each name.
  void follow_links(const HardLinks& links);
  void map_read_errors(std::function<Error(ChunkIndex, const Error&)> map);

  // The present stamps of the files in chunks that have failed their check. It skips a chunk if a
  // file's size, or a stamp other than the expected one, explains the failure.
  std::vector<FileStamp> suspects_in(const Bitfield& bad_chunks) const;

  // Is each file there, as long as it is to be? Looks at no more than `most` of them, chosen
  // evenly. kCorrupt for another length, else kIo.
  Status check_lengths(std::size_t most) const;

  // After a syncfs() that tells no errors: was every file written to the disk? Quick, as nothing is
  // left to be written.
  Status check_written() const;

  // What a crash has left. Chunks that have any data on disk (holes found by SEEK_DATA) are
  // candidates for a check; those whose files all reach to their end may be as they were written.
  struct OnDisk {
    Bitfield any, whole;
  };
  Result<OnDisk> look_at_disk();

  // For messages: the file that the chunk begins in, and the files by their number.
  std::filesystem::path path_of(ChunkIndex chunk) const;
  std::filesystem::path path_of_file(std::size_t file) const;

 private:
  struct Impl;
  explicit FileSet(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace p2p
