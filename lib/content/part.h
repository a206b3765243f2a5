// Part: some of the entries of a content, chosen by patterns. Whoever wants a part fetches the
// chunks that hold some of it, and these whole, since only a whole chunk can be checked.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "content/manifest.h"
#include "content/name_pattern.h"
#include "crypto/digest.h"

namespace p2p {

// As .gitignore has them (content/name_pattern.h). An entry is chosen where `only` matches, or is
// empty, and `except` does not.
struct PartPatterns {
  std::vector<std::string> only, except;
  bool empty() const { return only.empty() && except.empty(); }
  bool operator==(const PartPatterns&) const = default;
};

// kUsage: one of them is no pattern.
Status check_patterns(const PartPatterns& patterns);

struct Part {
  std::vector<bool> chosen;  // for each entry of the manifest
  std::size_t entries = 0;   // so many are
  std::uint64_t bytes = 0;   // of the files among them

  bool all() const { return entries == chosen.size(); }
  void choose(const Manifest& manifest, std::size_t entry);
  void add(const Manifest& manifest, const Part& more);
  // The chunks that hold some of it.
  Bitfield chunks(const Manifest& manifest) const;
};

// For each entry: whether it has bytes in these chunks.
std::vector<bool> entries_in(const Manifest& manifest, const Bitfield& chunks);

// Everything, or nothing.
Part whole_part(const Manifest& manifest);
Part empty_part(const Manifest& manifest);
// kUsage where nothing matches, or one of them is no pattern. A content that is a single file is
// matched by its name.
Result<Part> choose_part(const Manifest& manifest, const PartPatterns& patterns);

// These functions verify a part in place. A chunk that the part has whole is checked by its
// hash. One that also holds files that were not fetched cannot be: the record of a part
// (storage/download/part_record.h) has a hash of what each fetch has in such chunks, its ends.

// The chunks that hold anything else.
Bitfield chunks_of_others(const Manifest& manifest, const Part& part);
// The chunks that hold nothing but the part.
Bitfield whole_chunks(const Manifest& manifest, const Part& part);
// Hashes, in order, the part's bytes in chunks that it does not have whole.
Result<Digest> hash_ends(const Manifest& manifest, const Part& part, const ChunkReader& reader);
// The files that have such bytes.
std::vector<std::string> files_with_ends(const Manifest& manifest, const Part& part);

// PartFilter: tests paths against the patterns of --only and --except.
class PartFilter {
 public:
  // kUsage if a pattern is invalid.
  static Result<PartFilter> parse(const PartPatterns& patterns) {
    PartFilter filter;
    P2P_ASSIGN(filter.only_, NamePatterns::parse(patterns.only));
    P2P_ASSIGN(filter.except_, NamePatterns::parse(patterns.except));
    return filter;
  }

  // Fastest for paths in sorted order.
  bool selects(std::string_view path, bool is_folder) {
    return (only_.empty() || only_.match(path, is_folder)) && !except_.match(path, is_folder);
  }

 private:
  NamePatterns only_, except_;
};

}  // namespace p2p
