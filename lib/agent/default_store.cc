#include "agent/default_store.h"

#include <thread>

#include "net/log.h"
#include "os/file_system.h"
#include "os/host_name.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"

namespace p2p::agent {
namespace {

// An agent that has just taken the lock gets this long to write its host's name.
constexpr std::chrono::seconds kClaimTime{1};

}  // namespace

std::filesystem::path host_folder(const std::filesystem::path& state) {
  return state / "agent" / ("host-" + host_name());
}

Result<std::filesystem::path> claim_default_store(Fd& claim) {
  P2P_ASSIGN(const auto folder, make_state_folder("agent"));
  const std::filesystem::path own = host_folder(folder.parent_path());
  P2P_ASSIGN(const bool has_own, path_exists(own));
  if (has_own) return own / "store";
  auto lock = lock_file(folder / "lock");
  const bool is_taken = !lock && lock.error().cause == Cause::kInUse;
  if (is_taken) std::this_thread::sleep_for(kClaimTime);
  P2P_ASSIGN(const auto user, read_state_file(folder / "host", HOST_NAME_MAX));

  // Another name alone is no evidence of another host: laptops and containers change theirs.
  const bool has_other_name = user && user != host_name();
  const auto may_be_shared = [&] {
    return joined_user_folder() && FileSystem::at(folder).reach == FileSystem::Reach::kNetwork;
  };
  if (has_other_name && (is_taken || may_be_shared())) {
    P2P_TRY(make_folder(own, 0700));
    net::log_warn("the host " + *user + " has the default store, so this one now uses " +
                  own.string() + "; if they are the same host, remove that folder");
    return own / "store";
  }
  // The store has a lock of its own, so an agent can start without the claim, as on a full disk.
  if (lock) claim = *std::move(lock);
  if (claim && user != host_name())
    (void)write_private_file(folder / "host", host_name(), Replace::kYes);
  return folder / "store";
}

}  // namespace p2p::agent
