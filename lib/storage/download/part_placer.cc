// Adds to a target that has a part of the same content, file by file. So does the first part of a
// volume arrive.
//
// The data folder is as for the whole content: a chunk that is needed may reach into files that are
// not, which then lie there in parts until they are removed.
#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include "content/hash_chunks.h"
#include "os/mounts.h"
#include "storage/download/tree_placer.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

class PartPlacer final : public TreePlacer {
 public:
  PartPlacer(StoreJob& job, const fs::path& parent, Fd old_target, PartRecord record)
      : TreePlacer(job, parent), old_target_(std::move(old_target)), record_(std::move(record)) {}

  Status tidy(Staging& staging) override {
    old_target_ = Fd();
    return TreePlacer::tidy(staging);
  }

 private:
  Status examine(Staging&) override {
    P2P_TRY(choose());
    P2P_TRY(limit_top(old_target_));
    return shown_parent_ == job_.target ? close_volume() : Status();
  }

  Status choose() {
    const PartPatterns patterns = job_.options.part.value_or(PartPatterns());
    P2P_ASSIGN(const Part wanted, choose_part(*job_.manifest, patterns));
    const Part earlier = record_.part_of(*job_.manifest);
    Part all = earlier;
    all.add(*job_.manifest, wanted);
    const auto is_same = [&](const PartRecord::Fetch& fetch) { return fetch.patterns == patterns; };
    adds_fetch_ = all.all() || std::ranges::none_of(record_.fetches, is_same);
    if (all.all()) record_.fetches.clear();
    if (adds_fetch_) record_.fetches.push_back({all.all() ? PartPatterns() : patterns, {}});
    P2P_TRY(check_part_record_size(record_));

    Part missing = empty_part(*job_.manifest), present = missing;
    Looker looker(old_target_.get(), job_.target);
    for (std::size_t i = 0; i < wanted.chosen.size(); ++i) {
      if (!wanted.chosen[i]) continue;
      P2P_ASSIGN(const bool there,
                 stands_there(looker, job_.manifest->entries[i], earlier.chosen[i]));
      (there ? present : missing).choose(*job_.manifest, i);
    }
    P2P_TRY(verify_present(present));
    part_ = std::move(missing);
    return {};
  }

  // Is the entry in the target? kExists: something else is, which stays. `is_ours`: it was fetched.
  Result<bool> stands_there(Looker& looker, const Entry& entry, bool is_ours) const {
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
    const fs::path shown = job_.target / entry.path;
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

  // The record has no stamps, so only their bytes show that the files of earlier fetches are
  // intact.
  Status verify_present(const Part& present) const {
    P2P_ASSIGN(Fd root, duplicate(old_target_, job_.target));
    const auto reader =
        FileSet::open_at(job_.manifest, std::move(root), "", job_.target, FileSet::Mode::kRead);
    const auto changed = [](const fs::path& path) {
      return exists_error("the data has changed since it was fetched, at or after " +
                          path.string() + "; `p2p fetch --update` repairs it");
    };
    const Bitfield whole = whole_chunks(*job_.manifest, present);
    P2P_ASSIGN(const Bitfield good,
               check_readable_chunks(*job_.manifest, *reader, whole, job_.options.resume_job));
    if (const ChunkIndex bad = whole.next_set_not_in(good, 0); bad < whole.size())
      return changed(reader->path_of(bad));
    const std::vector<Part> parts = record_.parts_of(*job_.manifest);
    for (std::size_t i = 0; i + adds_fetch_ < parts.size(); ++i) {
      Part both = present;
      both.add(*job_.manifest, parts[i]);
      if (both.entries > present.entries) continue;  // one hash covers all ends of a fetch
      P2P_ASSIGN(const Digest ends, hash_ends(*job_.manifest, parts[i], *reader));
      if (const auto names = files_with_ends(*job_.manifest, parts[i]);
          ends != record_.fetches[i].ends && !names.empty())
        return changed(job_.target / names.front());
    }
    return {};
  }

  Status on_complete(Staging& staging) override {
    return adds_fetch_ ? note_ends(staging, record_) : Status();
  }

  Result<Fd> prepare_move(Staging&) override {
    P2P_TRY(open_target_folders(old_target_, chosen_folders()));
    return duplicate(old_target_, job_.target);
  }

  // Somebody may use the folder meanwhile. The record is there first, so that a rerun knows what
  // came there before a crash.
  Result<Moved> move(Staging& staging, Fd root) override {
    P2P_TRY(record_.save(parent_, job_.target_name(), shown_parent_));
    P2P_TRY(move_entries(staging, old_target_, FileMover::Existing::kRefuse));
    const bool is_whole = record_.fetches.size() == 1 && record_.fetches.front().patterns.empty();
    if (is_whole) P2P_TRY(PartRecord::remove(parent_, job_.target_name(), shown_parent_));
    return Moved{std::move(root)};
  }

  Fd old_target_;
  PartRecord record_;        // what the target is to have at the end
  bool adds_fetch_ = false;  // the record's last fetch is this one
};

}  // namespace

PlacerResult part_placer(StoreJob& job) {
  if (!job.is_folder()) return {nullptr};
  const bool is_volume = is_mount_point(AT_FDCWD, job.target);
  auto record = job.options.overwrite ? std::nullopt : PartRecord::find(job.target);
  Fd target(open(job.target.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));

  if (!record || record->content != job.content || !target) {
    if (!is_volume || !job.options.part) return {nullptr};
    if (!target) return system_error("open the folder", job.target, errno);
    P2P_TRY(check_new_place(job.target, job.manifest->root, job.options.overwrite));
    record = PartRecord{job.content};
  }
  return {std::make_unique<PartPlacer>(job, is_volume ? job.target : job.target.parent_path(),
                                       std::move(target), *std::move(record))};
}

}  // namespace p2p
