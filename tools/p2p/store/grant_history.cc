#include "tools/p2p/store/grant_history.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/hex_id.h"
#include "engine/local_engine.h"
#include "net/log.h"
#include "os/atomic_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "storage/files/folders.h"

namespace p2p::cli {
namespace {

constexpr char kGrantsFolder[] = "grants";
constexpr char kRevokedMark[] = "revoked";

struct GrantFile {
  std::string name;
  agent::GrantId id;
  RecordedGrant grant;

  bool is_outdated() const {
    return !grant.is_revoked && id.has_expired(engine::wall_clock_seconds());
  }
};

// The oldest first. Skips the names that it does not know.
Result<std::vector<GrantFile>> grant_files(const std::filesystem::path& path) {
  const Fd folder = open_folder(path);
  if (!folder) return system_error("open", path, errno);
  P2P_ASSIGN(const std::vector<Listed> names, list_folder(folder, path));
  std::vector<GrantFile> files;
  for (const Listed& each : names) {
    const std::vector<std::string> parts = absl::StrSplit(each.name, '.');
    const auto id = agent::GrantId::parse(parts.front());
    RecordedGrant grant{parts.size() == 3 ? id_of_hex<ContentId>(parts[1]) : std::nullopt,
                        parts.back(), 0, parts.size() == 2 && parts.back() == kRevokedMark};
    if (!id || (!grant.content && !grant.is_revoked)) continue;
    struct stat status {};
    if (fstatat(folder.get(), each.name.c_str(), &status, 0) != 0) {
      if (errno == ENOENT) continue;  // a concurrent command has removed it
      return system_error("stat", path / each.name, errno);
    }
    grant.created = status.st_mtime;
    files.push_back({each.name, *id, std::move(grant)});
  }
  std::ranges::stable_sort(files, {}, [](const GrantFile& file) { return file.grant.created; });
  return files;
}

Status add_grant_file(const std::string& name) {
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder(kGrantsFolder));
  P2P_TRY(write_file_atomically(folder / name, ""));
  P2P_ASSIGN(const std::vector<GrantFile> files, grant_files(folder));
  auto kept = files.size() - std::ranges::count_if(files, &GrantFile::is_outdated);
  for (const GrantFile& file : files) {
    if (!file.is_outdated() && kept <= kMaxRecordedGrants) continue;
    kept -= file.is_outdated() ? 0 : 1;
    unlink((folder / file.name).c_str());
  }
  return {};
}

}  // namespace

void record_grant(const agent::GrantId& id, const ContentId& content, const std::string& key_id) {
  if (const Status added = add_grant_file(absl::StrCat(id.hex(), ".", content.hex(), ".", key_id));
      !added)
    net::log_warn("`p2p grant --list` will not show this grant: " + added.error().message);
}

void record_revocation(const agent::GrantId& id) {
  if (const Status added = add_grant_file(absl::StrCat(id.hex(), ".", kRevokedMark)); !added)
    net::log_warn("the grant is revoked, but this user's record of that is not saved: " +
                  added.error().message);
}

Result<GrantHistory> read_grant_history() {
  GrantHistory history;
  const auto state = state_folder();
  if (!state) return history;  // without a home, nothing was recorded
  P2P_ASSIGN(const bool exists, path_exists(*state / kGrantsFolder));
  if (!exists) return history;
  P2P_ASSIGN(const std::vector<GrantFile> files, grant_files(*state / kGrantsFolder));
  for (const GrantFile& file : files)
    if (file.grant.content) history[file.id] = file.grant;
  for (const GrantFile& file : files)
    if (file.grant.is_revoked) history[file.id].is_revoked = true;
  std::erase_if(history, [](const auto& each) {
    return !each.second.is_revoked && each.first.has_expired(engine::wall_clock_seconds());
  });
  return history;
}

}  // namespace p2p::cli
