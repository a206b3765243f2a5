#include "storage/download/store.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "content/private_entries.h"
#include "content/zeros.h"
#include "os/mounts.h"
#include "storage/download/part_record.h"
#include "storage/download/placer.h"
#include "storage/download/replaced_target.h"
#include "storage/files/groups.h"
#include "storage/records/url_copy.h"
#include "storage/scan/walk.h"
#include "storage/update/deletion_rule.h"
#include "storage/update/update.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

Status check_owners(const StoreJob& job) {
  if (!job.manifest->archive || job.restore_job.restore != Restore::kAll || geteuid() == 0)
    return {};
  for (const auto* all : {&job.manifest->archive->entries, &job.manifest->archive->folders})
    for (const Metadata& each : *all)
      if (each.uid != geteuid())
        return usage_error("--same-owner needs root: ", job.manifest->name,
                           " has files owned by uid ", each.uid);
  return {};
}

// Leaves --overwrite to an update with the same result, if a swap would delete too much. Returns
// the notes for the user.
Result<std::vector<std::string>> plan_overwrite(StoreJob& job) {
  Placement& placement = job.options.placement;
  std::vector<std::string> notes;
  if (!job.options.overwrite || placement.restore == Restore::kNothing) return notes;

  const std::string target = job.target;
  const Audience top = job.restore_job.limit_for(mark_of_folder(*job.manifest, 0));
  if (struct stat old{};
      !placement.is_release && lstat(target.c_str(), &old) == 0 && audience_of(old) < top)
    notes.push_back(target + " is private now, like its source; run chmod on it to open it again");

  P2P_ASSIGN(const std::string reason, why_not_swapped(job));
  if (reason.empty()) return notes;
  placement.updates = placement.deletes = true;
  notes.push_back(target + " was replaced file by file, since " + reason);
  return notes;
}

PlacerResult choose_placer(StoreJob& job) {
  if (Store::is_updated(job.target, job.options.placement)) return update_placer(job);
  // Only an update can skip entries.
  if (!job.options.placement.skipped.empty()) return changed_during_update(job.target);
  P2P_ASSIGN(auto adding, part_placer(job));
  if (adding) return adding;

  P2P_TRY(check_new_place(job.target, job.manifest->root, job.options.overwrite));
  const bool is_volume = job.is_folder() && is_mount_point(AT_FDCWD, job.target);
  return is_volume ? volume_placer(job) : new_target_placer(job);
}

}  // namespace

struct Store::Impl {
  explicit Impl(StoreJob given) : job(std::move(given)) {}

  StoreJob job;
  std::unique_ptr<Placer> placer;
  Staging staging{job};
  fs::path bypassed_partial;
  std::vector<std::string> overwrite_notes;
};

bool Store::is_updated(const fs::path& target, const Placement& placement) {
  struct stat status {};
  return placement.updates && lstat(target.c_str(), &status) == 0;
}

Status Store::check_place(const fs::path& target, Manifest::Root root, bool overwrite) {
  if (!overwrite) P2P_TRY(PartRecord::check_readable(target));
  // What is there may be a part of the content: open() knows.
  if (!overwrite && root == Manifest::Root::kFolder && PartRecord::find(target)) return {};
  return check_new_place(target, root, overwrite);
}

Store::Store(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Store::~Store() = default;

Result<std::unique_ptr<Store>> Store::open(std::shared_ptr<const Manifest> manifest,
                                           const ContentId& content, const fs::path& target,
                                           const StoreOptions& options) {
  if (const fs::path name = target.filename(); name.empty() || name == "." || name == "..")
    return usage_error("'", target.string(), "' is not a valid file or folder name");
  if (!options.overwrite) P2P_TRY(PartRecord::check_readable(target));
  Bitfield zeros = zero_chunks(*manifest);
  auto impl = std::make_unique<Impl>(
      StoreJob{std::move(manifest), content, target, options, std::move(zeros)});
  StoreJob& job = impl->job;
  job.restore_job.restore = options.placement.restore;
  job.restore_job.policy = options.placement.access;
  if (job.restores()) job.restore_job.groups = match_own_groups(options.placement.source_groups);
  if (options.placement.is_release) job.install_as_release(target);
  job.restore_job.private_entries = options.placement.private_entries;
  if (options.placement.is_release)
    P2P_TRY(check_has_files(*job.manifest, options.placement.allows_empty, "deploy it"));
  if (options.placement.private_entries == PrivateEntries::kRefuse)
    P2P_TRY(refuse_private_entries(*job.manifest, job.manifest->name));
  P2P_TRY(check_owners(job));
  if (const auto& copy = options.placement.url_copy)
    P2P_TRY(copy->check_not_overtaken(options.overwrite));

  P2P_SET(impl->overwrite_notes, plan_overwrite(job));
  P2P_SET(impl->placer, choose_placer(job));
  if (Status begun = impl->placer->begin(impl->staging); !begun) {
    // Nothing is left of a fetch that never began; what went wrong is said already.
    if (impl->staging.partial().is_new()) (void)impl->staging.partial().remove();
    return std::move(begun).error();
  }
  impl->bypassed_partial = impl->staging.partial().bypassed();
  return std::unique_ptr<Store>(new Store(std::move(impl)));
}

Status Store::commit() {
  Placer& placer = *impl_->placer;
  Staging& staging = impl_->staging;
  if (placer.is_done()) return {};
  if (!staging.is_placed()) {
    P2P_TRY(staging.unless_removed(placer.finish(staging)));
    P2P_TRY(staging.unless_removed(placer.place(staging)));
  }
  return placer.tidy(staging);
}

const fs::path& Store::target() const { return impl_->job.target; }
const Bitfield& Store::zeros() const { return impl_->job.zeros; }
const UpdatePlan* Store::update() const { return impl_->placer->update(); }
const Part* Store::part() const { return impl_->placer->part(); }
const MountPoint& Store::mount() const { return impl_->placer->mount(); }
const Bitfield& Store::resumed() const { return impl_->staging.resumed(); }
OpenOldSources Store::earlier_version() const { return impl_->staging.earlier_version(); }
bool Store::contradicts_shared() const { return impl_->staging.contradicts_shared(); }
Fd Store::open_staged() const { return impl_->staging.open_staged(); }
Status Store::checkpoint(const Bitfield& verified) { return impl_->staging.checkpoint(verified); }
Status Store::evict(const Bitfield& chunks) { return impl_->staging.evict(chunks); }

Status Store::write_chunk(ChunkIndex chunk, ByteView verified_bytes) {
  return impl_->staging.write_chunk(chunk, verified_bytes);
}

Status Store::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  return impl_->staging.read(chunk, offset, out);
}

