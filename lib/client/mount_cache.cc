#include "client/mount_cache.h"

#include <fcntl.h>

#include "absl/strings/str_cat.h"
#include "agent/fetch_service.h"
#include "agent/store_service.h"
#include "base/hex_id.h"
#include "base/too_old.h"
#include "client/agent_engine.h"
#include "engine/cache/catalog.h"
#include "engine/cache/retention.h"
#include "net/log.h"
#include "os/disk_space.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "storage/download/partial_folder.h"

namespace p2p::client {
namespace {

namespace fs = std::filesystem;

// Another mount may hold the store's lock for this long without a socket, while it starts or ends.
constexpr Duration kHandoverTimeout = std::chrono::seconds(5);

std::string store_name_of(const engine::Source& source) {
  const auto* const url = std::get_if<engine::UrlSource>(&source);
  if (url == nullptr) return std::get<engine::LinkSource>(source).content.hex();
  return url->sha256.value_or(sha256_of(bytes_of(url->url))).hex();
}

// Version 0.1.0 kept the manifest and the partial folder at the top. A crash between the two
// renames is repaired by the next call.
Status migrate_store(const fs::path& store) {
  const std::string partial = PartialFolder::name_for(PartialFolder::kData);
  const fs::path entry = store / "contents" / store.filename();
  std::error_code failure;
  if (!fs::exists(store / partial, failure)) return {};
  P2P_ASSIGN(const Fd lock, lock_file(store / partial / "lock"));
  // A cache that 0.1.0 has used after a later version has data in both layouts.
  if (fs::exists(entry / partial, failure) || fs::exists(entry / PartialFolder::kData, failure))
    return {};
  fs::create_directories(entry, failure);
  for (const std::string& name : {std::string("manifest"), partial})
    if (rename((store / name).c_str(), (entry / name).c_str()) != 0 && errno != ENOENT)
      return system_error("move", store / name, errno);
  return {};
}

// Evicts the least recently mounted stores first.
void evict_unused_stores(const fs::path& folder, const engine::Shortage& shortage) {
  std::vector<engine::Kept> unused;
  std::error_code failure, ignored;
  for (fs::directory_iterator each(folder, failure), end; !failure && each != end;
       each.increment(failure)) {
    const auto id = id_of_hex<ContentId>(each->path().filename().string());
    if (!id || each->is_symlink(ignored) || !fs::exists(each->path() / "lock", ignored) ||
        !lock_file(each->path() / "lock"))
      continue;
    const auto used = each->last_write_time(ignored);
    if (ignored) continue;
    const auto idle = fs::file_time_type::clock::now() - used;
    const Time touched = net::Loop::now() - std::chrono::duration_cast<Duration>(idle);
    unused.push_back({.content = *id,
                      .disk_bytes = disk_bytes_of(each->path() / "contents"),
                      .idle_seconds = idle / std::chrono::seconds(1),
                      .touched = touched});
  }
  const auto victims =
      shortage.spared_bytes
          ? engine::to_restore_reserve(unused, shortage.bytes, *shortage.spared_bytes)
          : engine::free_space(unused, {}, {.missing_bytes = shortage.bytes, .free_bytes = 0});
  if (!victims) return;
  for (const ContentId& id : *victims) {
    const fs::path store = folder / id.hex();
    const auto lock = lock_file(store / "lock");
    if (!lock) continue;
    net::log_info("evicting the unused mount cache ", store.string(), shortage.reason);
    // The lock file stays, since another mount may be about to take it.
    if (const Status removed = remove_tree(store / "contents"); !removed)
      net::log_warn(removed.error().message);
  }
}

}  // namespace

MountCache::MountCache(net::Loop& loop, const fs::path& folder, const engine::Source& source,
                       StartEngine start)
    : loop_(loop), store_(folder / store_name_of(source)), start_(std::move(start)) {}

// By descriptor, since the store's path is too long for a socket's address.
fs::path MountCache::socket() const {
  return absl::StrCat("/proc/self/fd/", store_fd_.get(), "/socket");
}

Result<engine::Engine*> MountCache::find_engine() {
  const Time deadline =
      std::min(std::exchange(deadline_, kNever), net::Loop::now() + kHandoverTimeout);
  const Status hosted = control_ ? Status() : try_to_host();
  if (hosted) return engine_.get();
  if (hosted.error().code != ErrorCode::kExists) return hosted.error();
  auto client = Client::at(socket());
  if (!client && client.error().cause == Cause::kUnsupported)
    return too_old_error("another mount of this content", ErrorCode::kExists);
  if (client) {
    if (!engine_)
      net::log_info(
          "another mount is fetching this content into the same cache; its network settings "
          "apply while it runs");
    engine_ = std::make_unique<AgentEngine>(loop_, *std::move(client));
    return engine_.get();
  }
  if (net::Loop::now() >= deadline)
    return Error{engine_ ? ErrorCode::kUnreachable : ErrorCode::kExists,
                 absl::StrCat("another process has this content mounted from ", store_.string(),
                              " and does not share its cache; use its "
                              "mount point, or pass another --cache"),
                 Cause::kInUse};
  deadline_ = deadline;
  return nullptr;
}

void MountCache::stop(std::function<void()> done) {
  engine_ ? engine_->stop(Duration::zero(), std::move(done)) : loop_.post(std::move(done));
}

Status MountCache::try_to_host() {
  if (!store_fd_) {
    std::error_code failure;
    fs::create_directories(store_.parent_path(), failure);
    if (failure) return system_error("create the cache", store_.parent_path(), failure.value());
    P2P_TRY(make_folder(store_, 0700));
    store_fd_ = Fd(::open(store_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!store_fd_) return system_error("open the folder", store_, errno);
  }
  {
    P2P_ASSIGN(const Fd lock, lock_file(store_ / "lock"));
    P2P_TRY(migrate_store(store_));
  }
  engine::EngineConfig config;
  config.cache = store_;
  config.reclaim = [folder = store_.parent_path()](const engine::Shortage& shortage) {
    evict_unused_stores(folder, shortage);
  };
  P2P_ASSIGN(auto local, start_(std::move(config)));
  control_ = std::make_unique<agent::Control>(loop_);
  agent::serve_fetches(*control_, *local);
  agent::serve_store(*control_, *local);
  engine_ = std::move(local);
  if (const Status shared = control_->listen(socket()); !shared)
    net::log_warn("other mounts cannot share this cache: " + shared.error().message);
  return {};
}

}  // namespace p2p::client
