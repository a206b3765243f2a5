#include "storage/scan/walk.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <map>
#include <numeric>
#include <optional>
#include <span>
#include <unordered_map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/substitute.h"
#include "base/counted.h"
#include "content/name_pattern.h"
#include "content/path_rules.h"
#include "content/private_entries.h"
#include "content/unmatched_patterns.h"
#include "os/on_threads.h"
#include "os/resources.h"
#include "os/rooted.h"
#include "storage/download/part_record.h"
#include "storage/download/partial_folder.h"
#include "storage/download/target_folders.h"
#include "storage/files/folders.h"
#include "storage/files/metadata.h"
#include "storage/files/placeholders.h"
#include "storage/records/hash_record.h"
#include "storage/scan/changing_file.h"

namespace p2p {
namespace {

// What a walk tells the user. Notes give a count and a few examples; refusals are all
// listed.
class WalkReport {
 public:
  enum Topic : std::size_t {
    kSocket,
    kFifo,
    kDevice,
    kUnfinished,
    kUnreadableLostAndFound,
    kOutsideLink,
    kPrivate,
    kUnmarked,
    kSetuid,
    kTopics
  };

  // `on_refused` may be null. It is called only if there is more than one refusal.
  explicit WalkReport(OnRefused on_refused) : on_refused_(std::move(on_refused)) {}

  void note(Topic topic, const std::string& example);
  // A sentence for each topic that was noted.
  std::vector<std::string> notes() const;

  // `path` is within the content; empty for its root, which cannot be left out.
  void refuse(Error why, const std::string& path);
  std::size_t refused() const { return refused_; }
  // The error of the whole walk, if anything was refused.
  Status verdict(const std::filesystem::path& root) const;

 private:
  struct Noted {
    std::size_t count = 0;
    std::vector<std::string> examples;
  };

