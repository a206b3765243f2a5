// Where a fetched content goes, and what must stay that stands there.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "content/excludes.h"
#include "content/manifest.h"
#include "os/rooted.h"
#include "storage/files/access_policy.h"

namespace p2p {

class UrlCopy;

// Ranges [first, end) of a manifest's entries.
using EntryRanges = std::vector<std::pair<std::size_t, std::size_t>>;

// A pattern that the source has applied before it made the content.
struct SourceExclude {
  std::string pattern;
  bool may_be_typo = false;  // it is from a flag, and has matched nothing there
};

// How a content is put at its target.
struct Placement {
  Restore restore = Restore::kNothing;
  bool allocates = false;  // runs of zeros take disk space, instead of being holes
  bool updates = false;    // an existing target is brought up to date; see storage/update/update.h
  bool deletes = false;    // an update removes what the content does not have
  bool rehashes =
      false;  // an update reads the files that look as they did when it last hashed them
  std::uint64_t max_deletes = UINT64_MAX;       // an update that would delete more changes nothing
  std::shared_ptr<UrlCopy> url_copy = nullptr;  // set if the source is a URL
  bool is_exact = false;   // the command has one rule for the path; see check_unambiguous()
  bool only_adds = false;  // an update adds missing entries, and fails if an existing one differs
  AccessPolicy access = kMirrorSource;
  std::vector<std::string> spared_extensions = {};  // see spare_extensions()
  EntryRanges skipped = {};                         // an update neither writes nor deletes these
  bool records_hashes = false;    // also a new target gets a record, for its first update
  GroupNames source_groups = {};  // the others are matched by number
  std::vector<SourceExclude> excludes = {};
  unsigned round = 0;  // a later round of `cp` has only the files that have changed meanwhile
  bool deletes_excluded = false;  // Manifest::excludes protect nothing
  bool deletes_before = false;    // an update deletes before its download
  bool allows_empty = false;      // see storage/update/deletion_rule.h
  // The target is FOLDER/releases/ID. Its top is never closed for a private mark, and root gives
  // its private entries to the owner of FOLDER.
  bool is_release = false;
  std::optional<PrivateEntries> private_entries = std::nullopt;  // see decide_access()
};

// What `fetch -o OUTPUT` means. The content goes into OUTPUT, under its own name, where that ends
// in '/' (and is made, where there is none), "." or ".."; a single file also where OUTPUT is a
// folder that is there. Else it becomes OUTPUT itself. Without an output: its own name.
Result<std::filesystem::path> place_of(const std::optional<std::filesystem::path>& output,
                                       const Manifest& manifest);
// The same without making a folder.
std::filesystem::path intended_place(const std::optional<std::filesystem::path>& output,
                                     const Manifest& manifest);

// Users mistake `-o DIR` and `-o DIR/` for each other. kUsage if an update would delete in one of
// the two places, while the content's files are at the other.
Status check_unambiguous(const std::optional<std::filesystem::path>& output,
                         const Manifest& manifest, const Placement& placement);

// Whether the real path is that of a release of `deploy` or `follow`, and of which.
std::optional<ContentId> release_at(const std::filesystem::path& real);

enum class Standing {
  kFree,    // nothing is there, or what may be replaced
  kVolume,  // a mounted folder: it cannot be replaced, but filled
};
// What stands at `name` in the folder `parent`, where a content of this kind is to go. No file
// takes a folder's place, and a folder that contains a mount point is not replaced. Errors, which
// tell what to do: kExists for what must stay, kIo.
Result<Standing> look_at_target(int parent, const std::string& name,
                                const std::filesystem::path& target, Manifest::Root root,
                                bool overwrite);
// kExists where a volume has anything in it, but what every new one has and the folder `partial`.
Status check_empty(const Fd& volume, const std::string& partial,
                   const std::filesystem::path& target);

}  // namespace p2p
