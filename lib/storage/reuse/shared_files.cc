#include "storage/reuse/shared_files.h"

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <set>
#include <unordered_map>

#include "base/transformed.h"
#include "content/hash_chunks.h"
#include "content/private_entries.h"
#include "content/repeats.h"
#include "content/small_reads.h"
#include "content/zeros.h"
#include "crypto/digest.h"
#include "os/on_threads.h"
#include "storage/download/partial_folder.h"
#include "storage/files/folders.h"
#include "storage/files/holes.h"

namespace p2p {
namespace {

// Each try reads up to three chunks. The shards of a model mostly have one size.
constexpr std::size_t kMaxCandidates = 256;
// Each try reads the whole file.
constexpr std::size_t kMaxChecksumTries = 2;
// A thread takes this many chunks in a row, so that it reads each chunk of a source once.
constexpr ChunkIndex kSharedRunChunks = 32;

std::string stored_path(const Entry& entry, const std::string& data) {
  return entry.path.empty() ? data : data + "/" + entry.path;
}

// Empty if they cannot be read.
Bytes bytes_at(const Opened& file, std::uint64_t offset, std::uint64_t count) {
  Bytes bytes(count);
  if (try_read_all(file.fd.get(), bytes.data(), count, static_cast<off_t>(offset)) != 0) return {};
  return bytes;
}

class FileSharer {
 public:
  FileSharer(const SharingJob& job, const std::stop_token& stop) : job_(job), stop_(stop) {}

  Result<SharedFiles> run() {
    match_all();
    if (!has_match()) return SharedFiles();
    SharedFiles shared{.is_exact = job_.ids != nullptr};
    shared.hashes = hash_chunks(take_recorded(shared.verified_at));
    if (stop_.stop_requested() ||
        (!job_.ids &&
         std::ranges::all_of(shared.hashes, [](const Digest& hash) { return hash == Digest(); })))
      return SharedFiles();
    std::vector<FileEvidence> files;
    if (!job_.links) {
      for (std::size_t i = 0; i < entries_.size(); ++i)
        if (entries_[i].is_file())
          files.push_back(matches_[i].is_usable ? FileEvidence::of_own_write(matches_[i].stamp)
                                                : FileEvidence());
      return SharedFiles{index_of_stored(*job_.manifest, files), shared.hashes, true};
    }
    if (job_.prepare) P2P_TRY(job_.prepare(stop_));
    const Fd parent = open_folder(job_.data.parent_path());
    P2P_ASSIGN(PartialFolder partial, PartialFolder::open(parent, job_.data.parent_path(),
                                                          job_.data.filename(), job_.data));
    P2P_TRY(partial.claim(job_.content, true));
    if (partial.may_be_unsynced()) return SharedFiles();

    const std::vector<std::optional<FileStamp>> linked = link_all(partial);
    for (std::size_t i = 0; i < entries_.size(); ++i) {
      if (!entries_[i].is_file()) continue;
      files.push_back(linked[i] ? FileEvidence::of_own_write(*linked[i]) : FileEvidence());
      if (files.back().size_bytes() != entries_[i].size_bytes) clear_hashes(i, shared.hashes);
    }
    shared.index = index_of_stored(*job_.manifest, files);
    return shared;
  }

  // Call it last: a report has the source checked, which then sets all its files aside.
  void report_suspects() const {
    for (const Match& match : matches_)
      if (match.is_corrupt && job_.on_suspects) job_.on_suspects({match.stamp});
  }

 private:
  struct Candidate {
    const FileSource* source = nullptr;
    std::size_t entry = 0;
    const Entry& file() const { return source->manifest->entries[entry]; }
    const IndexedFile& indexed() const { return (*source->index)[entry]; }
    std::string path() const { return stored_path(file(), source->data); }
    Opened open() const { return try_open_following(AT_FDCWD, path()); }
  };
  struct Match {
    Candidate from;
    FileStamp stamp;  // before it was read
    std::atomic<bool> is_usable = false, is_corrupt = false;
  };
  struct OpenSource {
    std::unique_ptr<FileSet> files;
    std::vector<std::uint64_t> starts;
    Layout layout;
    std::vector<MovedRange> proven = {};
  };
  // A thread's last chunk of a source; no bytes if it is corrupt.
  struct SourceChunk {
    const FileSource* source = nullptr;
    ChunkIndex chunk = 0;
    Bytes bytes;
  };