  OnRefused on_refused_;
  std::array<Noted, kTopics> noted_;
  std::size_t refused_ = 0;
  std::optional<Error> first_refusal_;
};

constexpr std::size_t kMaxNoteExamples = 8;

// In `text`, $0 is the count with its noun, and $1 the examples.
struct NoteWording {
  const char *one, *many, *text;
};

constexpr std::array<NoteWording, WalkReport::kTopics> kNoteWordings = {{
    {"socket", "sockets", "skipped $0: $1"},
    {"FIFO", "FIFOs", "skipped $0: $1"},
    {"device", "devices", "skipped $0: $1"},
    {"unfinished fetch", "unfinished fetches", "skipped $0: $1"},
    {"folder", "folders", "skipped $0 that only root can read: $1"},
    {"symlink leads", "symlinks lead",
     "$0 out of the folder, and may be dangling in a copy: $1; pass -L (--dereference) to seed the "
     "targets instead"},
    {"private file or folder", "private files or folders",
     "$0 will be closed to other users in each new copy: $1; pass --private open for the usual "
     "modes"},
    {"private file or folder", "private files or folders",
     "$0 will be readable by other users in a copy, and through an agent's --http: $1; pass "
     "--private keep for a new link that keeps them private"},
    {"file", "files", "$0 will lose the setuid or setgid bit: $1; pass --archive to keep modes"},
}};

void WalkReport::note(Topic topic, const std::string& example) {
  if (++noted_[topic].count <= kMaxNoteExamples) noted_[topic].examples.push_back(example);
}

std::vector<std::string> WalkReport::notes() const {
  std::vector<std::string> notes;
  for (std::size_t topic = 0; topic < kTopics; ++topic) {
    const auto& [count, examples] = noted_[topic];
    if (count == 0) continue;
    std::string listed = absl::StrJoin(examples, ", ");
    if (count > examples.size())
      absl::StrAppend(&listed, " and ", count - examples.size(), " more");
    const NoteWording& wording = kNoteWordings[topic];
    notes.push_back(
        absl::Substitute(wording.text, counted(count, wording.one, wording.many), listed));
  }
  return notes;
}

void WalkReport::refuse(Error why, const std::string& path) {
  if (!path.empty())
    absl::StrAppend(&why.message, "; skip it with --exclude ", exclude_argument(path));
  if (++refused_ == 1) {
    first_refusal_ = std::move(why);
  } else if (on_refused_) {
    if (refused_ == 2) on_refused_(first_refusal_->message);
    on_refused_(why.message);
  } else if (refused_ <= kMaxNoteExamples) {
    absl::StrAppend(&first_refusal_->message, ". ", why.message);
  }
}

Status WalkReport::verdict(const std::filesystem::path& root) const {
  if (refused_ == 0) return {};
  if (refused_ == 1) return *first_refusal_;
  return first_refusal_->reworded(refused_, " paths in ", root.string(), " cannot be seeded",
                                  on_refused_
                                      ? "; fix them, or pass the --exclude flags listed above"
                                      : ", among them: " + first_refusal_->message);
}

namespace fs = std::filesystem;

using FileId = std::pair<dev_t, ino_t>;

FileId id_of(const struct stat& status) { return {status.st_dev, status.st_ino}; }

std::optional<WalkReport::Topic> left_out_kind(const std::string& name, mode_t mode) {
  if (S_ISSOCK(mode)) return WalkReport::kSocket;
  if (S_ISFIFO(mode)) return WalkReport::kFifo;
  if (S_ISCHR(mode) || S_ISBLK(mode)) return WalkReport::kDevice;
  if (S_ISDIR(mode) && PartialFolder::is_name_of_one(name)) return WalkReport::kUnfinished;
  if (S_ISREG(mode) && PartRecord::is_name_of_one(name)) return WalkReport::kUnfinished;
  return std::nullopt;
}

// By the text alone: other symlinks on the way are not resolved.
bool leaves_content(const Entry& link) {
  const fs::path reached = (fs::path(link.path).parent_path() / link.target).lexically_normal();
  return reached.is_absolute() || *reached.begin() == "..";
}

// As the files in /proc do. One that has only just grown has a size after the read.
bool hides_size(const Fd& file) {
  char byte = 0;
  struct stat now {};
  return pread(file.get(), &byte, 1, 0) > 0 && fstat(file.get(), &now) == 0 && now.st_size == 0;
}

Error special_file(const fs::path& path) {
  return io_error(path.string(),
                  " is a FIFO, socket or device: only files, folders and symlinks can be "
                  "seeded. To seed from a pipe, use `p2p seed -`");
}

Error bad_name(const fs::path& path, const Error& why) {
  // It is no link from outside that is malformed, but a path of this host's that cannot travel.
  return Error{why.code == ErrorCode::kLimit ? ErrorCode::kLimit : ErrorCode::kIo,
               absl::StrCat("cannot seed ", path.string(), ": ", why.message), why.cause};
}

Error too_many_entries(const fs::path& folder) {
  return limit_error(folder.string(), " is in a tree of more than ", kMaxEntries,
                     " entries; seed it in parts, or as a tar file");
}

// Whether the patterns could select the folder, or anything in it.
bool may_select_below(const PartPatterns& part, const std::string& folder) {
  if (auto excepted = NamePatterns::parse(part.except); excepted && excepted->match(folder, true))
    return false;

  // A pattern with a slash before its end starts at the top, so its first components must match.
  const auto depth = static_cast<std::size_t>(std::ranges::count(folder, '/')) + 1;
  return part.only.empty() || std::ranges::any_of(part.only, [&](const std::string& pattern) {
           if (pattern.find('/') >= pattern.size() - 1) return true;
           std::vector<std::string> components = absl::StrSplit(pattern, '/', absl::SkipEmpty());
           std::erase(components, ".");
           components.resize(std::min(components.size(), depth));
           auto start = NamePatterns::parse({"/" + absl::StrJoin(components, "/")});
           return !start || std::ranges::count(components, "**") > 0 || start->match(folder, true);
         });
}

// Only an exclude from a flag is reported as unused. Those come last, and thousands from .gitignore
// files would each be tried on every excluded path.
std::vector<std::string> last_excludes(const std::vector<std::string>& all) {
  constexpr std::ptrdiff_t kMaxTrackedExcludes = 100;
  return {all.end() - std::min(std::ssize(all), kMaxTrackedExcludes), all.end()};
}

// A folder's names are examined in groups of this size, each on several threads.
constexpr std::size_t kExaminedAtOnce = 8192;

template <typename Item>
void reorder(std::vector<Item>& items, const std::vector<std::uint32_t>& order) {
  if (items.empty()) return;
  std::vector<Item> ordered;
  ordered.reserve(items.size());
  for (const std::uint32_t i : order) ordered.push_back(std::move(items[i]));
  items = std::move(ordered);
}

// Its functions return an error only where it makes no sense to go on. Other errors are collected,
// so that the user hears of all at once. `path` is always the path within the content.
class Walk {
 public:
  Walk(const WalkOptions& options, NamePatterns excludes, PartFilter selection)
      : options_(options),
        excludes_(std::move(excludes)),
        selection_(std::move(selection)),
        report_(options.on_refused) {
    // Some to spare, since growing copies them all.
    const std::size_t expected = options.known != nullptr ? options.known->files.size() * 9 / 8 : 0;
    entries_.reserve(expected);
    stamps_.reserve(expected);
    if (options.tree.archive) metadata_.reserve(expected);
  }

