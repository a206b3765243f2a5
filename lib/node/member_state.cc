#include "node/member_state.h"

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "crypto/datagram.h"
#include "net/log.h"
#include "node/gossip_service.h"
#include "os/file_system.h"
#include "os/host_name.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"

namespace p2p::node {
namespace {

// Of an identity, or of the members that were known: both are far smaller.
constexpr std::uint64_t kMaxStateBytes = 64 * 1024;

// With the epoch of the last start; a new identity if there is no file.
Result<MemberState> read_identity(const std::filesystem::path& path) {
  P2P_ASSIGN(const auto text, read_state_file(path, kMaxStateBytes));
  if (!text) return MemberState{KeyPair::random()};
  const nlohmann::json json = parse_untrusted_json(*text);
  const auto key = Secret::parse(json_text(json, "private_key"));
  if (!key || !json_member(json, "epoch").is_number_unsigned())
    return io_error(path.string(),
                    " is corrupt; remove it, and this host will join as a new member");
  return MemberState{KeyPair::from_private(*key), json["epoch"].get<std::uint64_t>()};
}

// Those that can be read: it is only a hint.
Result<std::vector<Endpoint>> read_known(const std::filesystem::path& path) {
  std::vector<Endpoint> known;
  P2P_ASSIGN(const auto text, read_replaceable_file(path, kMaxStateBytes));
  if (!text) return known;
  const std::vector<std::string> lines = absl::StrSplit(*text, '\n');
  for (const std::string& line : lines)
    if (const auto endpoint = Endpoint::parse(line);
        endpoint && endpoint->is_dialable() && known.size() < kMaxKnownMembers)
      known.push_back(*endpoint);
  return known;
}

Status keep_identity(const std::filesystem::path& file, const MemberState& state) {
  const nlohmann::json json = {{"private_key", state.identity.private_key.reveal()},
                               {"epoch", state.epoch}};
  return write_private_file(file, json_line(json) + "\n", Replace::kYes);
}

std::string name_with_host(std::uint16_t port) { return absl::StrCat(port, "-", host_name()); }

}  // namespace

std::uint64_t clock_ms() {
  return std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1);
}

MemberState passing_member() { return {KeyPair::random(), clock_ms()}; }

MemberState renewed_member(const std::filesystem::path& identity_file) {
  MemberState state = passing_member();
  if (const Status kept = keep_identity(identity_file, state); !kept)
    net::log_warn("cannot save this member's new identity: " + kept.error().message);
  return state;
}

std::string member_name(std::uint16_t port) {
  const auto state = state_folder();
  const std::string own = name_with_host(port);
  return state && may_exist(*state / "members" / (own + ".json")) ? own : absl::StrCat(port);
}

Result<MemberState> open_member_state(std::uint16_t port) {
  if (port == 0 || !state_folder()) return passing_member();
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder("members"));
  std::string name = member_name(port);
  auto lock = lock_file(folder / (name + ".lock"));
  if (!lock && lock.error().code == ErrorCode::kExists && !FileSystem::at(folder).is_local()) {
    name = name_with_host(port);
    lock = lock_file(folder / (name + ".lock"));
  }
  if (!lock && lock.error().code == ErrorCode::kExists) {
    net::log_info("another process uses this host's member identity for port ", port,
                  "; joining as a new member");
    return passing_member();
  }
  if (!lock) return lock.error();
  lock->release();  // until the process ends
  const std::filesystem::path file = folder / (name + ".json");
  P2P_ASSIGN(MemberState state, read_identity(file));
  P2P_ASSIGN(state.epoch, fresh_epoch(clock_ms(), state.epoch));
  P2P_TRY(keep_identity(file, state));
  state.identity_file = file;
  const std::filesystem::path known_file = folder / (name + ".members");
  if (const auto known = read_known(known_file)) {
    state.known_file = known_file;
    state.known = *known;
  } else {
    net::log_warn(known.error().message + "; the list of cluster members is not saved");
  }
  return state;
}

std::vector<Endpoint> known_on_this_host() {
  const IpAddress here = IpAddress::parse("127.0.0.1").value();
  std::vector<Endpoint> found = {{here, kUsualGossipPort}}, kept;
  if (const auto folder = state_folder()) {
    std::error_code error;
    std::filesystem::directory_iterator file(*folder / "members", error);
    for (; !error && file != std::filesystem::directory_iterator(); file.increment(error)) {
      const std::filesystem::path& path = file->path();
      std::uint32_t port = 0;
      if (path.extension() == ".members") {
        if (const auto known = read_known(path))
          kept.insert(kept.end(), known->begin(), known->end());
      } else if (path.extension() == ".json" && absl::SimpleAtoi(path.stem().string(), &port) &&
                 port <= UINT16_MAX) {
        found.push_back({here, static_cast<std::uint16_t>(port)});
      }
    }
  }
  for (const Endpoint& member : kept)
    if (std::find(found.begin(), found.end(), member) == found.end()) found.push_back(member);
  if (found.size() > kMaxKnownMembers) found.resize(kMaxKnownMembers);
  return found;
}

void keep_known(const std::filesystem::path& file, const std::vector<Endpoint>& members) {
  std::string text;
  for (const Endpoint& member : members) absl::StrAppend(&text, member.to_string(), "\n");
  if (const Status written = write_private_file(file, text, Replace::kYes); !written)
    net::log_warn("cannot save the list of cluster members: " + written.error().message);
}

}  // namespace p2p::node