  // The part of a file that lies in chunks of its own, as offsets in the content. May be empty.
  std::pair<std::uint64_t, std::uint64_t> inner_range(std::size_t entry) const {
    const std::uint64_t end = starts_[entry + 1];
    const auto [first, past] = layout_.chunks_within(starts_[entry], end);
    if (first == past) return {end, end};
    return {layout_.offset_of(first), layout_.end_of(past - 1)};
  }

  void match_all() {
    // Equal paths are the best guess. They are also the only one for a file without its own chunk.
    std::map<Digest, Candidate> by_key;
    std::map<std::pair<std::uint64_t, std::string_view>, Candidate> by_path;
    std::unordered_map<std::uint64_t, std::vector<Candidate>> by_size;
    std::set<std::optional<std::uint64_t>> listed;
    for (const Entry& entry : entries_) by_size[entry.size_bytes];
    by_size.erase(0);
    for (const FileSource& source : sources_)
      for (Candidate one{&source}; one.entry < source.index->size(); ++one.entry) {
        const auto alike = by_size.find(one.file().size_bytes);
        if (alike == by_size.end()) continue;
        if (job_.ids && source.offers(one.indexed().key))
          by_key.try_emplace(one.indexed().key, one);
        if (!source.by_bytes || (job_.ids && one.indexed().key != Digest())) continue;
        by_path.try_emplace({alike->first, one.file().path}, one);
        if (alike->second.size() < (job_.ids ? kMaxChecksumTries : kMaxCandidates) &&
            listed.insert(one.indexed().stamp).second)
          alike->second.push_back(one);
      }
    for (std::size_t i = 0; i < entries_.size() && !stop_.stop_requested(); ++i) {
      const Entry& entry = entries_[i];
      if (entry.size_bytes == 0) continue;
      const auto keyed = job_.ids ? by_key.find((*job_.ids)[i].key) : by_key.end();
      if (keyed != by_key.end() && try_match(i, keyed->second)) continue;
      const auto named = by_path.find({entry.size_bytes, entry.path});
      if (named != by_path.end() && (try_match(i, named->second) || job_.ids)) continue;
      if (const auto [first, end] = inner_range(i); first < end)
        for (const Candidate& other : by_size[entry.size_bytes])
          if (try_match(i, other)) break;
    }
  }

  bool try_match(std::size_t entry, const Candidate& candidate) {
    const Opened file = candidate.open();
    const FileSource& source = *candidate.source;
    const std::uint64_t bytes =
        source.is_partial ? candidate.file().size_bytes : stamp_of(file.status).size_bytes;
    if (!file.fd || bytes != entries_[entry].size_bytes) return false;
    if (!opened_.contains(&source)) {
      auto files = FileSet::open(source.manifest, source.data, FileSet::Mode::kRead);
      if (!files) return false;
      opened_[&source] = {*std::move(files), entry_offsets(*source.manifest),
                          source.manifest->layout()};
      if (job_.proven && job_.proven->earlier == id_of_hashes(source.manifest->chunk_hashes))
        opened_[&source].proven = job_.proven->ranges;
    }
    // This host will sign the file's chunks, and any peer may have sent those of a public file.
    const Digest& key = candidate.indexed().key;
    const bool is_unproven = key == Digest() || (source.is_partial && !FileId::is_of_version(key));
    if (job_.ids ? is_unproven && !has_checksum(file, (*job_.ids)[entry], stop_)
                 : !has_stored_mode(entry, file) || !may_have_chunks(entry, candidate, file))
      return false;
    matches_[entry].from = candidate;
    matches_[entry].stamp = stamp_of(file.status);
    matches_[entry].is_usable = true;
    return true;
  }

  // A user may have made a hard-linked copy writable.
  bool has_stored_mode(std::size_t entry, const Opened& file) const {
    return (file.status.st_mode & 07777) == stored_mode(entries_[entry], is_private_[entry]);
  }

