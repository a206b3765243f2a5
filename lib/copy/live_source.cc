#include "copy/live_source.h"

#include <algorithm>
#include <ctime>
#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "content/path_rules.h"
#include "copy/location.h"
#include "copy/round_tracker.h"
#include "crypto/digest.h"
#include "engine/seed/kept_hashes.h"
#include "net/log.h"
#include "os/state_file.h"
#include "os/temp_folder.h"
#include "storage/files/folders.h"
#include "storage/scan/changing_file.h"
#include "storage/scan/source_excludes.h"

namespace p2p::copy {
namespace {

bool stops_deletions(const VersionTrust& trust) {
  return trust.spares == VersionTrust::Spares::kAll;
}

bool is_binary(const VersionTrust& trust) {
  return trust.writing == VersionTrust::Writing::kBinary;
}

// A manifest's own name reaches trackers and lists, so its rules stay strict.
std::string portable_name(std::string name) {
  if (!check_name(name))
    std::ranges::replace_if(
        name, [](char c) { return c < ' ' || c > '~' || c == ':'; }, '_');
  return name;
}

bool has_changed_folder(const Walked& walked) {
  const Manifest& manifest = walked.manifest;
  const auto has_changed = [&](std::string_view path, const Metadata& then) {
    struct stat now {};
    return stat((walked.root / path).c_str(), &now) != 0 ||
           now.st_mtim.tv_sec != then.mtime_seconds ||
           now.st_mtim.tv_nsec != then.mtime_nanoseconds;
  };

  const std::vector<std::string_view> folders = parent_folders(manifest, true);
  for (std::size_t i = 0; i < folders.size(); ++i)
    if (has_changed(folders[i], manifest.archive->folders[i])) return true;
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (const Entry& entry = manifest.entries[i];
        entry.kind == Entry::Kind::kEmptyFolder &&
        has_changed(entry.path, manifest.archive->entries[i]))
      return true;
  return false;
}

// One walk misses a file that moves into a folder which it has already listed. A second walk finds
// the file, or shows that it has vanished.
Result<Walked> walk_live(const std::filesystem::path& path, const WalkOptions& options) {
  P2P_ASSIGN(Walked first, walk_paths({path}, options));
  if (!has_changed_folder(first)) return first;

  P2P_ASSIGN(Walked second, walk_paths({path}, options));
  for (const Entry& entry : first.manifest.entries)
    if (entry.kind != Entry::Kind::kEmptyFolder &&
        !std::ranges::binary_search(second.manifest.entries, entry.path, {}, &Entry::path))
      second.vanished.push_back(entry.path);
  return second;
}

// The extensions of files that are being saved under a temporary name, where the content has no
// file of that kind. If patterns leave such a file out, the hosts hold its only whole predecessor.
std::set<std::string> extensions_being_saved(const Walked& walked) {
  const std::time_t idle_before =
      std::time(nullptr) - std::chrono::seconds(kIdleWriterTime).count();
  std::set<std::string> saved;
  for (const std::string& path : walked.temporary) {
    // A file that has just got its final name is not in the content either.
    struct stat status {};
    if (lstat((walked.root / path).c_str(), &status) != 0 || status.st_mtime > idle_before)
      saved.insert(saved_extension(path));
  }

  saved.erase("");
  for (const Entry& entry : walked.manifest.entries)
    if (!saved.empty() && entry.is_file()) saved.erase(saved_extension(entry.path));
  return saved;
}

EntryRanges dropped_entries(const LiveScan& scan) {
  EntryRanges ranges;
  for (const LiveScan::File& file : scan.files()) {
    if (!file.is_dropped()) continue;
    if (ranges.empty() || ranges.back().second != file.entry)
      ranges.emplace_back(file.entry, file.entry);
    ++ranges.back().second;
  }
  return ranges;
}

}  // namespace

std::string LiveSource::shown(const std::string& path) const {
  return path.empty() ? job_.path : (std::filesystem::path(job_.path) / path).string();
}

Result<LiveSource::Offer> LiveSource::first() {
  const std::filesystem::path path = expand_home(job_.path);
  name_ = job_.name.empty() ? typed_name(path) : job_.name;
  if (name_.empty()) name_ = real_path(path).value_or("").filename();
  const std::string rsync_name = job_.has_slash || job_.is_one_of_several ? "" : name_;
  P2P_ASSIGN(const SourceExcludes excludes,
             source_excludes({path}, {job_.tree.excludes, job_.gitignore, job_.tree.dereference,
                                      rsync_name, job_.doubts}));
  for (const std::string& warning : excludes.warnings) net::log_warn(warning);
  const auto record_excludes = [&](Manifest& manifest) {
    if (manifest.root == Manifest::Root::kFile) return;
    manifest.excludes = job_.link_excludes;
    std::ranges::copy(excludes.patterns, std::back_inserter(manifest.excludes));
  };

  ScanOptions how{.job = hashing_,
                  .name = portable_name(name_),
                  .tree = job_.tree,
                  .on_refused = net::log_warn<std::string>};
  how.tree.excludes = excludes.patterns;
  const auto use = job_.rehash ? engine::KeptHashes::kReplace : engine::KeptHashes::kUse;
  // Only the download of a link or URL can lack an archive, and no other program writes to that.
  if (!job_.tree.archive) {
    P2P_ASSIGN(Scan scan, engine::scan_with_kept_hashes({path}, how, use));
    auto manifest = std::make_shared<Manifest>(*scan.manifest);
    record_excludes(*manifest);
    scan.manifest = std::move(manifest);
    return Offer{std::move(scan)};
  }

  P2P_SET(selection_, PartFilter::parse(job_.part));
  const auto scan_live = [&](const auto&, const ScanOptions& options) -> Result<Scan> {
    WalkOptions walk = options.walk();
    walk.part = job_.part;
    walk.skips_refused = job_.skips_unreadable;
    P2P_ASSIGN(Walked walked, walk_live(path, walk));
    record_excludes(walked.manifest);
    for (const std::string& why : walked.skipped) net::log_warn("skipped: ", why);
    unreadable_ = walked.skipped.size();
    for (const std::string& pattern : job_.tree.excludes)
      if (std::ranges::count(walked.unused_excludes, pattern) == 0 || !excludes.warnings.empty())
        matched_excludes_.push_back(pattern);
    P2P_TRY(add_vanished(walked.vanished));
    const bool has_patterns = !excludes.patterns.empty() || !job_.part.empty();
    if (has_patterns && protects_from_deletion(walked.manifest))
      spared_extensions_ = extensions_being_saved(walked);
    std::vector<std::string> notes = std::move(walked.notes);

    latest_ = whole_ = std::make_shared<LiveScan>(std::move(walked), read_mode(job_.tree));
    P2P_ASSIGN(Scan scan, whole_->hash(options, space_));
    scan.notes = std::move(notes);
    return scan;
  };
  P2P_ASSIGN(Scan scan, engine::scan_with_kept_hashes({path}, how, use, scan_live, job_.part));
  return offer(std::move(scan));
}

Result<LiveSource::Offer> LiveSource::revise(const FileSizes& earlier_sizes) {
  P2P_ASSIGN(Scan scan, latest_->revise(hashing_, earlier_sizes));
  return offer(std::move(scan));
}

Result<Kept> LiveSource::compare(const Copies& copies) {
  Kept kept{copies.id, copies.host};
  for (const OpenFile& copy : copies.files) {
    const std::pair key(copy.entry, copy.bytes);
    if (!copy.hash.empty() && !start_hashes_.contains(key))
      P2P_SET(start_hashes_[key], latest_->hash_start(copy.entry, copy.bytes));
    if (copy.hash.empty() || !start_hashes_[key] || start_hashes_[key]->hex() != copy.hash)
      kept.files.push_back(copy);
  }
  return kept;
}

bool LiveSource::is_selected(const std::string& path) {
  return path.empty() || selection_.selects(path, false);
}

bool LiveSource::protects_from_deletion(const Manifest& manifest) const {
  return job_.deletes && !job_.as_is && manifest.root == Manifest::Root::kFolder;
}

Status LiveSource::add_vanished(const std::vector<std::string>& paths) {
  P2P_ASSIGN(NamePatterns excepted, NamePatterns::parse(job_.part.except));
  for (const std::string& path : paths) {
    // Any folder may have held files that --only selects.
    const bool counts = path.ends_with('/') ? !excepted.match(path.substr(0, path.size() - 1), true)
                                            : is_selected(path);
    if (counts) vanished_.push_back(shown(path));
  }
  return {};
}

// Also warns, since a checkpoint that is being saved cannot be told from a binary log.
void LiveSource::add_open_files(Round& round) {
  using enum VersionTrust::Warning;
  using enum VersionTrust::Spares;
  const bool protects = protects_from_deletion(whole_->manifest());
  std::vector<std::string> names;
  for (const LiveScan::File& file : latest_->files()) {
    const Entry& entry = latest_->manifest().entries[file.entry];
    const VersionTrust& trust = file.trust;
    open_files_.erase(entry.path);
    if (trust == VersionTrust() || file.is_dropped() || !is_selected(entry.path)) continue;

    if (trust.warning == kHalfSaved) names.push_back(shown(entry.path));
    if (protects && trust.spares == kItsExtension)
      spared_extensions_.insert(saved_extension(entry.path));
    const bool only_extends = trust.writing != VersionTrust::Writing::kNone && !job_.as_is;
    if (only_extends) open_files_.emplace(entry.path, trust);

    if (only_extends)
      round.open_files.push_back({entry.path, file.entry, entry.size_bytes});
    else if (trust.max_replaced_bytes && !job_.as_is)
      round.half_saved.emplace(entry.path, *trust.max_replaced_bytes);
    else if (trust.warning == kIfShorter)
      round.open_text.emplace(entry.path, entry.size_bytes);
  }

  if (!names.empty())
    net::log_warn("still being written, and so perhaps incomplete: ", name_files(names));
}

std::string LiveSource::name_open_files(bool (*selects)(const VersionTrust&)) const {
  std::vector<std::string> names;
  for (const auto& [path, trust] : open_files_)
    if (selects(trust)) names.push_back(shown(path));
  return name_files(names);
}

Result<LiveSource::Offer> LiveSource::offer(Scan scan) {
  start_hashes_.clear();
  Round round{.number = round_, .skipped = dropped_entries(*latest_)};
  const bool is_file = scan.manifest->root == Manifest::Root::kFile;
  const bool has_nothing =
      (is_file || round_ > 0) && std::ranges::all_of(latest_->files(), &LiveScan::File::is_dropped);
  if (has_nothing) return next();

  add_open_files(round);
  // --overwrite keeps a copy of an open file only if its deletions have a round of their own.
  const bool defers_deletions = !open_files_.empty() && protects_from_deletion(whole_->manifest());
  const bool may_delete_all = vanished_.empty() && spared_extensions_.empty() && !defers_deletions;
  const bool is_whole = round_ == 0 && round.skipped.empty() && may_delete_all;
  round.kind = is_whole ? Round::Kind::kWhole : Round::Kind::kPartial;
  if (is_whole) round.empty_or_binary = name_open_files(is_binary);
  return Offer{std::move(scan), std::move(round)};
}

Result<LiveSource::Offer> LiveSource::next() {
  std::vector<LiveScan::File> again;
  for (const LiveScan::File& file : latest_->files()) {
    const std::string& path = latest_->manifest().entries[file.entry].path;
    if (!file.is_dropped() || !is_selected(path)) continue;

    // A file that was missing only in the first round has been replaced.
    if (file.state == LiveScan::State::kGone && round_ > 0)
      vanished_.push_back(shown(path));
    else
      again.push_back(file);
  }

  // A file that a job has begun again may then be shorter than before, and still grow.
  if (job_.as_is)
    for (LiveScan::File& file : again) file.accept_any_length();

  if (++round_ == kTriesPerFile || again.empty()) return close(again);
  latest_ = latest_->retry(again);
  P2P_ASSIGN(Scan scan, latest_->hash({.job = hashing_, .tree = job_.tree}, space_));
  return offer(std::move(scan));
}

Result<LiveSource::Offer> LiveSource::close(const std::vector<LiveScan::File>& left) {
  std::vector<std::string> uncaught;
  for (const LiveScan::File& file : left) {
    const std::string path = shown(latest_->manifest().entries[file.entry].path);
    P2P_ASSIGN(const bool exists, path_exists(expand_home(path)));
    (exists ? uncaught : vanished_).push_back(path);
  }

  std::ranges::sort(vanished_);
  vanished_.erase(std::unique(vanished_.begin(), vanished_.end()), vanished_.end());
  const bool is_only_file =
      whole_->manifest().root == Manifest::Root::kFile && !job_.is_one_of_several;
  if (!vanished_.empty()) warn_of_vanished(name_files(vanished_));

  latest_ = whole_;
  P2P_ASSIGN(Scan scan, whole_->content());
  const bool is_complete = vanished_.empty() && uncaught.empty();
  Round round{
      .number = round_,
      .kind = is_complete ? Round::Kind::kDeletions : Round::Kind::kWithheldDeletions,
      .skipped = {{0, scan.manifest->entries.size()}},
  };
  round.empty_or_binary = name_open_files(is_binary);
  if (is_complete && protects_from_deletion(whole_->manifest()))
    round.deletions_stopped_by = name_open_files(stops_deletions);
  if (!round.deletions_stopped_by.empty()) round.kind = Round::Kind::kWithheldDeletions;
  if (round.kind == Round::Kind::kDeletions)
    round.spared_extensions.assign(spared_extensions_.begin(), spared_extensions_.end());
  for (const LiveScan::File& file : whole_->files()) {
    const Entry& entry = whole_->manifest().entries[file.entry];
    if (file.is_dropped() && std::ranges::binary_search(vanished_, shown(entry.path)))
      round.vanished_bytes += entry.size_bytes;
  }
  std::vector<std::string> missing;
  if (!vanished_.empty() && !job_.as_is)
    missing.push_back(name_files(vanished_) + ", which vanished");
  if (!uncaught.empty()) missing.push_back(name_files(uncaught) + ", which kept changing");
  if (!missing.empty())
    round.failure = "all files arrived except " + absl::StrJoin(missing, ", and ");
  if (is_only_file && !is_complete)
    round.failure = job_.path + (uncaught.empty() ? " vanished" : " kept changing");
  if (!uncaught.empty() && std::ranges::any_of(left, &LiveScan::File::lacks_space))
    absl::StrAppend(&round.failure, "; a snapshot did not fit into ",
                    TemporaryFolder::place().string(),
                    ", so set TMPDIR on the source's host to a larger disk");

  return Offer{std::move(scan), std::move(round)};
}

// A host that was done before a file vanished keeps that file.
void warn_of_vanished(const std::string& paths) {
  net::log_warn(
      "leaving out ", paths,
      ", which vanished during the copy; a run with --update brings files that are new since");
}

}  // namespace p2p::copy
