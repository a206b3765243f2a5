#include "engine/cache/folder_pins.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include "absl/strings/str_cat.h"
#include "engine/contents.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/mounts.h"
#include "os/state_file.h"

namespace p2p::engine {
namespace {

constexpr Duration kFolderCheckWait = std::chrono::seconds(1);

// Identifies the mount that has, or would have, this path. Empty if that is unknown. The id of a
// file system survives a reboot, unlike a device number, and the inode tells bind mounts apart.
std::string volume_of(const std::filesystem::path& path) {
  const MountPoint mount = mount_of(path);
  struct stat root {};
  struct statvfs system {};
  if (stat(mount.c_str(), &root) != 0 || statvfs(mount.c_str(), &system) != 0) return "";
  return absl::StrCat(absl::Hex(system.f_fsid != 0 ? system.f_fsid : root.st_dev), "-",
                      root.st_ino);
}

}  // namespace

struct FolderPins::Sighting {
  bool has_release = false, has_folder = false;
  std::string volume = {};  // empty: it could not tell
};

std::optional<std::filesystem::path> pinned_release(const std::string& owner,
                                                    const std::string& hex_id) {
  if (!owner.starts_with(kFolderOwner)) return std::nullopt;
  return std::filesystem::path(owner.substr(kFolderOwner.size())) / "releases" / hex_id;
}

FolderPins::FolderPins(net::Loop& loop, Contents& contents, Unpin unpin)
    : loop_(loop), contents_(contents), unpin_(std::move(unpin)) {}

void FolderPins::check(std::function<void()> done) {
  for (const auto& [id, transfer] : contents_.awake())
    for (const auto& [owner, release] : transfer->entry().record.pins) check(id, owner);
  if (!done) return;
  waiting_.push_back(std::move(done));
  running_.empty() ? end_waits() : wait_timer_.arm(net::Loop::now() + kFolderCheckWait);
}

// One check at a time for each pin, since its disk may hang.
void FolderPins::check(const ContentId& id, const std::string& owner) {
  const auto path = pinned_release(owner, id.hex());
  if (!path || !running_.emplace(id, owner).second) return;
  const auto look = [release = *path]() -> Sighting {
    const auto has_release = path_exists(release), has_folder = path_exists(release.parent_path());
    if (!has_release || !has_folder) return {};
    return {*has_release, *has_folder, volume_of(release.parent_path())};
  };
  run_job(loop_, *path, net::Loop::Job::kShort, look,
          lifetime_.guard([this, id, owner](const Sighting& sighting) {
            running_.erase({id, owner});
            on_checked(id, owner, sighting);
            if (running_.empty()) end_waits();
          }));
}

void FolderPins::on_checked(const ContentId& id, const std::string& owner,
                            const Sighting& sighting) {
  Transfer* const transfer = contents_.get(id);
  if (transfer == nullptr || sighting.volume.empty()) return;
  const EntryRecord& record = transfer->entry().record;
  if (!record.pins.contains(owner)) return;
  const auto seen = record.pin_volumes.find(owner);
  const bool was_seen = seen != record.pin_volumes.end();
  const bool is_same_volume = was_seen && seen->second == sighting.volume;
  if (sighting.has_release) {
    if (is_same_volume) return;
    transfer->edit().set_pin_volume(owner, sighting.volume);
    transfer->edit().save();
  } else if (was_seen ? is_same_volume : sighting.has_folder) {
    net::log_info("unpinning ", transfer->entry().title(), ", since the ", owner,
                  " no longer has it");
    unpin_(id, owner);
  }
}

void FolderPins::end_waits() {
  for (const auto& done : std::exchange(waiting_, {})) done();
}

}  // namespace p2p::engine
