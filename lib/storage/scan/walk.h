// Walking: what there is at one path or several, as a manifest names it. Nothing is hashed.
#pragma once

#include <filesystem>
#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "content/excludes.h"
#include "content/manifest.h"
#include "content/part.h"
#include "storage/files/change_times.h"
#include "storage/files/file_set.h"
#include "storage/records/hash_record.h"

namespace p2p {

// Gets a line for each path that cannot be seeded: the reason, and the flag that leaves it out.
using OnRefused = std::function<void(const std::string& line)>;

struct WalkOptions {
  std::string name;  // of the content; empty: that of the path, or of the folder that all lie in
  // False: what cannot travel is skipped, and who may read what is found out when it is read.
  bool refuses = true;
  TreeOptions tree = {};
  OnRefused on_refused = nullptr;
  // The content that the path should hold. Its files are never skipped as placeholders.
  const Manifest* expected = nullptr;
  const HashRecord* known = nullptr;  // see FilesWithoutXattrs
  // For receivers that apply the same patterns. Other files are neither examined nor read. Each is
  // listed as a symlink, so that its name still counts for deletions and warnings.
  PartPatterns part = {};
  bool skips_refused = false;  // see Walked::skipped; the path itself is still refused
};

struct Walked {
  Manifest manifest;           // without a chunk size and hashes
  std::filesystem::path root;  // for FileSet: the file, or the folder that all of it lies in
  FileSet::Parts parts;        // for FileSet, too; one for each of several paths
  // What the person should know, a sentence each: what was left out, and who cannot fetch it.
  std::vector<std::string> notes;
  ChangeTimes devices;
  // Paths that were listed, and gone a moment later. A folder's ends in '/'.
  std::vector<std::string> vanished = {};
  std::vector<FileStamp> stamps = {};     // one for each file
  std::int64_t began_ns = 0;              // file_clock_ns() before the first of them
  std::vector<std::string> skipped = {};  // the error for each
  // Paths that have a temporary name, also those that patterns leave out.
  std::vector<std::string> temporary = {};
  std::vector<std::string> unused_excludes = {};  // those that have left nothing out
};

// One path is a file or a folder (a symlink given here is resolved first). Several become a folder,
// each with its own name in it. Sockets, FIFOs, devices, placeholders, unfinished fetches and an
// unreadable lost+found in a folder are left out. What else cannot travel is refused, all of it at
// once: kIo, kLimit. Each error names the paths. kUsage: two of the paths have one name, or all of
// them together have none; or PrivateEntries::kRefuse.
Result<Walked> walk_paths(const std::vector<std::filesystem::path>& paths,
                          const WalkOptions& options);

// The name of one of several paths in their content: `latest.iso` keeps it, wherever it leads.
std::string given_name(const std::filesystem::path& given, const std::filesystem::path& real);

// kUsage if anything but the top folder is marked private. `shown` names the content.
Status refuse_private_entries(const Manifest& manifest, const std::string& shown);

// How to open the files of such a walk.
inline FileSet::Mode read_mode(const TreeOptions& tree) {
  return tree.dereference ? FileSet::Mode::kFollow : FileSet::Mode::kRead;
}

}  // namespace p2p