  // The one file or folder of a content.
  Status add_root(const fs::path& root, Manifest& manifest) {
    struct stat status {};
    if (lstat(root.c_str(), &status) != 0) return system_error("stat", root, errno);
    if (S_ISREG(status.st_mode)) {
      Child file{root, "", root, status};
      examine_file(AT_FDCWD, file);
      return add_file(file);
    }
    if (!S_ISDIR(status.st_mode)) return special_file(root);
    manifest.root = Manifest::Root::kFolder;
    return add_folder(AT_FDCWD, root.string(), "", status, root);
  }

  // One of several paths.
  Status add_part(const fs::path& real, const std::string& path, const fs::path& shown) {
    if (is_skipped(AT_FDCWD, {real}, path)) return {};
    Child child{real, path, shown};
    examine(AT_FDCWD, child);
    return add(AT_FDCWD, child);
  }

  Status finish(Walked& walked) {
    P2P_TRY(report_.verdict(walked.root));
    sort_entries();
    Manifest& manifest = walked.manifest;
    manifest.entries = std::move(entries_);
    if (options_.tree.archive) manifest.archive = archive_of(manifest);
    if (options_.tree.records_excludes && manifest.root == Manifest::Root::kFolder)
      manifest.excludes = options_.tree.excludes;
    mark_private_folders(manifest);
    if (options_.tree.private_entries == PrivateEntries::kRefuse) {
      P2P_TRY(refuse_private_entries(manifest, walked.root));
      set_top_mark(manifest, Audience::kEverybody);
    }

    std::size_t files = 0;
    for (std::size_t i = 0; i < stamps_.size(); ++i)
      if (manifest.entries[i].is_file()) stamps_[files++] = stamps_[i];
    stamps_.resize(files);
    walked.stamps = std::move(stamps_);
    walked.notes = report_.notes();
    walked.vanished = std::move(vanished_);
    walked.skipped = std::move(skipped_);
    walked.temporary = std::move(temporary_);
    walked.devices = std::move(devices_);
    walked.unused_excludes = unused_excludes_.left().except;
    return {};
  }

 private:
  // A name in a folder, and what examine() has found there.
  struct Child {
    std::string name, path, shown;
    struct stat status {};
    Status usable = {};  // an error refuses it, unless it has vanished
    bool has_vanished = false, was_folder = false, is_unselected = false;
    Result<Metadata> metadata = Metadata();  // of a file of an archive

    void fail(const char* action, int error_number) {
      usable = system_error(action, shown, error_number);
      has_vanished = error_number == ENOENT && !path.empty();
    }
  };

  Status check_text(Status (*check)(std::string_view, NameRules), std::string_view text) const {
    if (options_.tree.cuts_at_files) return check(text, NameRules::kLinux);
    Status portable = check(text, NameRules::kPortable);
    if (portable || !check(text, NameRules::kLinux)) return portable;
    return portable.error().reworded(portable.error().message, ", which needs --chunking files");
  }

  bool is_skipped(int folder, const Listed& listed, const std::string& path) {
    if (is_deleted(folder, listed.name, path)) return true;
    if (excludes_.empty()) return false;
    const bool names_folder = is_folder(folder, listed);
    if (!excludes_.match_itself(path, names_folder)) return false;
    unused_excludes_.add(path, names_folder);
    return true;
  }

  // Makes all system calls that a file needs. Thread-safe.
  void examine(int folder, Child& child) const {
    const char* const name = child.name.c_str();
    if (const Status sound = check_text(check_path, child.path); !sound)
      child.usable = bad_name(child.shown, sound.error());
    else if (child.is_unselected)
      return;
    else if (fstatat(folder, name, &child.status, AT_SYMLINK_NOFOLLOW) != 0)
      child.fail("stat", errno);
    else if (S_ISLNK(child.status.st_mode) && options_.tree.dereference &&
             fstatat(folder, name, &child.status, 0) != 0)
      child.usable = system_error("follow the symlink", child.shown, errno);
    else if (S_ISREG(child.status.st_mode))
      examine_file(folder, child);
  }

