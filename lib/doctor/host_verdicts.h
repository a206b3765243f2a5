// Judges what was observed of this host: its agent, key, disk, libraries and runtimes. No I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/units.h"
#include "doctor/finding.h"
#include "os/neighbour_table.h"

namespace p2p::doctor {

// A disk with less space than this counts as full.
inline constexpr std::uint64_t kMinDiskSpaceBytes = 4 * kMiB;
// And so does one with fewer free inodes. A content needs several.
inline constexpr std::uint64_t kMinFreeInodes = 8;

struct AgentFacts {
  enum class State { kRunning, kTooOld, kAbsent, kStale, kForbidden, kHangs, kFails };
  State state = State::kAbsent;
  std::string socket = {};
  bool is_expected = false;  // its socket is named, or a file configures it
  bool is_stopping = false;
  std::string detail = {};                     // of kFails
  std::string version = {}, own_version = {};  // of kRunning
};
Finding judge_agent(const AgentFacts& facts);

// For each setting that takes a restart: its value in the file, or "" if the file has none.
using RestartSettings = std::map<std::string, std::string>;
// `running` leaves out what the agent's command line overrides.
Finding judge_config(const std::string& file, const RestartSettings& in_file,
                     const RestartSettings& running);

struct KeyFacts {
  std::string file = {};  // empty if this command has none
  std::string failure = {};
  bool is_agents_file = false;  // and may be closed to this user, so `is_forbidden` is no fault
  bool is_forbidden = false;
  std::vector<std::string> hints = {};
  std::optional<std::vector<std::string>> agent_hints = std::nullopt;  // if an agent reports them
  std::string agent_failure = {};
};
Findings judge_key(const KeyFacts& facts);

struct DiskFacts {
  std::string path = {};
  bool is_store = false;     // of a running agent; otherwise a fetch may well write elsewhere
  std::string failure = {};  // why nothing can be written there
  std::optional<std::uint64_t> free_bytes = std::nullopt;
  std::uint64_t reserve_bytes = 0, max_bytes = 0;  // 0: none
  std::uint64_t fixed_bytes = 0;                   // of contents that are pinned or in use
  std::uint64_t evictable_bytes = 0;
  std::optional<std::uint64_t> free_inodes = std::nullopt;
  std::string unusable = {};  // why the agent runs without one of the store's state files
};
Finding judge_disk(const DiskFacts& facts);
// `facts` leave out the content itself, of which `present_bytes` are stored already.
Finding judge_space(const DiskFacts& facts, std::uint64_t bytes, std::uint64_t present_bytes);

// The process that reaches a URL's server. The command and the agent may use different proxies.
enum class Route { kNone, kCommand, kOnlyAgent };

struct HttpFacts {
  struct Proxy {
    std::string variable, url;  // without credentials
    std::string failure = {};
  };
  bool is_needed = false;  // by the mirror, or by the source
  std::string user = {};   // "the agent" or "this command"
  std::string library_failure = {};
  std::string ca_file = {};  // empty if the system has none
  bool is_ca_from_variable = false, has_certificates = false;
  std::vector<Proxy> proxies = {};
  std::string mirror = {}, mirror_failure = {};
  Route route = Route::kNone;  // to the source, if `user` is this command
};
Findings judge_http(const HttpFacts& facts);

// Empty without an overflow.
Findings judge_subnet(const std::optional<NeighbourOverflow>& overflow);

struct FuseFacts {
  std::string failure = {};
  std::vector<std::string> dead_mounts = {};
};
Findings judge_fuse(const FuseFacts& facts);

struct RuntimeFacts {
  struct Runtime {
    std::string name;
    bool is_set_up = false, needs_restart = false;
    std::string status = {};   // says what to do
    bool has_entries = false;  // of a set-up, perhaps for other registries
  };
  bool has_mirror = false;
  std::vector<Runtime> runtimes = {};
  std::string missing_root = {};  // --root, if it is no folder
};
Findings judge_runtimes(const RuntimeFacts& facts);

}  // namespace p2p::doctor
