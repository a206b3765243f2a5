#include "storage/walk.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <iterator>
#include <map>
#include <memory>
#include <optional>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "content/path_rules.h"
#include "os/rooted.h"
#include "storage/part_record.h"
#include "storage/partial_folder.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// Of many things the first are named, and how many more there are.
class Named {
 public:
  void add(std::string one) {
    if (++count_ <= kShown) first_.push_back(std::move(one));
  }
  std::size_t count() const { return count_; }
  std::string text(const char* separator) const {
    const std::string first = absl::StrJoin(first_, separator);
    return count_ <= kShown ? first : absl::StrCat(first, " and ", count_ - kShown, " more");
  }

 private:
  static constexpr std::size_t kShown = 8;
  std::size_t count_ = 0;
  std::vector<std::string> first_;
};

enum LeftOut : std::size_t { kSocket, kFifo, kDevice, kUnfinished, kLeftOutKinds };
constexpr std::array<const char*, kLeftOutKinds> kOne = {"socket", "FIFO", "device",
                                                         "unfinished fetch"};
constexpr std::array<const char*, kLeftOutKinds> kMany = {"sockets", "FIFOs", "devices",
                                                          "unfinished fetches"};

std::optional<LeftOut> left_out_kind(const std::string& name, mode_t mode) {
  if (S_ISSOCK(mode)) return kSocket;
  if (S_ISFIFO(mode)) return kFifo;
  if (S_ISCHR(mode) || S_ISBLK(mode)) return kDevice;
  if (S_ISDIR(mode) && PartialFolder::is_name_of_one(name)) return kUnfinished;
  if (S_ISREG(mode) && PartRecord::is_name_of_one(name)) return kUnfinished;
  return std::nullopt;
}

Error special_file(const fs::path& path) {
  return Error{ErrorCode::kIo,
               absl::StrCat(path.string(),
                            " is a FIFO, socket or device: only files, folders and links can be "
                            "seeded. What comes through a pipe can be, by `p2p seed -`")};
}

Error bad_name(const fs::path& path, const Error& why) {
  // It is no link from outside that is malformed, but a path of this host's that cannot travel.
  return Error{why.code == ErrorCode::kLimit ? ErrorCode::kLimit : ErrorCode::kIo,
               absl::StrCat("cannot seed ", path.string(), ": ", why.message)};
}

// The names in a folder but "." and "..". Read at once, so that a deep walk holds few buffers.
Result<std::vector<std::string>> names_in(const Fd& folder, const fs::path& shown) {
  P2P_ASSIGN(Fd copy, duplicate(folder, shown));
  const std::unique_ptr<DIR, int (*)(DIR*)> listing(fdopendir(copy.get()), closedir);
  if (!listing) return system_error("list the folder", shown, errno);
  copy.release();
  std::vector<std::string> names;
  for (;;) {
    errno = 0;
    const dirent* entry = readdir(listing.get());
    if (!entry) break;
    std::string name = entry->d_name;
    if (name != "." && name != "..") names.push_back(std::move(name));
    if (names.size() > kMaxEntries) break;  // the walk refuses them
  }
  if (errno != 0) return system_error("list the folder", shown, errno);
  return names;
}

class Walk {
 public:
  explicit Walk(const WalkOptions& options) : options_(options) {}

  // Everything below `folder`, not sorted. `prefix` is the folder's path within the content, with a
  // '/' at its end. By descriptors: paths may be longer than one call takes, and a folder that is
  // swapped for a symlink meanwhile leads nowhere. check_path bounds the depth.
  Status add_folder(const Fd& folder, const std::string& prefix, const fs::path& shown) {
    const auto names = names_in(folder, shown);
    if (!names) return refuse(names.error());
    const std::size_t entries_before = entries_.size(), refused_before = refused_.count();
    for (const std::string& name : *names)
      P2P_TRY(add(folder.get(), name, prefix + name, shown / name));
    const bool empty = entries_.size() == entries_before && refused_.count() == refused_before;
    if (empty && !prefix.empty())
      entries_.push_back(
          {Entry::Kind::kEmptyFolder, prefix.substr(0, prefix.size() - 1), 0, std::string()});
    return {};
  }