  void examine_file(int folder, Child& child) const {
    // The effective user's rights, which are those that count when it is opened.
    const bool needs_access = options_.refuses || options_.tree.archive;
    if (needs_access && !is_own_and_readable(child.status))
      if (faccessat(folder, child.name.c_str(), R_OK, AT_EACCESS) != 0 && errno == EACCES)
        return child.fail("open", EACCES);

    // O_NONBLOCK: it may be a FIFO by now.
    const auto open = [&] { return open_in(folder, child.name, O_NONBLOCK | O_NOCTTY); };
    if (options_.refuses && child.status.st_size == 0 && hides_size(open()))
      child.usable = io_error(child.shown, " has data but no size; save it with cat first");

    if (!options_.tree.archive) return;
    if (without_xattrs_.contains(stamp_of(child.status)) || lacks_xattrs(child.shown))
      child.metadata = read_metadata(-1, child.status, {});
    else if (const Fd file = open())
      child.metadata = read_metadata(file.get(), child.status, child.shown);
    else
      child.fail("open", errno);
  }

  Status add(int folder, Child& child) {
    const std::string& path = child.path;
    if (child.is_unselected) {
      if (child.usable)
        add_entry({Entry::Kind::kSymlink, path, 0, "."}, {}, {ACCESSPERMS, geteuid(), getegid()});
      return {};
    }

    const mode_t mode = child.status.st_mode;
    if (const auto kind = left_out_kind(name_part(child.name), mode)) {
      report_.note(*kind,
                   *kind == WalkReport::kUnfinished ? PartialFolder::target_name_of(path) : path);
      return {};
    }

    if (!child.usable || S_ISREG(mode)) return add_file(child);
    if (S_ISDIR(mode)) return add_folder(folder, child.name, path, child.status, child.shown);
    return add_symlink(folder, child.name, path, child.status, child.shown);
  }

  Status add_children(int folder, std::span<const Listed> names, const std::string& path,
                      const fs::path& shown) {
    const std::string prefix = path.empty() ? path : path + "/", shown_prefix = shown / "";
    std::vector<Child> children;
    children.reserve(names.size());
    for (const Listed& each : names) {
      std::string below = prefix + each.name;
      if (has_temporary_name(each.name)) temporary_.push_back(below);
      if (is_skipped(folder, each, below)) continue;
      const bool is_unselected = !selection_.selects(below, false) && !is_folder(folder, each);
      children.push_back({.name = each.name,
                          .path = std::move(below),
                          .shown = shown_prefix + each.name,
                          .was_folder = each.type == DT_DIR,
                          .is_unselected = is_unselected});
    }

    P2P_TRY(in_batches(children.size(), [&](std::size_t first, std::size_t end) {
      for (std::size_t i = first; i < end; ++i) examine(folder, children[i]);
      return Status();
    }));

    for (Child& child : children) P2P_TRY(add(folder, child));
    if (found() > kMaxEntries) return too_many_entries(shown);
    return check_manifest_memory(found(), 0, own_resources().memory_bytes);
  }

  void add_entry(Entry entry, const struct stat& status, Metadata metadata) {
    if (options_.tree.archive) {
      metadata_.push_back(std::move(metadata));
      if (S_ISREG(status.st_mode) && status.st_nlink > 1) linked_[entry.path] = id_of(status);
    }
    entries_.push_back(std::move(entry));
    stamps_.push_back(stamp_of(status));
  }

  // They are in order already, but for names such as "a/b" and "a.txt".
  void sort_entries() {
    if (std::ranges::is_sorted(entries_, {}, &Entry::path)) return;
    std::vector<std::uint32_t> order(entries_.size());
    std::iota(order.begin(), order.end(), 0);
    std::ranges::stable_sort(order, [&](std::uint32_t a, std::uint32_t b) {
      return entries_[a].path < entries_[b].path;
    });
    reorder(entries_, order);
    reorder(stamps_, order);
    reorder(metadata_, order);
  }

