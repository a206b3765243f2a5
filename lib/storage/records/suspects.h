// Suspects: the files whose bytes did not match their hashes although their stamps were unchanged.
//
// Stamps cannot show such damage, so every record that relies on a stamp must be told. A user's
// state folder and an agent's store each have a list. Whenever a list gains a file, the records
// beside it stop vouching for that file, under any of its names, until it has been hashed again.
// A command and its agent merge their lists when they connect. A false alarm costs one rehash.
//
// A checked record "p2pu". Its body has, for each file, five big-endian u64: inode, size, mtime,
// ctime, and the time of the report.
#pragma once

#include <compare>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "storage/records/file_index.h"
#include "storage/records/hash_record.h"

namespace p2p {

// A list keeps this many of the latest reports.
inline constexpr std::size_t kMaxSuspects = 10'000;
inline constexpr std::size_t kMaxSuspectsBytes = kMaxSuspects * 40 + 1024;

using OnSuspects = std::function<void(const std::vector<FileStamp>&)>;

class Suspects {
 public:
  // Errors: kMalformed.
  static Result<Suspects> decode(ByteView bytes);
  Bytes encode() const;
  // The same in hexadecimal, for the agent's socket.
  static Result<Suspects> from_hex(const std::string& text);
  std::string hex() const;
  // Equal for equal lists, and empty for an empty one.
  std::string tag() const;

  // These return the new reports, including those for which the list has no space.
  Suspects add(const std::vector<FileStamp>& files);
  Suspects merge(const Suspects& other);

  bool empty() const { return reports_.empty(); }
  // Ignores the ctime, which a new hard link changes.
  bool contains(const FileStamp& file) const { return reports_.contains(key_of(file)); }
  // These return whether the record has changed.
  bool mark_in(HashRecord& record) const;
  bool erase_from(FileIndex& index) const;

 private:
  struct Key {
    std::uint64_t inode, size_bytes;
    std::int64_t mtime_ns;
    auto operator<=>(const Key&) const = default;
  };
  struct Report {
    std::int64_t ctime_ns = 0;
    std::uint64_t time_ns = 0;  // tells a repeated report from one that was already applied
  };
  static Key key_of(const FileStamp& file) { return {file.inode, file.size_bytes, file.mtime_ns}; }

  std::map<Key, Report> reports_;
};

// The list in the user's state folder. Empty if it is missing or cannot be used.
Suspects load_user_suspects();
// These add to that list, and correct the hash cache beside it. They block.
void report_suspects(const std::vector<FileStamp>& files);
void merge_user_suspects(const Suspects& others);

}  // namespace p2p