Status Store::discard() {
  return impl_->placer->is_done() ? Status() : impl_->staging.partial().remove();
}

Status Store::forget(const Bitfield& chunks) {
  return impl_->staging.forget(chunks) ? Status() : discard();
}

std::optional<UpdateCounts> Store::updated() const {
  return update() != nullptr ? std::optional(update()->counts()) : std::nullopt;
}

Bitfield Store::dropped() const {
  return part() != nullptr ? chunks_of_others(*impl_->job.manifest, *part())
                           : Bitfield(zeros().size());
}

const char* Store::why_not_shared(CopyMode mode) const {
  if (update() != nullptr) return "an update copies the files that change";
  if (mode != CopyMode::kLink) return nullptr;
  if (impl_->job.restores()) return "a hard link cannot have the archive's metadata";
  if (struct stat old{}; !impl_->job.is_folder() && lstat(target().c_str(), &old) == 0 &&
                         S_ISREG(old.st_mode) && (~old.st_mode & (S_IRGRP | S_IROTH)) != 0)
    return "a hard link would be more open than the file that it replaces";
  return impl_->job.options.placement.allocates ? "--allocate needs files of its own" : nullptr;
}

Result<CopyMode> Store::copy_from(const fs::path& source, CopyMode mode,
                                  const std::function<bool(std::uint64_t)>& progress) {
  P2P_CHECK(mode == CopyMode::kClone || mode == CopyMode::kLink);
  if (const char* const why = why_not_shared(mode)) return usage_error(why);
  return impl_->staging.copy_from(source, mode, progress);
}

std::vector<std::string> Store::notes() const {
  std::vector<std::string> notes = impl_->overwrite_notes;
  if (impl_->job.restore_job.file_system.lacks_modes)
    notes.push_back("the file system of " + target().string() +
                    " refuses to change modes, so programs are not executable");
  if (impl_->job.restore_job.file_system.lacks_xattrs)
    notes.push_back("the file system of " + target().string() +
                    " cannot store the content's extended attributes; skipping them");
  if (impl_->job.restore_job.lacks_acls)
    notes.push_back("an ACL in " + target().string() +
                    " has ids that are unknown here, so stricter modes replace it in new files");
  if (!impl_->bypassed_partial.empty())
    notes.push_back("another user's unfinished download stays in " +
                    impl_->bypassed_partial.string() + ", until that user resumes or removes it");
  if (impl_->job.restore_job.lacks_ownership)
    notes.push_back("other users' files and folders in " + target().string() +
                    " keep their times and modes");
  return notes;
}

Bitfield chunks_in_few_files(const Manifest& manifest, const Bitfield& chunks) {
  const Layout layout = manifest.layout();
  Bitfield few = chunks;
  std::uint64_t end = 0;
  std::size_t files = 0;
  ChunkIndex next = chunks.next_set(0);
  for (const Entry& entry : manifest.entries) {
    const auto first = layout.chunk_at(end);
    end += entry.size_bytes;
    if (next < first) next = chunks.next_set(first);
    if (entry.size_bytes == 0 || layout.offset_of(next) >= end || ++files <= kMaxSyncedFiles)
      continue;
    for (; next < few.size(); next = few.next_set(next)) few.reset(next);
    break;
  }
  return few;
}

}  // namespace p2p