  bool is_deleted(int folder, const std::string& name, const std::string& path) const {
    if (!is_placeholder(folder, name)) return is_trash_name(name);
    return options_.expected == nullptr ||
           !std::ranges::binary_search(options_.expected->entries, path, {}, &Entry::path);
  }

  // Avoids stat(2) where it can: an excluded name may be a mount point that hangs.
  bool is_folder(int folder, const Listed& listed) const {
    const bool follows = options_.tree.dereference;
    if (listed.type != DT_UNKNOWN && !(follows && listed.type == DT_LNK))
      return listed.type == DT_DIR;
    struct stat status {};
    return fstatat(folder, listed.name.c_str(), &status, follows ? 0 : AT_SYMLINK_NOFOLLOW) == 0 &&
           S_ISDIR(status.st_mode);
  }

  Fd open_in(int folder, const std::string& name, int flags) const {
    if (!options_.tree.dereference) flags |= O_NOFOLLOW;
    return Fd(openat(folder, name.c_str(), flags | O_RDONLY | O_CLOEXEC));
  }

  // By descriptors: paths may be longer than one call takes, and a folder that is swapped for a
  // symlink meanwhile leads nowhere. check_path bounds the depth.
  Status add_folder(int parent, const std::string& name, const std::string& path,
                    const struct stat& status, const fs::path& shown) {
    if (options_.tree.dereference && std::ranges::count(ancestors_, id_of(status)) > 0)
      return refuse(io_error("cannot seed ", shown.string(),
                             ": a symlink loop leads back to a parent folder"),
                    path);
    const Fd folder = open_in(parent, name, O_DIRECTORY);
    if (!folder) {
      const int why = errno;
      if (why == EACCES && name == kLostAndFound) {
        report_.note(WalkReport::kUnreadableLostAndFound, path);
        return {};
      }
      if (path.empty()) return system_error("list the folder", shown, why);
      if (why == EACCES && !may_select_below(options_.part, path)) {
        P2P_ASSIGN(Metadata metadata, read_metadata(-1, status, shown));
        add_entry({Entry::Kind::kEmptyFolder, path, 0, ""}, status, std::move(metadata));
        return {};
      }
      return unless_vanished("list the folder", shown, why, why == ENOENT ? path + "/" : path);
    }
    const auto names = list_folder(folder, shown, kMaxEntries);
    if (!names) return refuse(names.error(), path);
    if (names->size() > kMaxEntries) return too_many_entries(shown);
    const bool is_of_volume = name == kLostAndFound && names->empty();
    if (!is_of_volume) note_mode(path, status, shown);
    const Audience mark = is_of_volume ? Audience::kEverybody : mark_for(status);
    P2P_ASSIGN(Metadata metadata,
               read_metadata(options_.tree.archive ? folder.get() : -1, status, shown));
    const std::size_t found_before = found();
    ancestors_.push_back(id_of(status));
    for (std::span<const Listed> rest = *names; !rest.empty();) {
      const std::size_t count = std::min(rest.size(), kExaminedAtOnce);
      P2P_TRY(add_children(folder.get(), rest.first(count), path, shown));
      rest = rest.subspan(count);
    }
    ancestors_.pop_back();

    if (found() == found_before && !path.empty())
      add_entry({Entry::Kind::kEmptyFolder, path, 0, "", mark}, status, std::move(metadata));
    else if (options_.tree.archive)
      folders_[path] = std::move(metadata);
    else if (mark != Audience::kEverybody)
      private_folders_.emplace(path, mark);
    return {};
  }

  Status add_file(Child& file) {
    if (file.has_vanished) {
      vanished_.push_back(file.was_folder ? file.path + "/" : file.path);
      return {};
    }
    if (!file.usable) return refuse(file.usable.error(), file.path);
    P2P_ASSIGN(Metadata metadata, std::move(file.metadata));

    const struct stat& status = file.status;
    note_mode(file.path, status, file.shown);
    devices_.add(status, file.shown);
    add_entry(
        {(status.st_mode & S_IXUSR) ? Entry::Kind::kExecutable : Entry::Kind::kFile,
         std::move(file.path), static_cast<std::uint64_t>(status.st_size), "", mark_for(status)},
        status, std::move(metadata));
    return {};
  }

