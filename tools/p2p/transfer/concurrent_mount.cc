#include "tools/p2p/transfer/concurrent_mount.h"

#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "mount/mount_point.h"
#include "net/log.h"
#include "tools/p2p/transfer/concurrent_fetch.h"

namespace p2p::cli {
namespace {

// A name beside the folder, which is never created. A lock on the folder would keep its mount busy.
std::filesystem::path lock_place_of(const std::filesystem::path& folder) {
  std::error_code ignored;
  std::filesystem::path place = std::filesystem::absolute(folder, ignored).lexically_normal();
  if (!place.has_filename()) place = place.parent_path();
  return place += ".p2p-mount";
}

// Has all that decides which files a mount shows, and to whom.
std::string key_of_mount(const engine::Request& request, const mount::MountOptions& how) {
  const auto* const stored = std::get_if<engine::StoredSource>(&request.source);
  const std::string source = stored != nullptr          ? stored->text
                             : request.url() != nullptr ? request.url()->url
                                                        : request.link()->content.hex();
  return absl::StrCat(source, variant_of(request.url()), "\n", getuid(), " ", how.allow_others, " ",
                      static_cast<int>(how.restore), " ", static_cast<int>(request.demand), "\n",
                      absl::StrJoin(request.part.only, "\n"), "\n\n",
                      absl::StrJoin(request.part.except, "\n"));
}

bool has_live_mount(const std::filesystem::path& folder) {
  return mount::look_at(folder) == mount::Standing::kMounted;
}

bool is_url_on_demand(const engine::Request& request) {
  return request.url() != nullptr && request.demand == engine::Demand::kOnRead;
}

}  // namespace

MountTurn::MountTurn(const std::filesystem::path& folder, const Job& job,
                     const mount::MountOptions& how)
    : folder_(folder),
      timeout_(job.request.timeout),
      may_join_(is_url_on_demand(job.request) || !has_live_mount(folder)),
      starting_(lock_place_of(folder), "", {}, ""),
      joinable_(lock_place_of(folder), key_of_mount(job.request, how), {}, "") {}

Result<MountTurn::Role> MountTurn::take() {
  if (!starting_.try_take()) {
    net::log_info("waiting for another process that mounts at ", folder_.string());
    P2P_ASSIGN(const bool has_turn,
               await_holder(starting_, timeout_, [this] { return starting_.try_take(); }));
    if (!has_turn) net::log_warn("the other process makes no progress; continuing without it");
  }

  const bool is_same_running = !joinable_.try_take();
  if (!is_same_running || !may_join_ || !has_live_mount(folder_)) return Role::kOwner;
  starting_.release();
  return Role::kJoiner;
}

}  // namespace p2p::cli
