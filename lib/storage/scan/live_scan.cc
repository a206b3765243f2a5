#include "storage/scan/live_scan.h"

#include <algorithm>

#include "base/transformed.h"
#include "content/hash_chunks.h"
#include "content/part.h"
#include "content/repeats.h"
#include "crypto/digest.h"
#include "storage/files/folders.h"
#include "storage/scan/scan_steps.h"

namespace p2p {
namespace {

// A file that has grown, or has a new mode or name, may still begin with the same bytes.
bool may_have_same_start(const FileStamp& now, const FileStamp& then) {
  return now.is_same_version(then) || (now.inode == then.inode && now.size_bytes > then.size_bytes);
}

// The manifest of these files and the folders above them, without hashes.
Manifest manifest_of_some(const Manifest& all, const std::vector<LiveScan::File>& files) {
  Manifest some{.root = all.root, .name = all.name, .archive = Archive()};
  for (const LiveScan::File& file : files) {
    some.archive->first_names.push_back(static_cast<std::uint32_t>(some.entries.size()));
    some.archive->entries.push_back(all.archive->entries[file.entry]);
    some.entries.push_back(all.entries[file.entry]);
  }

  const std::vector<std::string_view> folders = parent_folders(all);
  std::size_t at = 0;
  for (const std::string_view folder : parent_folders(some)) {
    while (folders[at] != folder) ++at;
    some.archive->folders.push_back(all.archive->folders[at]);
  }
  return some;
}

}  // namespace

void LiveScan::Failures::add(ChunkIndex chunk, const Error& why) {
  const std::lock_guard lock(mutex_);
  errors_.try_emplace(chunk, why);
}

LiveScan::ReadErrors LiveScan::Failures::get() const {
  const std::lock_guard lock(mutex_);
  return errors_;
}

LiveScan::LiveScan(Walked walked, FileSet::Mode mode)
    : manifest_(std::make_shared<Manifest>(std::move(walked.manifest))),
      root_(std::move(walked.root)),
      devices_(std::move(walked.devices)),
      mode_(mode),
      walked_ns_(walked.began_ns) {
  files_.reserve(manifest_->entries.size());
  for (std::uint32_t i = 0; i < manifest_->entries.size(); ++i)
    if (manifest_->entries[i].is_file()) files_.push_back({i, manifest_->archive->first_names[i]});
  for (std::size_t i = 0; i < walked.stamps.size(); ++i) files_[i].stamp = walked.stamps[i];
}

std::unique_ptr<LiveScan> LiveScan::retry(const std::vector<File>& dropped) const {
  auto scan = std::make_unique<LiveScan>(
      Walked{.manifest = manifest_of_some(*manifest_, dropped), .root = root_, .devices = devices_},
      mode_);
  scan->is_retry_ = true;
  for (std::size_t i = 0; i < dropped.size(); ++i) {
    scan->files_[i].link_group = dropped[i].link_group;
    scan->files_[i].is_log = dropped[i].is_log;
    scan->files_[i].lacks_space = dropped[i].lacks_space;
    scan->files_[i].earlier_inode = dropped[i].earlier_inode;
    scan->files_[i].earlier_bytes = std::max(dropped[i].earlier_bytes, dropped[i].stamp.size_bytes);
  }
  return scan;
}

Result<std::unique_ptr<FileSet>> LiveScan::open_files() const {
  // A single file may be gone.
  const auto path = manifest_->root == Manifest::Root::kFile ? root_.parent_path() : root_;
  Fd folder = open_folder(path);
  if (!folder) return system_error("open the folder", path, errno);

  auto reader = FileSet::open_at(manifest_, std::move(folder), root_.filename(), root_, mode_);
  reader->release_folder();
  reader->substitute(substitutes_);
  reader->hold(held_);
  return reader;
}

std::vector<FileEvidence> LiveScan::looks() const {
  return transformed(files_, [](const File& file) {
    return file.hides_changes || file.is_dropped() ? FileEvidence::none(file.stamp.size_bytes)
                                                   : FileEvidence::of_look(file.stamp);
  });
}

// Returns the files that may be in the middle of a change.
std::vector<WantedFile> LiveScan::choose_watched() const {
  using Medium = SnapshotSpace::Medium;
  std::vector<WantedFile> wanted;
  if (is_retry_) {
    for (std::size_t i = 0; i < files_.size(); ++i)
      wanted.push_back({i, files_[i].is_log, Medium::kMemoryOrDisk, files_[i].earlier_bytes,
                        files_[i].earlier_inode});
    return wanted;
  }

  const auto age_of = [&](std::size_t i) {
    return std::chrono::nanoseconds(walked_ns_ - files_[i].stamp.ctime_ns);
  };
  std::vector<std::pair<std::chrono::nanoseconds, std::size_t>> recent;
  for (std::size_t i = 0; i < files_.size(); ++i)
    if (age_of(i) < kRecentChange) recent.emplace_back(age_of(i), i);
  std::ranges::sort(recent);

  std::optional<FileWriters> writers;
  const auto may_be_open = [&](std::size_t i) {
    if (!writers) writers.emplace();
    return writers->has_inode(files_[i].stamp.inode);
  };
  for (std::size_t snapshots = 0; const auto& [age, i] : recent) {
    const bool is_small = files_[i].stamp.size_bytes <= kMaxEarlySnapshotBytes;
    if (is_small && ++snapshots <= kMaxEarlySnapshots)
      wanted.push_back({i, true, Medium::kMemory});
    else if (!is_small || age < kQuietTime + files_[i].stamp.clock_step() || may_be_open(i))
      wanted.push_back({i, true});
  }
  return wanted;
}

// Fixes the size and the metadata of each file, and so the layout.
Status LiveScan::catch_versions(SnapshotSpace& space) {
  using enum CaughtFile::Outcome;
  P2P_ASSIGN(const auto reader, open_files());
  const std::vector<WantedFile> wanted = choose_watched();
  P2P_ASSIGN(std::vector<CaughtFile> all, catch_files(*reader, wanted, space));

  for (std::size_t i = 0; i < wanted.size(); ++i) {
    CaughtFile& caught = all[i];
    File& file = files_[wanted[i].file];
    Entry& entry = manifest_->entries[file.entry];
    file.stamp = caught.stamp;
    entry.size_bytes = caught.stamp.size_bytes;
    if (caught.outcome == kChanging || caught.outcome == kGone) {
      file.state = caught.outcome == kGone ? State::kGone : State::kDropped;
      continue;
    }

    entry.kind =
        (caught.metadata.mode & S_IXUSR) != 0 ? Entry::Kind::kExecutable : Entry::Kind::kFile;
    manifest_->archive->entries[file.entry] = std::move(caught.metadata);
    file.trust = caught.trust;
    file.is_log |= caught.outcome == kGrowing && caught.is_text;
    file.hides_changes = caught.hides_changes;
    file.lacks_space = caught.lacks_space;
    if (caught.held) held_[wanted[i].file] = caught.held;
    if (caught.snapshot) {
      file.state = State::kSnapshot;
      substitutes_[wanted[i].file] = *caught.snapshot;
    } else {
      ends_[wanted[i].file] = caught.ends;
      const bool looks_finished = caught.outcome == kWhole && caught.trust == VersionTrust();
      if (looks_finished && !is_retry_) unproven_.insert(wanted[i].file);
    }
  }
  update_links();
  return {};
}

// The names of one file stay linked if they were caught at the same version.
void LiveScan::update_links() {
  Archive& archive = *manifest_->archive;
  std::vector<const File*> firsts;  // by link group
  for (const File& file : files_) {
    archive.first_names[file.entry] = file.entry;
    if (file.is_dropped()) continue;

    firsts.resize(std::max<std::size_t>(firsts.size(), file.link_group + 1));
    const File*& first = firsts[file.link_group];
    if (first == nullptr)
      first = &file;
    else if (first->stamp.is_same_version(file.stamp) &&
             archive.entries[first->entry] == archive.entries[file.entry])
      archive.first_names[file.entry] = first->entry;
  }
}

// Those of files that show no sign of a writer, so that each name has the same bytes.
HardLinks LiveScan::quiet_links() const {
  HardLinks links = hard_links_of(*manifest_);
  const auto is_quiet = [&](std::size_t entry) {
    const File& file = *std::ranges::lower_bound(files_, entry, {}, &File::entry);
    return file.state == State::kInPlace && !file.hides_changes && !file.was_touched;
  };
  std::erase_if(links,
                [&](const auto& each) { return !is_quiet(each.first) || !is_quiet(each.second); });
  return links;
}

Bitfield LiveScan::chunks_of(const std::vector<std::size_t>& files) const {
  Part part = empty_part(*manifest_);
  for (const std::size_t i : files) part.choose(*manifest_, files_[i].entry);
  return part.chunks(*manifest_);
}

std::vector<std::size_t> LiveScan::in_place_within(const Bitfield& chunks) const {
  const std::vector<bool> entries = entries_in(*manifest_, chunks);
  std::vector<std::size_t> found;
  for (std::size_t i = 0; i < files_.size(); ++i)
    if (entries[files_[i].entry] && files_[i].state == State::kInPlace) found.push_back(i);
  return found;
}

// Returns the chunks whose bytes have changed by that.
Bitfield LiveScan::drop(const std::vector<std::size_t>& files) {
  for (const std::size_t i : files) {
    File& file = files_[i];
    if (std::exchange(file.state, State::kDropped) == State::kDropped) continue;
    file.earlier_inode = file.stamp.inode;
    substitutes_[i] = {};
    // The content needs a new id even if the file held only zeros.
    manifest_->archive->entries[file.entry].mtime_seconds ^= 1;
  }
  if (!files.empty()) update_links();
  return chunks_of(files);
}

// False if that cannot be told.
Result<bool> LiveScan::was_appended(const FileSet& reader, std::size_t file) const {
  const auto ends = ends_.find(file);
  if (ends == ends_.end()) return false;
  P2P_ASSIGN(const Opened opened, reader.open_file(file));
  return opened.fd && digest_of_ends(opened.fd, files_[file].stamp.size_bytes) == ends->second;
}

// Returns the files within `chunks` whose hashes may not be those of one whole version.
Result<std::vector<std::size_t>> LiveScan::find_changed(const Bitfield& chunks,
                                                        const HashJob& job) {
  P2P_ASSIGN(const auto reader, open_files());
  const std::vector<std::size_t> examined = in_place_within(chunks);
  std::vector<bool> entries(manifest_->entries.size());
  for (const std::size_t i : examined) entries[files_[i].entry] = true;
  P2P_ASSIGN(const std::vector<FileStamp> now, reader->present_stamps(&entries));

  std::vector<std::size_t> changed, doubtful;
  for (const std::size_t i : examined) {
    const FileStamp& then = files_[i].stamp;
    if (!may_have_same_start(now[i], then))
      changed.push_back(i);
    else if (!now[i].is_untouched_since(then) || files_[i].was_touched || files_[i].hides_changes)
      doubtful.push_back(i);
  }
  if (doubtful.empty()) return changed;
  for (const std::size_t i : doubtful) files_[i].was_touched = true;

  // The chunks of the changed files are about to be hashed again, which leads back here.
  Bitfield differing = chunks_of(doubtful) -= chunks_of(changed);
  P2P_ASSIGN(const Bitfield same, check_chunks(*manifest_, *reader, differing, job));
  const std::vector<std::size_t> mismatched = in_place_within(differing -= same);

  for (const std::size_t i : doubtful) {
    if (std::ranges::binary_search(mismatched, i)) {
      changed.push_back(i);
    } else if (now[i].size_bytes > files_[i].stamp.size_bytes) {
      // If it was rewritten before it was hashed, the hashes match the start of the new version.
      // That may even have the same ends, so a file that would arrive as finished is tried again.
      P2P_ASSIGN(const bool is_appended, was_appended(*reader, i));
      if (!is_appended || unproven_.contains(i)) changed.push_back(i);
      files_[i].is_log |= !ends_.contains(i) || (is_appended && unproven_.contains(i));
    }
  }
  return changed;
}

// Ends, since each repetition has dropped a file.
Status LiveScan::hash_until_consistent(Bitfield chunks, const HashJob& job) {
  while (!chunks.none()) {
    P2P_ASSIGN(const auto reader, open_files());
    ReadErrors errors;
    Bitfield read = chunks;
    const TwinChunks twins = take_twins(read, twin_chunks(*manifest_, quiet_links()));
    P2P_TRY(hash_chunks(manifest_->layout(), *reader, read, job,
                        [&](ChunkIndex chunk, const Result<Digest>& hash) {
                          if (hash)
                            manifest_->chunk_hashes[chunk] = *hash;
                          else
                            errors.emplace(chunk, hash.error());
                          return true;
                        }));
    for (const auto& [twin, original] : twins) {
      manifest_->chunk_hashes[twin] = manifest_->chunk_hashes[original];
      if (errors.contains(original)) errors.emplace(twin, errors.at(original));
    }

    P2P_ASSIGN(const std::vector<std::size_t> changed, find_changed(chunks, job));
    chunks = drop(changed);
    for (const auto& [chunk, why] : errors)
      if (!chunks.test(chunk)) return why;
  }
  return {};
}

Result<Scan> LiveScan::hash(const ScanOptions& options, SnapshotSpace& space) {
  P2P_TRY(catch_versions(space));
  P2P_TRY(prepare_for_hashing(*manifest_, root_, options));

  const Bitfield unknown = take_known(*manifest_, options, looks_on(devices_, looks()));
  P2P_TRY(hash_until_consistent(unknown, options.job));
  unproven_.clear();

  P2P_ASSIGN(Scan scan, content());
  Looks hashed = looks_on(devices_, looks());
  for (std::size_t i = 0; i < files_.size(); ++i)
    if (files_[i].was_touched) hashed.files[i].withdraw();
  if (options.known && options.rehashes)
    scan.suspects =
        scan.files->suspects_in(contradicted_chunks(*options.known, *manifest_, hashed.files));
  scan.record = record_of(*manifest_, std::move(hashed), walked_ns_);
  scan.hashed_bytes = bytes_of_chunks(manifest_->layout(), unknown);
  return scan;
}

Result<Scan> LiveScan::revise(const HashJob& job,
                              const std::map<std::string, std::uint64_t>& earlier_sizes) {
  // The earlier content is still being served.
  manifest_ = std::make_shared<Manifest>(*manifest_);
  const ChunkIndex count = manifest_->layout().chunk_count();
  P2P_ASSIGN(std::vector<std::size_t> changed, find_changed(Bitfield(count, true), job));

  for (std::size_t i = 0; i < files_.size(); ++i)
    if (const auto earlier = earlier_sizes.find(manifest_->entries[files_[i].entry].path);
        earlier != earlier_sizes.end()) {
      files_[i].earlier_bytes = earlier->second;
      files_[i].is_log = false;
      changed.push_back(i);
    }

  // If no change explains the failure, a retry shows whether it lasts.
  if (const ReadErrors errors = failures_->get(); changed.empty() && !errors.empty()) {
    Bitfield failed(count);
    for (const auto& [chunk, why] : errors) failed.set(chunk);
    changed = in_place_within(failed);
    if (changed.empty()) return errors.begin()->second;
  }

  P2P_TRY(hash_until_consistent(drop(changed), job));
  return content();
}

Result<std::optional<Digest>> LiveScan::hash_start(std::size_t entry, std::uint64_t bytes) const {
  const std::optional<Digest> none;
  if (entry >= manifest_->entries.size() || bytes > manifest_->entries[entry].size_bytes)
    return none;
  P2P_ASSIGN(const auto reader, open_files());
  const Layout layout = manifest_->layout();

  Hasher hasher;
  Bytes chunk;
  for (std::uint64_t at = entry_offsets(*manifest_)[entry], end = at + bytes; at < end;) {
    const ChunkIndex i = layout.chunk_at(at);
    chunk.resize(layout.length_of(i));
    if (!reader->read(i, 0, chunk) || chunk_digest(chunk) != manifest_->chunk_hashes[i])
      return none;

    const std::uint64_t length = std::min(end - at, layout.left_in_chunk(at));
    hasher.update(ByteView(chunk).subspan(layout.within_chunk(at), length));
    at += length;
  }
  return std::optional(hasher.finish());
}

Result<Scan> LiveScan::content() {
  P2P_ASSIGN(auto reader, open_files());
  // Each upload from a file with another stamp is hashed, however long that stamp has lasted.
  reader->expect(looks(), FileSet::OnChange::kHash, std::chrono::nanoseconds::max());

  failures_ = std::make_shared<Failures>();
  reader->map_read_errors([failures = failures_](ChunkIndex chunk, const Error& why) {
    failures->add(chunk, why);
    // Peers would give up after kCorrupt, but a revision is coming.
    return io_error(Cause::kSourceChanged, why.message);
  });
  return Scan{.manifest = manifest_, .files = std::move(reader), .root = root_};
}

}  // namespace p2p