  bool has_match() const {
    return std::ranges::any_of(matches_, [](const Match& each) { return each.is_usable.load(); });
  }

  MovedRange range_of(std::size_t entry, const Candidate& from) const {
    return {starts_[entry], opened_.at(from.source).starts[from.entry], entries_[entry].size_bytes};
  }

  // Compares the hashes of the file's own chunks, or reads samples if the source is cut elsewhere.
  bool may_have_chunks(std::size_t entry, const Candidate& from, const Opened& file) {
    const MovedRange range = range_of(entry, from);
    const auto [first, end] = layout_.chunks_within(range.offset, range.end());
    bool is_compared = first == end;
    for (ChunkIndex chunk = first; chunk < end; ++chunk) {
      const auto then = earlier_chunk(layout_, chunk, range, opened_.at(from.source).layout);
      if (!then) break;
      if (from.source->manifest->chunk_hashes[*then] != job_.manifest->chunk_hashes[chunk])
        return false;
      is_compared = true;
    }
    if (is_compared || !common_ranges({range}, opened_.at(from.source).proven).empty()) return true;

    std::vector<ChunkIndex> samples = {(first + end - 1) / 2};
    if (from.file().path != entries_[entry].path) samples.insert(samples.end(), {first, end - 1});
    for (const ChunkIndex chunk : samples) {
      if (missed_bytes_ > layout_.total_bytes + kMaxCandidates * chunk_bytes_) return false;
      if (chunk_digest(bytes_at(file, layout_.offset_of(chunk) - starts_[entry],
                                layout_.length_of(chunk))) != job_.manifest->chunk_hashes[chunk]) {
        missed_bytes_ += chunk_bytes_;
        return false;
      }
    }
    return true;
  }

  bool read_verified(Match& match, std::uint64_t offset, MutableBytes out,
                     SourceChunk& last) const {
    const Candidate& from = match.from;
    const OpenSource& source = opened_.at(from.source);
    const Manifest& manifest = *from.source->manifest;
    const Layout& layout = source.layout;
    for (offset += source.starts[from.entry]; !out.empty();) {
      const auto chunk = layout.chunk_at(offset);
      if (last.source != from.source || last.chunk != chunk) {
        last.source = from.source;
        last.chunk = chunk;
        last.bytes.resize(layout.length_of(chunk));
        const bool is_read =
            manifest.chunk_hashes[chunk] != Digest() && source.files->read(chunk, 0, last.bytes);
        const bool is_intact = is_read && chunk_digest(last.bytes) == manifest.chunk_hashes[chunk];
        if (!is_intact) last.bytes.clear();
        if (is_read && !is_intact && !from.source->is_partial) match.is_corrupt = true;
      }
      if (last.bytes.empty()) return false;
      const ByteView rest = ByteView(last.bytes).subspan(layout.within_chunk(offset));
      const std::size_t count = std::min(rest.size(), out.size());
      std::copy_n(rest.begin(), count, out.begin());
      out = out.subspan(count);
      offset += count;
    }
    return true;
  }

  // Drops the matches that turn out to be corrupt or different.
  Digest hash_chunk(ChunkIndex chunk, MutableBytes bytes, SourceChunk& last) {
    const std::uint64_t from = layout_.offset_of(chunk), to = from + bytes.size();
    const auto first =
        static_cast<std::size_t>(std::ranges::upper_bound(starts_, from) - starts_.begin()) - 1;
    bool is_complete = true;
    for (std::size_t i = first; starts_[i] < to; ++i) {
      const std::uint64_t at = std::max(from, starts_[i]), end = std::min(to, starts_[i + 1]);
      Match& match = matches_[i];
      if (at == end || (match.is_usable && read_verified(match, at - starts_[i],
                                                         bytes.subspan(at - from, end - at), last)))
        continue;
      is_complete = false;
      if (match.is_usable && !match.from.source->is_partial) match.is_usable = false;
    }
    if (!is_complete) return {};
    const Digest hash = chunk_digest(bytes);
    if (job_.ids || hash == job_.manifest->chunk_hashes[chunk]) return hash;
    if (starts_[first + 1] >= to) matches_[first].is_usable = false;
    return {};
  }

