// UrlCopy: the target of a fetch from a URL. A URL has no chunk hashes, so an update recognises
// whole files: by the index that the last fetch has left in the state folder, or else by the
// origin's checksum. The content that then arrives may have only the other files.
//
// Order of calls: compare(), the getters, and record(). They may come from different threads, one
// at a time.
#pragma once

#include <filesystem>
#include <optional>
#include <vector>

#include "content/part.h"
#include "storage/download/place.h"
#include "storage/records/file_index.h"
#include "storage/records/suspects.h"

namespace p2p {

// The checksum that a store lists in place of a hash of its own. It confirms a file only together
// with other evidence.
enum class WeakChecksum {
  kNone,
  kClientMd5,  // Azure's Content-MD5, which may outlast a change of the blob
  kCrc,        // Google's CRC32C, which different files may share
};

// Leaves only the checksums that identify a file by themselves.
FileIds without_weak_checksums(FileIds ids, WeakChecksum kind);

// For objects that are listed, but not found. `paths` is not empty.
Error missing_objects_error(const std::vector<std::string>& paths);

class UrlCopy {
 public:
  UrlCopy(std::optional<std::filesystem::path> output, Placement placement, PartPatterns patterns,
          WeakChecksum weak_checksum = WeakChecksum::kNone)
      : output_(std::move(output)),
        placement_(std::move(placement)),
        patterns_(std::move(patterns)),
        weak_checksum_(weak_checksum) {}

  // Returns the entries that the target has already. An empty file never counts. Blocks.
  Result<Bitfield> compare(const ObjectList& objects, const std::stop_token& stop);

  const PartPatterns& patterns() const { return patterns_; }
  // Its manifest is null before compare(). Its ids have no weak checksums.
  const ObjectList& objects() const { return objects_; }
  // With --delete: the paths that were there at the first compare(), sorted. Through an agent, the
  // update is planned only after the download, and must not delete what has appeared since.
  const std::optional<std::vector<std::string>>& deletable() const { return deletable_; }
  // How many of them are gone, as when an attempt has failed after its deletions. Blocks.
  std::size_t deleted() const;
  // kExists if another fetch has put another version there since compare(), as it
  // may while this process is suspended.
  Status check_not_overtaken(bool overwrites) const;
  // Those of the fetched content. Null before compare().
  FileIds ids_in(const Manifest& fetched) const;
  // The entries of the fetched content that compare() did not find.
  Part missing_in(const Manifest& fetched) const;
  // Whether compare() has found the file of this entry recorded as another version.
  bool has_other_version(const Entry& fetched) const;

  // Saves the index. The arguments are those of record_of_placed(). kCorrupt if a file that
  // compare() found has changed since.
  Status record(const Manifest& fetched, const std::vector<FileEvidence>& verified,
                const std::vector<FileStamp>& now) const;

 private:
  // The index's record of an unchanged file. The records that 0.4.0 has made for a store with
  // weak checksums are unproven; see kProvenStampBit.
  enum class Record : std::uint8_t { kNone, kSame, kOther, kUnprovenSame, kUnprovenOther };

  Record find_record(const FileStamp& stamp, const Digest& key) const;
  bool is_up_to_date(const Fd& root, std::size_t entry, const FileId& id,
                     const std::stop_token& stop) const;
  bool is_weakly_confirmed(const Opened& file, const FileId& id, Record record,
                           const std::stop_token& stop) const;
  std::filesystem::path root_path() const;
  std::uint64_t indexed_stamp(const FileStamp& stamp) const;
  FileIndex load_index() const;
  std::string path_of(const Entry& entry) const;
  std::size_t number_of(const Entry& entry) const;

  const std::optional<std::filesystem::path> output_;
  const Placement placement_;
  const PartPatterns patterns_;
  const WeakChecksum weak_checksum_;
  ObjectList objects_;
  std::filesystem::path target_;
  std::optional<std::vector<std::string>> deletable_;
  Suspects suspects_;                // those that were known before the comparison
  IndexedFile mark_;                 // of the last fetch before compare()
  std::vector<std::uint64_t> seen_;  // the indexed stamps of the files at compare(), sorted
  std::vector<std::optional<FileStamp>> found_;  // by entry: those that compare() returns
  std::vector<Record> records_;                  // by entry
  FileIndex earlier_;  // files of other selections or URLs, as far as they still exist
};

}  // namespace p2p