  Status add_symlink(int folder, const std::string& name, const std::string& path,
                     const struct stat& status, const fs::path& shown) {
    std::array<char, kMaxSymlinkBytes + 1> target;
    const ssize_t bytes = readlinkat(folder, name.c_str(), target.data(), target.size());
    if (bytes < 0) return unless_vanished("read the symlink", shown, errno, path);
    Entry link{Entry::Kind::kSymlink, path, 0, {target.data(), static_cast<std::size_t>(bytes)}};
    if (Status sound = check_text(check_symlink_target, link.target); !sound)
      return refuse(bad_name(shown, sound.error()), path);
    if (leaves_content(link))
      report_.note(WalkReport::kOutsideLink, absl::StrCat(path, " -> ", link.target));
    P2P_ASSIGN(Metadata metadata, read_metadata(-1, status, shown));
    add_entry(std::move(link), status, std::move(metadata));
    return {};
  }

  static Audience audience_at_source(const struct stat& status) {
    return audience_with(S_ISDIR(status.st_mode) ? S_IROTH | S_IXOTH : S_IROTH, status.st_mode);
  }

  Audience mark_for(const struct stat& status) const {
    const TreeOptions& tree = options_.tree;
    const bool is_open =
        tree.private_entries.value_or(PrivateEntries::kOpen) == PrivateEntries::kOpen;
    return is_open || tree.archive ? Audience::kEverybody : audience_at_source(status);
  }

  void mark_private_folders(Manifest& manifest) const {
    if (private_folders_.empty()) return;
    const std::vector<std::string_view> folders = parent_folders(manifest, true);
    for (std::uint32_t i = 0; i < folders.size(); ++i)
      if (const auto mark = private_folders_.find(folders[i]); mark != private_folders_.end())
        manifest.private_folders.emplace(i, mark->second);
  }

  void note_mode(const std::string& path, const struct stat& status, const std::string& shown) {
    if (options_.tree.archive) return;
    const auto note = [&](WalkReport::Topic topic) {
      report_.note(topic, path.empty() ? shown : path);
    };
    if (audience_at_source(status) != Audience::kEverybody) {
      if (options_.tree.private_entries == PrivateEntries::kKeep) note(WalkReport::kPrivate);
      if (!options_.tree.private_entries) note(WalkReport::kUnmarked);
    }
    if (S_ISREG(status.st_mode) && (status.st_mode & (S_ISUID | S_ISGID)) != 0)
      note(WalkReport::kSetuid);
  }

  Archive archive_of(const Manifest& manifest) {
    Archive archive{std::move(metadata_)};
    // The folder that stands for several paths exists nowhere.
    folders_.try_emplace("", Metadata{0755});
    for (const std::string_view folder : parent_folders(manifest, true))
      archive.folders.push_back(std::move(folders_.at(std::string(folder))));
    std::map<FileId, std::uint32_t> first_names;
    for (std::uint32_t i = 0; i < manifest.entries.size(); ++i) {
      const auto linked = linked_.find(manifest.entries[i].path);
      std::uint32_t first =
          linked == linked_.end() ? i : first_names.emplace(linked->second, i).first->second;
      // The file has changed between its two names. A scan notices that by its second walk.
      if (first != i && (archive.entries[first] != archive.entries[i] ||
                         manifest.entries[first].size_bytes != manifest.entries[i].size_bytes))
        first = i;
      archive.first_names.push_back(first);
    }
    return archive;
  }

  Status refuse(const Error& why, const std::string& path) {
    if (!path.empty() && !selection_.selects(path, false) && !may_select_below(options_.part, path))
      return {};
    if (options_.skips_refused && !path.empty())
      skipped_.push_back(why.message);
    else if (options_.refuses)
      report_.refuse(why, path);
    return {};
  }

  Status unless_vanished(const char* action, const fs::path& shown, int error_number,
                         const std::string& path) {
    if (error_number != ENOENT || path.empty())
      return refuse(system_error(action, shown, error_number), path);
    vanished_.push_back(path);
    return {};
  }

  std::size_t found() const { return entries_.size() + report_.refused(); }