  // The files of this source that are as they were when it was last hashed.
  std::vector<MovedRange> verified_ranges(const FileSource& source) const {
    const std::vector<FileEvidence> by_file = source.evidence();
    std::vector<FileEvidence> by_entry(source.manifest->entries.size());
    for (std::size_t i = 0, file = 0; i < by_entry.size() && file < by_file.size(); ++i)
      if (source.manifest->entries[i].is_file()) by_entry[i] = by_file[file++];

    std::vector<MovedRange> ranges;
    for (std::size_t i = 0; i < matches_.size(); ++i)
      if (const Match& match = matches_[i];
          match.from.source == &source &&
          by_entry[match.from.entry].holds(match.stamp, FileEvidence::Purpose::kKeepOwnFile))
        append_moved(ranges, range_of(i, match.from));
    return ranges;
  }

  // The hashes of the chunks that need no read.
  std::vector<Digest> take_recorded(std::optional<std::int64_t>& verified_at) const {
    std::vector<Digest> hashes(layout_.chunk_count());
    for (const auto& [source, open] : opened_) {
      if (!job_.trusts_records || !source->evidence) continue;
      const std::vector<MovedRange> verified = verified_ranges(*source);
      std::vector<Digest> carried =
          carried_hashes(layout_, verified, open.layout, source->manifest->chunk_hashes);
      for (const MovedRange& range : common_ranges(verified, open.proven))
        for (auto [i, end] = layout_.chunks_within(range.offset, range.end()); i < end; ++i)
          carried[i] = job_.manifest->chunk_hashes[i];

      for (ChunkIndex i = 0; i < hashes.size(); ++i) {
        if (carried[i] != job_.manifest->chunk_hashes[i]) continue;
        hashes[i] = carried[i];
        verified_at = std::min(verified_at.value_or(INT64_MAX), source->verified_at);
      }
    }
    return hashes;
  }

  // Fills in the hashes that are all zeros.
  std::vector<Digest> hash_chunks(std::vector<Digest> hashes) {
    std::atomic<ChunkIndex> next = 0;
    on_threads(0, hashes.size() / kSharedRunChunks + 1, [&] {
      Bytes bytes(chunk_bytes_);
      SourceChunk last;
      for (ChunkIndex run = 0; (run = next.fetch_add(kSharedRunChunks)) < hashes.size();)
        for (ChunkIndex i = run;
             i < run + kSharedRunChunks && i < hashes.size() && !stop_.stop_requested(); ++i)
          if (hashes[i] == Digest())
            hashes[i] = hash_chunk(i, MutableBytes(bytes).first(layout_.length_of(i)), last);
    });
    return hashes;
  }

  // A guess must not displace bytes that an earlier download has verified.
  bool has_same_ends(std::size_t entry, const Opened& one, const Opened& other) const {
    const auto [first, end] = inner_range(entry);
    const std::uint64_t head = first - starts_[entry], tail = starts_[entry + 1] - end;
    return bytes_at(one, 0, head) == bytes_at(other, 0, head) &&
           bytes_at(one, end - starts_[entry], tail) == bytes_at(other, end - starts_[entry], tail);
  }

  void clear_hashes(std::size_t entry, std::vector<Digest>& hashes) const {
    for (auto [chunk, end] = layout_.chunks_touching(starts_[entry], starts_[entry + 1]);
         chunk < end; ++chunk)
      hashes[chunk] = {};
  }

  // By entry; see link().
  std::vector<std::optional<FileStamp>> link_all(const PartialFolder& partial) const {
    std::vector<std::optional<FileStamp>> stamps(entries_.size());
    const auto link_range = [&](std::size_t first, std::size_t end) {
      FolderCursor cursor(partial.fd().get());
      for (std::size_t i = first; i < end && !stop_.stop_requested(); ++i)
        if (matches_[i].is_usable) stamps[i] = link(i, partial, cursor);
      return Status();
    };
    // All files that replace a present one pass through the same temporary name.
    (void)(partial.is_new() ? in_batches(entries_.size(), link_range)
                            : link_range(0, entries_.size()));
    return stamps;
  }

