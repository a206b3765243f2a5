// PartRecord: what was fetched of a content whose target has only a part of it. It lies beside the
// target NAME as ".NAME.p2p-part" (in it, where that is a volume), so that the same command finds
// all done, another adds to it, and nobody takes the part for the whole.
//
// Text, a line each: "p2p part 1", "content HEX", and for each fetch its patterns as "only PATTERN"
// and "except PATTERN" (content/part.h), then "ends HEX" (content/part.h). No name, and so no
// pattern, has a line end.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/id.h"
#include "base/result.h"
#include "content/part.h"
#include "os/rooted.h"

namespace p2p {

inline constexpr std::size_t kMaxPartRecordBytes = 1 << 20;

struct PartRecord {
  struct Fetch {
    PartPatterns patterns;
    // Of what no fetch before it had chosen. Files of a content never change: nor does this.
    Digest ends;
    bool operator==(const Fetch&) const = default;
  };

  ContentId content;
  std::vector<Fetch> fetches;

  // All that is to be there. Patterns that match nothing are skipped.
  Part part_of(const Manifest& manifest) const;
  // What each of the fetches added to that.
  std::vector<Part> parts_of(const Manifest& manifest) const;

  std::string encode() const;
  static std::optional<PartRecord> decode(std::string_view text);

  static bool is_name_of_one(std::string_view name);
  static std::string name_for(const std::string& target_name);
  // Of a target in this folder. Nothing: there is none, or none that can be read.
  static std::optional<PartRecord> find(const Fd& folder, const std::string& target_name);
  // Of a target by its path, wherever its record is.
  static std::optional<PartRecord> find(const std::filesystem::path& target);
  // Fails if the target has a record that cannot be read, which find() takes for none.
  static Status check_readable(const std::filesystem::path& target);
  // Whole or not at all. `shown` is the folder's name in errors.
  Status save(const Fd& folder, const std::string& target_name,
              const std::filesystem::path& shown) const;
  static Status remove(const Fd& folder, const std::string& target_name,
                       const std::filesystem::path& shown);
};

}  // namespace p2p