  const WalkOptions& options_;
  const FilesWithoutXattrs without_xattrs_{options_.known};
  NamePatterns excludes_;
  UnmatchedPatterns unused_excludes_{{{}, last_excludes(options_.tree.excludes)}};
  PartFilter selection_;
  WalkReport report_;
  std::vector<Entry> entries_;
  std::vector<std::string> vanished_, skipped_, temporary_;
  std::vector<FileId> ancestors_;
  ChangeTimes devices_;
  std::vector<FileStamp> stamps_;                                 // by entry
  std::map<std::string, Audience, std::less<>> private_folders_;  // that are no entries
  // These are only for an archive.
  std::vector<Metadata> metadata_;  // by entry
  std::unordered_map<std::string, Metadata> folders_;
  std::unordered_map<std::string, FileId> linked_;  // the files with several names
};

Status set_name(Manifest& manifest, const fs::path& path, const WalkOptions& options) {
  manifest.name = options.name.empty() ? path.filename().string() : options.name;
  const Status sound = check_name(manifest.name);
  if (sound) return {};
  if (!options.name.empty()) return usage_error("--name: " + sound.error().message);
  const Error why = bad_name(path, sound.error());
  return Error{why.code, why.message + "; pass another name with --name"};
}

// The folder that all of them lie in, however deep.
fs::path common_folder(const std::vector<fs::path>& paths) {
  fs::path common = paths.front().parent_path();
  for (const fs::path& path : paths) {
    const fs::path folder = path.parent_path();
    while (std::ranges::mismatch(common, folder).in1 != common.end()) common = common.parent_path();
  }
  return common;
}

Status walk_several(const std::vector<fs::path>& given, const std::vector<fs::path>& real,
                    Walk& walk, Walked& walked) {
  walked.manifest.root = Manifest::Root::kFolder;
  std::map<std::string, fs::path> named;
  for (std::size_t i = 0; i < given.size(); ++i) {
    const std::string name = given_name(given[i], real[i]);
    const auto [other, is_new] = named.emplace(name, given[i]);
    if (!is_new)
      return usage_error("both ", other->second.string(), " and ", given[i].string(), " would be '",
                         name, "' in the content; rename one of them, or seed their parent folder");
    walked.parts.emplace(name, real[i].lexically_relative(walked.root).string());
    P2P_TRY(walk.add_part(real[i], name, given[i]));
  }
  return {};
}

}  // namespace

std::string given_name(const fs::path& given, const fs::path& real) {
  const fs::path last = given.has_filename() ? given.filename() : given.parent_path().filename();
  return last.empty() || last == "." || last == ".." ? real.filename().string() : last.string();
}

Status refuse_private_entries(const Manifest& manifest, const std::string& shown) {
  std::vector<std::string_view> paths;
  for (const auto& [path, mark] : marks_below_top(manifest)) paths.push_back(path);
  if (paths.empty()) return {};

  std::string found = " is private";
  if (manifest.root == Manifest::Root::kFolder) {
    found = absl::StrCat(
        " has ", counted(paths.size(), "private file or folder", "private files or folders"), " (");
    for (std::size_t i = 0; i < std::min(paths.size(), kMaxNoteExamples); ++i)
      absl::StrAppend(&found, i == 0 ? "" : ", ", std::string(paths[i]));
    found += paths.size() > kMaxNoteExamples ? ", ...)" : ")";
  }
  return usage_error(shown, found,
                     ", which could lock a service out of its release; nothing was changed. Pass "
                     "--private keep if only the owner of the deployment's folder may read such "
                     "files, or seed or publish the path with --private open if all users may");
}

Result<Walked> walk_paths(const std::vector<fs::path>& paths, const WalkOptions& options) {
  std::vector<fs::path> real;
  for (const fs::path& path : paths) P2P_SET(real.emplace_back(), real_path(path));
  Walked walked{.began_ns = file_clock_ns()};
  const bool single = paths.size() == 1;
  walked.root = single ? real.front() : common_folder(real);
  if (!single && options.name.empty() && !walked.root.has_filename())
    return usage_error(
        "these paths have no common parent folder to name the content after; pass --name");
  // A link to a folder, such as `current`, stands for the folder's own name.
  std::error_code ignored;
  const bool is_file = single && !fs::is_directory(walked.root, ignored);
  P2P_TRY(set_name(walked.manifest, is_file ? paths.front() : walked.root, options));
  P2P_ASSIGN(NamePatterns excludes, parse_excludes(options.tree.excludes));
  P2P_ASSIGN(PartFilter selection, PartFilter::parse(options.part));
  Walk walk(options, std::move(excludes), std::move(selection));
  P2P_TRY(single ? walk.add_root(real.front(), walked.manifest)
                 : walk_several(paths, real, walk, walked));
  P2P_TRY(walk.finish(walked));
  return walked;
}

}  // namespace p2p