  // Returns the stamp of the new name.
  std::optional<FileStamp> link(std::size_t entry, const PartialFolder& partial,
                                FolderCursor& cursor) const {
    const Match& match = matches_[entry];
    const std::string path = stored_path(entries_[entry], PartialFolder::kData);
    if (cursor.open(folder_part(path)) < 0)
      (void)make_folders_beneath(partial.fd().get(), path, false, {});
    const int folder = cursor.open(folder_part(path));
    const std::string name = name_part(path);
    const Opened file = match.from.open();
    if (folder < 0 || !file.fd || !stamp_of(file.status).is_same_version(match.stamp)) return {};
    const Opened present =
        partial.is_new() ? Opened() : try_open_beneath(folder, name, O_RDONLY, 0);
    if (present.fd && stamp_of(present.status).is_same_version(match.stamp)) return match.stamp;
    if (present.fd && !job_.ids && !has_same_ends(entry, file, present)) return {};

    // A present file is replaced in one step, since the journal may list its chunks.
    const int place = present.fd ? partial.fd().get() : folder;
    const char* const made = present.fd ? PartialFolder::kOld : name.c_str();
    if (present.fd) unlinkat(place, made, 0);
    const bool is_linked = has_stored_mode(entry, file) &&
                           linkat(AT_FDCWD, match.from.path().c_str(), place, made, 0) == 0;
    const bool is_made = is_linked || (job_.ids && try_copy_file(file, place, made, 0444) == 0);
    struct stat status {};
    const bool is_expected_file = is_made &&
                                  fstatat(place, made, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
                                  (!is_linked || stamp_of(status).is_same_version(match.stamp));
    if (is_expected_file && (!present.fd || renameat(place, made, folder, name.c_str()) == 0))
      return stamp_of(status);
    unlinkat(place, made, 0);
    return {};
  }

  const SharingJob& job_;
  const std::stop_token& stop_;
  const std::vector<FileSource> sources_ = load_sources_for(job_.sources, *job_.manifest, job_.ids);
  const std::vector<Entry>& entries_ = job_.manifest->entries;
  const Layout layout_ = job_.manifest->layout();
  const std::uint64_t chunk_bytes_ = layout_.chunk_bytes;
  const std::vector<std::uint64_t> starts_ = entry_offsets(*job_.manifest);
  const std::vector<bool> is_private_ = private_in_store(*job_.manifest);
  std::vector<Match> matches_ = std::vector<Match>(entries_.size());
  std::map<const FileSource*, OpenSource> opened_;
  std::uint64_t missed_bytes_ = 0;  // read from wrong candidates; about the content's size at most
};

}  // namespace

std::shared_ptr<const ReusePlan> SharedFiles::plan(const Manifest& manifest,
                                                   std::shared_ptr<const ChunkReader> store) const {
  const std::vector<std::uint64_t> starts = entry_offsets(manifest);
  std::vector<ReusePlan::Known> known;
  for (std::size_t i = 0; i < index.size(); ++i)
    if (index[i].stamp) known.push_back({starts[i], starts[i + 1] - starts[i], {0, starts[i]}});
  const Layout layout = manifest.layout();
  return std::make_shared<ReusePlan>(
      layout, std::make_shared<OldContents>(std::vector{OldSource{layout, std::move(store)}}),
      std::move(known));
}

std::shared_ptr<const SharedFiles> share_files(const SharingJob& job, const std::stop_token& stop) {
  FileSharer sharer(job, stop);
  auto shared = sharer.run();
  sharer.report_suspects();
  if (!shared || std::ranges::none_of(
                     shared->index, [](const IndexedFile& file) { return file.stamp.has_value(); }))
    return nullptr;
  return std::make_shared<const SharedFiles>(*std::move(shared));
}

// Other hosts will get these files, so the agent accepts a CRC or Azure's Content-MD5 only from a
// command that runs as root or as the agent's user.
std::shared_ptr<const FileSource> source_of_target(const std::filesystem::path& target,
                                                   const ObjectList& objects, const Bitfield& which,
                                                   bool are_certain, const std::stop_token& stop,
                                                   std::vector<ChunkIndex>& damaged) {
  const auto manifest = std::make_shared<Manifest>(*objects.manifest);
  const auto index = std::make_shared<FileIndex>();
  std::vector<Entry>& entries = manifest->entries = {};
  std::vector<Checksum> checksums;
  for (ChunkIndex i = which.next_set(0); i < which.size(); i = which.next_set(i + 1)) {
    if (checksums.emplace_back((*objects.ids)[i].checksum) == Checksum()) return nullptr;
    entries.push_back(objects.manifest->entries[i]);
    index->push_back({.key = (*objects.ids)[i].key});
  }
  const Layout layout = manifest->layout();
  const std::vector<std::uint64_t> starts = entry_offsets(*manifest);
  const auto matches = [&](const ReadRun& reader, std::size_t entry) {
    const auto read = [&](std::uint64_t at, MutableBytes out) {
      return reader(starts[entry] + at, out).has_value();
    };
    return has_checksum(entries[entry].size_bytes, read, checksums[entry], stop);
  };
  std::vector<Digest>& hashes = manifest->chunk_hashes = std::vector<Digest>(layout.chunk_count());
  auto files = FileSet::open(manifest, target, FileSet::Mode::kRead);
  if (!files) return nullptr;

  // The smallest file tells whether the ETags are hashes at all.
  const auto smallest = std::ranges::min_element(entries, {}, &Entry::size_bytes) - entries.begin();
  const bool is_known_hash = are_certain && checksums[smallest].parts == 0;
  const auto unverified = [&](std::uint64_t at, MutableBytes out) {
    return read_run(layout, **files, at, out);
  };
  if (!is_known_hash && !matches(unverified, static_cast<std::size_t>(smallest))) return nullptr;

  if (!hash_readable_chunks(layout, **files, Bitfield(layout.chunk_count(), true), {.stop = stop},
                            [&](ChunkIndex i, const Digest& hash) { hashes[i] = hash; }))
    return nullptr;
  // The checksums must be those of the very bytes that were hashed.
  const auto verified = verified_runs(manifest, *std::move(files));
  for_each_index(0, entries.size(), [&](std::size_t i) {
    if (!matches(verified, i)) (*index)[i].key = {};
    return true;
  });
  if (std::ranges::count(hashes, Digest()) > 0 || stop.stop_requested()) return nullptr;
  for (ChunkIndex i = 0, object = which.next_set(0); i < entries.size();
       ++i, object = which.next_set(object + 1)) {
    if ((*index)[i].key != Digest()) continue;
    // The sizes of an upload's parts are guessed, so its mismatch proves nothing.
    if (checksums[i].parts == 0) damaged.push_back(object);
  }
  if (std::ranges::count(*index, Digest(), &IndexedFile::key) > 0) return nullptr;
  return std::make_shared<FileSource>(FileSource{target, manifest, index, true, true});
}

std::vector<bool> private_in_store(const Manifest& manifest) {
  return manifest.archive
             ? private_entries(manifest)
             : transformed(manifest.entries, [](const Entry& each) { return each.is_private(); });
}

FileIndex index_of_stored(const Manifest& manifest, const std::vector<FileEvidence>& files) {
  const std::vector<std::uint64_t> starts = entry_offsets(manifest);
  const Layout layout = manifest.layout();
  const Bitfield zeros = zero_chunks(manifest);
  FileIndex index(manifest.entries.size());
  for (std::size_t i = 0, file = 0; i < index.size() && file < files.size(); ++i) {
    if (!manifest.entries[i].is_file()) continue;
    const FileEvidence& evidence = files[file++];
    if (evidence.size_bytes() == 0 || evidence.is_none()) continue;
    // A suspect takes space too, but has no other name that could be told from here.
    index[i].stamp = stored_stamp_hash(evidence.encode());
    for (std::uint64_t at = starts[i], end = 0; at < starts[i + 1]; at = end) {
      const ChunkIndex chunk = layout.chunk_at(at);
      end = std::min(starts[i + 1], layout.end_of(chunk));
      if (!zeros.test(chunk)) index[i].bytes += end - at;
    }
  }
  return index;
}

}  // namespace p2p