  // What is called `name` in `folder`, as `path` of the content. An error only where it makes no
  // sense to go on.
  Status add(int folder, const std::string& name, std::string path, const fs::path& shown) {
    if (Status sound = check_path(path); !sound)
      return refuse(bad_name(shown, sound.error()), sound.error().message);
    struct stat status {};
    if (fstatat(folder, name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0)
      // One that has gone since the folder was read is not there.
      return errno == ENOENT ? Status() : refuse(system_error("look at", shown, errno));
    if (const auto kind = left_out_kind(fs::path(name).filename().string(), status.st_mode)) {
      left_out_[*kind].add(*kind == kUnfinished ? PartialFolder::target_name_of(path) : path);
      return {};
    }
    if (S_ISDIR(status.st_mode)) {
      const Fd child(openat(folder, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
      if (!child) return refuse(system_error("list the folder", shown, errno));
      P2P_TRY(add_folder(child, path + "/", shown));
    } else {
      P2P_TRY(add_file(folder, name, std::move(path), status, shown));
    }
    if (entries_.size() <= kMaxEntries) return {};
    return Error{ErrorCode::kLimit,
                 absl::StrCat(shown.parent_path().string(), " is in a tree of more than ",
                              kMaxEntries, " entries; seed it in parts, or as an archive")};
  }

  // A file or a link; `path` is empty for the one file of a content.
  Status add_file(int folder, const std::string& name, std::string path, const struct stat& status,
                  const fs::path& shown) {
    Entry entry;
    entry.path = std::move(path);
    if (S_ISLNK(status.st_mode)) {
      entry.kind = Entry::Kind::kSymlink;
      auto target = read_link(folder, name, shown);
      if (!target) return refuse(target.error());
      entry.target = *std::move(target);
    } else {
      // The effective user's rights, which are those that count when it is opened.
      if (options_.refuses && faccessat(folder, name.c_str(), R_OK, AT_EACCESS) != 0 &&
          errno == EACCES)
        return refuse(system_error("open", shown, EACCES));
      entry.kind = (status.st_mode & S_IXUSR) ? Entry::Kind::kExecutable : Entry::Kind::kFile;
      entry.size_bytes = static_cast<std::uint64_t>(status.st_size);
    }
    entries_.push_back(std::move(entry));
    return {};
  }

  Status finish(Walked& walked) {
    if (refused_.count() == 1) return *first_refusal_;
    if (refused_.count() > 1)
      return Error{first_refusal_->code,
                   absl::StrCat(refused_.count(), " things in ", walked.root.string(),
                                " cannot be seeded: ", refused_.text("; "))};
    std::sort(entries_.begin(), entries_.end(),
              [](const Entry& a, const Entry& b) { return a.path < b.path; });
    walked.manifest.entries = std::move(entries_);
    for (std::size_t kind = 0; kind < kLeftOutKinds; ++kind)
      if (const Named& these = left_out_[kind]; these.count() > 0)
        walked.notes.push_back(absl::StrCat("left out ", these.count(), " ",
                                            these.count() == 1 ? kOne[kind] : kMany[kind], ": ",
                                            these.text(", ")));
    return {};
  }

 private:
  static Result<std::string> read_link(int folder, const std::string& name, const fs::path& shown) {
    std::string target(kMaxSymlinkBytes + 1, '\0');
    const ssize_t bytes = readlinkat(folder, name.c_str(), target.data(), target.size());
    if (bytes < 0) return system_error("read the link", shown, errno);
    target.resize(static_cast<std::size_t>(bytes));
    if (Status sound = check_symlink_target(target); !sound) return bad_name(shown, sound.error());
    return target;
  }

  // The others are looked at all the same, so that the person hears of all at once. `among_others`
  // is what is said of it then, where that is not the same.
  Status refuse(const Error& why, const std::string& among_others = "") {
    if (!options_.refuses) return {};
    if (!first_refusal_) first_refusal_ = why;
    refused_.add(among_others.empty() ? why.message : among_others);
    return {};
  }

  const WalkOptions& options_;
  std::vector<Entry> entries_;
  std::array<Named, kLeftOutKinds> left_out_;
  Named refused_;
  std::optional<Error> first_refusal_;
};

Result<fs::path> resolved(const fs::path& path) {
  std::error_code failure;
  fs::path real = fs::canonical(path, failure);
  if (failure) return system_error("find", path, failure.value());
  return real;
}

Status set_name(Manifest& manifest, const fs::path& path, const WalkOptions& options) {
  manifest.name = options.name.empty() ? path.filename().string() : options.name;
  const Status sound = check_name(manifest.name);
  if (sound) return {};
  if (options.name.empty())
    return Error{bad_name(path, sound.error()).code,
                 bad_name(path, sound.error()).message + "; another name can be given by --name"};
  return Error{ErrorCode::kUsage, "--name: " + sound.error().message};
}

Status walk_one(const fs::path& path, const WalkOptions& options, Walked& walked) {
  Walk walk(options);
  struct stat status {};
  if (lstat(path.c_str(), &status) != 0) return system_error("look at", path, errno);
  if (S_ISDIR(status.st_mode)) {
    walked.manifest.root = Manifest::Root::kFolder;
    const Fd folder(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (!folder) return system_error("list the folder", path, errno);
    P2P_TRY(walk.add_folder(folder, "", path));
  } else if (S_ISREG(status.st_mode)) {
    P2P_TRY(walk.add_file(AT_FDCWD, path.string(), "", status, path));
  } else {
    return special_file(path);
  }
  return walk.finish(walked);
}

// What a path is called by who gave it: `latest.iso` keeps that name, wherever it leads.
std::string given_name(const fs::path& given, const fs::path& real) {
  const fs::path last = given.has_filename() ? given.filename() : given.parent_path().filename();
  return last.empty() || last == "." || last == ".." ? real.filename().string() : last.string();
}

// The folder that all of them lie in, however deep.
fs::path common_folder(const std::vector<fs::path>& paths) {
  fs::path common = paths.front().parent_path();
  for (const fs::path& path : paths) {
    const fs::path folder = path.parent_path();
    fs::path shared;
    for (auto a = common.begin(), b = folder.begin();
         a != common.end() && b != folder.end() && *a == *b; ++a, ++b)
      shared /= *a;
    common = shared;
  }
  return common;
}

Status walk_several(const std::vector<fs::path>& given, const std::vector<fs::path>& real,
                    const WalkOptions& options, Walked& walked) {
  walked.manifest.root = Manifest::Root::kFolder;
  Walk walk(options);
  std::map<std::string, fs::path> named;
  for (std::size_t i = 0; i < given.size(); ++i) {
    const std::string name = given_name(given[i], real[i]);
    const auto [other, is_new] = named.emplace(name, given[i]);
    if (!is_new)
      return Error{ErrorCode::kUsage, absl::StrCat("both ", other->second.string(), " and ",
                                                   given[i].string(), " would be '", name,
                                                   "' in the content: give one of them another "
                                                   "name, or seed the folder that they are in")};
    const std::string place = real[i].lexically_relative(walked.root).string();
    if (place != name) walked.parts.emplace(name, place);
    P2P_TRY(walk.add(AT_FDCWD, real[i].string(), name, given[i]));
  }
  return walk.finish(walked);
}

}  // namespace

Result<Walked> walk_paths(const std::vector<fs::path>& paths, const WalkOptions& options) {
  std::vector<fs::path> real;
  for (const fs::path& path : paths) {
    P2P_ASSIGN(fs::path one, resolved(path));
    real.push_back(std::move(one));
  }
  Walked walked;
  const bool single = paths.size() == 1;
  walked.root = single ? real.front() : common_folder(real);
  if (!single && options.name.empty() && !walked.root.has_filename())
    return Error{ErrorCode::kUsage,
                 "these paths have no folder in common whose name their content could have: give "
                 "it one by --name"};
  P2P_TRY(set_name(walked.manifest, walked.root, options));
  P2P_TRY(single ? walk_one(real.front(), options, walked)
                 : walk_several(paths, real, options, walked));
  if (version_of(walked.manifest) > 1) {
    Named names;
    if (walked.manifest.name.find('\\') != std::string::npos) names.add(walked.manifest.name);
    for (const Entry& entry : walked.manifest.entries)
      if (entry.path.find('\\') != std::string::npos) names.add(entry.path);
    walked.notes.push_back(
        absl::StrCat("older versions of p2p cannot fetch this, because these names contain a "
                     "backslash: ",
                     names.text(", ")));
  }
  return walked;
}

}  // namespace p2p
