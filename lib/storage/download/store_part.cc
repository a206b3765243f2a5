// A store that fetches a part of its content, or adds to a target that has one.
//
// The data folder is as for the whole content: a chunk that is needed may reach into files that are
// not, which then lie there in parts until commit() removes them.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <set>
#include <utility>

#include "content/hash_chunks.h"
#include "content/part.h"
#include "storage/download/store_impl.h"
#include "storage/files/sync_set.h"

namespace p2p {

// Has the target a part of this content, which this fetch adds to?
void Store::Impl::find_old_target() {
  record.content = content;
  if (!is_folder() || options.overwrite) return;
  auto found = PartRecord::find(target);
  if (!found || found->content != content) return;
  old_target = Fd(::open(target.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!old_target) return;
  record = *std::move(found);
  adds = true;
}

Status Store::Impl::choose() {
  if (!options.part && !adds) return {};
  const PartPatterns patterns = options.part.value_or(PartPatterns());
  P2P_ASSIGN(Part wanted, choose_part(*manifest, patterns));
  if (!is_folder()) return {};  // its one file is all of it
  if (!adds && wanted.all()) return {};
  const Part earlier = record.part_of(*manifest);
  Part all = earlier;
  all.add(*manifest, wanted);
  const auto is_same = [&](const PartRecord::Fetch& fetch) { return fetch.patterns == patterns; };
  adds_fetch = all.all() || std::ranges::none_of(record.fetches, is_same);
  if (all.all()) record.fetches.clear();
  if (adds_fetch) record.fetches.push_back({all.all() ? PartPatterns() : patterns, {}});
  if (record.encode().size() > kMaxPartRecordBytes)
    return limit_error("the patterns exceed ", kMaxPartRecordBytes, " bytes; pass fewer");
  if (!adds) {
    part = std::move(wanted);
    return {};
  }
  Part missing = empty_part(*manifest), present = missing;
  Looker looker(old_target.get(), target);
  for (std::size_t i = 0; i < wanted.chosen.size(); ++i) {
    if (!wanted.chosen[i]) continue;
    P2P_ASSIGN(const bool there, stands_there(looker, manifest->entries[i], earlier.chosen[i]));
    (there ? present : missing).choose(*manifest, i);
  }
  P2P_TRY(verify_present(present));
  part = std::move(missing);
  return {};
}

// Is the entry in the target? kExists: something else is, which stays. `is_ours`: it was fetched.
Result<bool> Store::Impl::stands_there(Looker& looker, const Entry& entry, bool is_ours) const {
  P2P_ASSIGN(const FileStatus status, looker.look(entry.path));
  if (!status) {
    // The nearest parent that exists must be a folder.
    FileStatus parent_status;
    for (auto above = folder_part(entry.path); !parent_status && !above.empty();
         above = folder_part(above)) {
      P2P_ASSIGN(parent_status, looker.look(std::string(above)));
    }
    if (!parent_status || S_ISDIR(parent_status->st_mode)) return false;
  }
  const fs::path shown = target / entry.path;
  if (status && entry.kind == Entry::Kind::kEmptyFolder && S_ISDIR(status->st_mode)) return true;
  const bool is_alike =
      status && (entry.kind == Entry::Kind::kSymlink
                     ? S_ISLNK(status->st_mode)
                     : entry.is_file() && S_ISREG(status->st_mode) &&
                           static_cast<std::uint64_t>(status->st_size) == entry.size_bytes);
  if (is_alike && is_ours) return true;
  return exists_error(shown.string(),
                      is_ours ? " has changed since it was fetched"
                              : " already exists and conflicts with a file in the content",
                      "; move it away, and run the same command again");
}

// The record has no stamps, so only their bytes show that the files of earlier fetches are intact.
Status Store::Impl::verify_present(const Part& present) const {
  P2P_ASSIGN(Fd root, duplicate(old_target, target));
  const auto reader = FileSet::open_at(manifest, std::move(root), "", target, FileSet::Mode::kRead);
  const auto changed = [](const fs::path& path) {
    return exists_error("the data has changed since it was fetched, at or after " + path.string() +
                        "; `p2p fetch --update` repairs it");
  };
  const Bitfield whole = whole_chunks(*manifest, present);
  P2P_ASSIGN(const Bitfield good,
             check_readable_chunks(*manifest, *reader, whole, options.resume_job));
  if (const ChunkIndex bad = whole.next_set_not_in(good, 0); bad < whole.size())
    return changed(reader->path_of(bad));
  const std::vector<Part> parts = record.parts_of(*manifest);
  for (std::size_t i = 0; i + adds_fetch < parts.size(); ++i) {
    Part both = present;
    both.add(*manifest, parts[i]);
    if (both.entries > present.entries) continue;  // one hash covers all ends of a fetch
    P2P_ASSIGN(const Digest ends, hash_ends(*manifest, parts[i], *reader));
    if (const auto names = files_with_ends(*manifest, parts[i]);
        ends != record.fetches[i].ends && !names.empty())
      return changed(target / names.front());
  }
  return {};
}

// Removes the entries that were not asked for.
Status Store::Impl::remove_others(int root, const fs::path& shown) const {
  Looker looker(root, shown);
  std::set<std::string> folders;
  for (std::size_t i = 0; i < manifest->entries.size(); ++i) {
    const Entry& entry = manifest->entries[i];
    if (chosen(i)) continue;
    P2P_ASSIGN(const FileStatus status, looker.look(entry.path));
    if (!status) continue;
    if (S_ISDIR(status->st_mode)) {
      folders.insert(entry.path);
      continue;
    }
    P2P_TRY(unlink_beneath(root, entry.path, shown));
    folders.emplace(folder_part(entry.path));
  }
  // Those that led to nothing else; the deepest come first.
  for (auto each = folders.rbegin(); each != folders.rend(); ++each)
    for (std::string folder = *each;
         !folder.empty() && unlinkat(root, folder.c_str(), AT_REMOVEDIR) == 0;)
      folder.resize(folder_part(folder).size());
  return {};
}

// Before the record is saved: what was fetched now is all in the data folder.
Status Store::Impl::note_ends() {
  if (!adds_fetch) return {};
  // Hard links to another content's files are only opened for reading.
  P2P_ASSIGN(Fd root, duplicate(data, partial.data_path()));
  const auto reader = FileSet::open_at(manifest, std::move(root), PartialFolder::kData,
                                       partial.data_path(), FileSet::Mode::kRead);
  reader->follow_links(links);
  P2P_ASSIGN(record.fetches.back().ends,
             hash_ends(*manifest, record.parts_of(*manifest).back(), *reader));
  return {};
}

// One after another, into a folder that somebody may use meanwhile. The record is there first, so
// that a rerun knows what came there before a crash.
Status Store::Impl::add_to_target() {
  const fs::path folder = record_folder();
  P2P_TRY(record.save(parent, target_name, folder));
  P2P_TRY(move_entries(FileMover::Existing::kRefuse));
  return is_whole_now() ? PartRecord::remove(parent, target_name, folder) : Status();
}

Status Store::Impl::move_entries(FileMover::Existing existing) {
  const bool replaces = existing == FileMover::Existing::kReplace;
  P2P_TRY(target_folders->prepare(replaces));
  const std::vector<std::size_t> firsts = first_chosen_names(*manifest, chosen_entries());
  FolderCursor staging(data.get());
  SyncSet changed;
  for (std::size_t i = 0; i < manifest->entries.size(); ++i) {
    const Entry& entry = manifest->entries[i];
    if (chosen(i)) changed.add_with_parents(entry.is_file() ? folder_part(entry.path) : entry.path);
    if (!chosen(i) || entry.kind == Entry::Kind::kEmptyFolder) continue;
    P2P_ASSIGN(const int above, target_folders->open_for_change(folder_part(entry.path)));
    const int source = staging.open(folder_part(entry.path));
    const std::string name = name_part(entry.path);
    const fs::path shown = target / entry.path;
    if (source < 0) return system_error("move into place", shown, errno);
    if (replaces && try_open_beneath(above, name, O_RDONLY | O_DIRECTORY, 0).fd)
      P2P_TRY(remove_tree_at(above, name, shown.parent_path()));

    std::optional<NameAt> first_name;
    if (restores() && firsts[i] != i)
      first_name = {old_target.get(), manifest->entries[firsts[i]].path};
    P2P_TRY(mover.move({source, name}, {above, name}, existing, shown, first_name));
  }
  return changed.sync(old_target.get(), target);
}

const Part* Store::part() const { return impl_->part ? &*impl_->part : nullptr; }

Bitfield Store::dropped() const {
  const Manifest& manifest = *impl_->manifest;
  return impl_->part ? chunks_of_others(manifest, *impl_->part)
                     : Bitfield(manifest.layout().chunk_count());
}

}  // namespace p2p
