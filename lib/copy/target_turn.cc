#include "copy/target_turn.h"

#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "copy/location.h"
#include "crypto/digest.h"
#include "os/file_system.h"
#include "storage/download/partial_folder.h"

namespace p2p::copy {

Result<std::filesystem::path> take_turn(const std::filesystem::path& place, const Secret& run) {
  const std::string id = chunk_digest(bytes_of(run.reveal() + place.filename().string())).hex();
  const Error taken =
      exists_error(Cause::kInUse, place.string(), " is being written by another host");

  if (!FileSystem::at(place.parent_path() / ".").is_local()) {
    std::filesystem::path beside = place.parent_path() / (".p2p-turn-" + id);
    if (Fd(open(beside.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644))) return beside;
    // sshfs may report an existing file as EPERM, and remembers a removed one until it is opened.
    const int why = errno;
    if (try_open_following(AT_FDCWD, beside).fd || why == EEXIST) return taken;
  }

  // The target may be a mount point, a link to one, or a project's folder in a read-only parent.
  if (FileSystem::at(place).reach != FileSystem::Reach::kNetwork) return std::filesystem::path();
  std::filesystem::path inside =
      place / PartialFolder::name_for(absl::StrCat(PartialFolder::kUpdateName, ".turn-", id));
  const int failure =
      access(inside.c_str(), F_OK) == 0 ? EEXIST : set_unnoticed_folder(inside, true);
  if (failure == EEXIST) return taken;
  return failure == 0 ? inside : std::filesystem::path();
}

void release_turn(const std::filesystem::path& turn) {
  if (!turn.empty() && unlink(turn.c_str()) != 0) set_unnoticed_folder(turn, false);
}

}  // namespace p2p::copy
