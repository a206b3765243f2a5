#include "doctor/host_verdicts.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/too_old.h"

namespace p2p::doctor {
namespace {

constexpr const char* kStartAgent =
    "start it by `systemctl start p2p-agent` or `p2p agent`; its log (`journalctl -u p2p-agent`) "
    "says why it stopped";

std::string key_names(const std::vector<std::string>& hints) {
  return absl::StrCat(hints.size() == 1 ? "key " : "keys ", absl::StrJoin(hints, ", "));
}

Finding judge_libcurl(const HttpFacts& facts) {
  const auto lack = [&](const char* cause, const std::string& what, const std::string& advice) {
    if (facts.is_needed)
      return Finding{"libcurl", Level::kProblem, cause, facts.ca_file, what, advice};
    return Finding{"libcurl", Level::kInfo, cause, facts.ca_file,
                   what + "; only URLs and images need this"};
  };
  if (!facts.library_failure.empty())
    return lack("missing", absl::StrCat(facts.user, " cannot load libcurl"), facts.library_failure);
  if (facts.has_certificates)
    return {"libcurl", Level::kOk, "", facts.ca_file,
            absl::StrCat(facts.user, " has libcurl, and the CA certificates in ", facts.ca_file)};
  if (facts.is_ca_from_variable)
    return lack("no_certificates",
                absl::StrCat("SSL_CERT_FILE of ", facts.user, " names ", facts.ca_file,
                             ", which is unreadable or has no certificate"),
                "point SSL_CERT_FILE to a PEM file of CA certificates, or unset it");
  // Origins may use plain HTTP, and libcurl may be built for a place that is not searched here.
  Finding finding =
      lack("no_certificates", absl::StrCat(facts.user, " finds no CA certificates for HTTPS"),
           "install the package ca-certificates, or set SSL_CERT_FILE");
  finding.level = std::min(finding.level, Level::kWarning);
  return finding;
}

}  // namespace

Finding judge_agent(const AgentFacts& facts) {
  using enum AgentFacts::State;
  const FindingMaker finding{"agent", facts.socket};
  const std::string agent = "the agent at " + facts.socket;
  switch (facts.state) {
    case kRunning:
      break;
    case kAbsent:
      if (facts.is_expected)
        return finding(Level::kProblem, "not_running", agent + " is not running", kStartAgent);
      return {"agent", Level::kInfo, "none", "", "no agent is used, so each command works alone"};
    case kStale:
      return finding(Level::kProblem, "stale_socket",
                     agent + " has died: its socket is there, but nothing listens",
                     absl::StrCat(kStartAgent, ". If none should run, remove the socket"));
    case kForbidden:
      return finding(Level::kProblem, "no_permission", "this user may not open " + facts.socket,
                     "use sudo; or, to control the agent and read all of its store, join the "
                     "socket's group (`sudo usermod -aG p2p $USER`) and log in again");
    case kHangs:
      return finding(Level::kProblem, "timeout", agent + " does not respond",
                     "if `ps` shows it in state T, resume it by `kill -CONT`; in state D its disk "
                     "hangs; otherwise restart it. --no-agent works without it");
    case kFails:
      return finding(Level::kProblem, "error", absl::StrCat(agent, " fails: ", facts.detail),
                     "check that the path is an agent's socket, and read the agent's log");
    case kTooOld:
      return finding(Level::kProblem, "older", too_old_text(agent),
                     "if a later version is installed, restart it: `systemctl restart p2p-agent`");
  }
  if (facts.is_stopping)
    return finding(Level::kWarning, "stopping", agent + " is stopping, and takes no new work",
                   "wait until it has restarted");
  if (facts.version != facts.own_version)
    return finding(Level::kInfo, "other_version",
                   absl::StrCat(agent, " is version ", facts.version, ", and this command is ",
                                facts.own_version),
                   "restart it to finish an upgrade");
  return finding(Level::kOk, "", absl::StrCat(agent, " is running, version ", facts.version));
}

Finding judge_config(const std::string& file, const RestartSettings& in_file,
                     const RestartSettings& running) {
  std::vector<std::string> changed;
  for (const auto& [name, value] : in_file)
    if (const auto used = running.find(name); used != running.end() && used->second != value)
      changed.push_back(name);
  const FindingMaker finding{"config", file};
  if (changed.empty())
    return finding(Level::kOk, "", file + " is a valid configuration of the agent");
  return finding(
      Level::kWarning, "needs_restart",
      absl::StrCat(file, " differs from the running agent in ", absl::StrJoin(changed, ", "),
                   "; the other checks use the agent's old settings"),
      "restart the agent: `systemctl restart p2p-agent`");
}

Findings judge_key(const KeyFacts& facts) {
  Findings findings;
  if (!facts.agent_failure.empty())
    findings.push_back(
        {"key", Level::kProblem, "unusable", "",
         "the agent's key file is unusable: " + facts.agent_failure,
         "restore the file; the agent keeps its last keys, but would not start again"});
  if (facts.is_forbidden && facts.is_agents_file)
    findings.push_back({"key", Level::kUnknown, "no_permission", facts.file,
                        "this user may not read the agent's key file " + facts.file,
                        "run this as root to check it"});
  else if (!facts.failure.empty())
    findings.push_back({"key", Level::kProblem, facts.is_forbidden ? "no_permission" : "unusable",
                        facts.file, facts.failure,
                        facts.is_forbidden
                            ? "give this user read access to the file"
                            : "copy the cluster's key file there from another host"});
  if (!findings.empty()) return findings;

  const std::vector<std::string>& used = facts.agent_hints.value_or(facts.hints);
  if (!facts.hints.empty() && std::find_first_of(used.begin(), used.end(), facts.hints.begin(),
                                                 facts.hints.end()) == used.end())
    return {{"key", Level::kProblem, "differs", facts.file,
             absl::StrCat(facts.file, " has ", key_names(facts.hints), ", but the agent has ",
                          used.empty() ? "no cluster key" : key_names(used)),
             "give both the same key file; commands that use the agent need no --cluster-key"}};
  if (used.empty())
    return {{"key", Level::kInfo, "none", "",
             "no cluster key is set, so each link has its own secret"}};
  const std::string text =
      absl::StrCat(facts.agent_hints ? "the agent" : facts.file, " has cluster ", key_names(used));
  if (used.size() == 1) return {{"key", Level::kOk, "", facts.file, text}};
  return {{"key", Level::kInfo, "rotating", facts.file, text + ", so a key rotation is unfinished",
           "check by `p2p keys list FILE` that all hosts have the same first key, then remove the "
           "old one by `p2p keys remove`"}};
}

Finding judge_disk(const DiskFacts& facts) {
  const auto finding = [&](Level level, const char* cause, const std::string& message,
                           const std::string& advice = "") {
    if (!facts.is_store) level = std::min(level, Level::kWarning);
    return Finding{"disk", level, cause, facts.path, message, advice};
  };
  const std::string place = absl::StrCat(facts.is_store ? "the store " : "the folder ", facts.path);
  if (!facts.failure.empty())
    return finding(
        Level::kProblem, "not_writable",
        absl::StrCat("cannot write to ", place, ": ", facts.failure),
        "check that it exists, its owner and mode, and whether its disk is mounted read-only");
  if (!facts.unusable.empty())
    return finding(Level::kProblem, "unreadable", facts.unusable,
                   "check the file's owner and mode; the agent's log says what fails without it");
  if (facts.free_inodes && *facts.free_inodes < kMinFreeInodes)
    return finding(
        Level::kProblem, "full",
        absl::StrCat("the disk of ", place, " has ", counted(*facts.free_inodes, "free inode")),
        "remove files there; `df -i` shows the inodes");
  if (!facts.free_bytes)
    return finding(Level::kUnknown, "no_size",
                   absl::StrCat("the disk of ", place, " reports no size"));
  const std::uint64_t space = *facts.free_bytes + facts.evictable_bytes;
  std::string text =
      absl::StrCat(place, " has ", format_bytes(*facts.free_bytes), " free on its disk");
  if (space < kMinDiskSpaceBytes)
    return finding(Level::kProblem, "full", text,
                   facts.is_store ? "free some space, or `p2p unpin` or `p2p rm` a content"
                                  : "free some space, or fetch to another disk");
  if (facts.max_bytes > 0 && facts.fixed_bytes >= facts.max_bytes)
    return finding(
        Level::kProblem, "max_size",
        absl::StrCat(place, " is full: ", format_bytes(facts.fixed_bytes),
                     " are pinned or in use, and --max-size is ", format_bytes(facts.max_bytes)),
        "raise --max-size, or `p2p unpin` a content");
  if (space < facts.reserve_bytes)
    return finding(
        Level::kWarning, "below_reserve",
        absl::StrCat(text, ", less than the reserve of ", format_bytes(facts.reserve_bytes),
                     ", so contents are evicted soon after their use"),
        "free some space, or lower the agent's --min-free");
  if (facts.fixed_bytes + facts.evictable_bytes > 0)
    absl::StrAppend(&text, ", and holds ", format_bytes(facts.fixed_bytes + facts.evictable_bytes));
  if (facts.max_bytes > 0)
    absl::StrAppend(&text, "; --max-size is ", format_bytes(facts.max_bytes));
  return finding(Level::kOk, "", text);
}

Finding judge_space(const DiskFacts& facts, std::uint64_t bytes, std::uint64_t present_bytes) {
  const FindingMaker finding{"space", facts.path};
  const std::string size = "the source has " + format_bytes(bytes);
  const std::uint64_t missing = bytes - std::min(bytes, present_bytes);
  if (missing > 0 && facts.max_bytes > 0 && facts.fixed_bytes + bytes > facts.max_bytes)
    return finding(
        Level::kProblem, "max_size",
        absl::StrCat(size, ", but the agent's --max-size is ", format_bytes(facts.max_bytes),
                     ", of which ", format_bytes(facts.fixed_bytes), " are pinned or in use"),
        "raise --max-size, or `p2p unpin` a content. Otherwise a fetch writes only its target, and "
        "--pin fails");
  if (facts.free_bytes && missing > *facts.free_bytes + facts.evictable_bytes)
    return finding(
        facts.is_store ? Level::kProblem : Level::kWarning, "full",
        absl::StrCat(size, ", but the disk of ", facts.path, " has room for only ",
                     format_bytes(*facts.free_bytes + facts.evictable_bytes + present_bytes)),
        facts.is_store ? "free some space, or move the store. Otherwise a fetch writes only its "
                         "target, and --pin fails"
                       : "free some space, or fetch a part by --only");
  return finding(
      Level::kOk, "",
      absl::StrCat(size, missing == 0 ? ", and needs no more room in " : ", and fits into ",
                   facts.path));
}

Findings judge_http(const HttpFacts& facts) {
  Findings findings = {judge_libcurl(facts)};
  for (const HttpFacts::Proxy& proxy : facts.proxies) {
    const std::string text = absl::StrCat(facts.user, " has ", proxy.variable, "=", proxy.url);
    if (proxy.failure.empty())
      findings.push_back({"proxy", Level::kInfo, "set", proxy.url, text});
    else if (facts.route == Route::kCommand)
      findings.push_back({"proxy", Level::kInfo, "unused", proxy.url,
                          text + ", which does not respond, but this URL does not use it"});
    else
      findings.push_back({"proxy",
                          facts.route == Route::kOnlyAgent ? Level::kWarning : Level::kProblem,
                          "unreachable", proxy.url,
                          absl::StrCat(text, ", which does not respond: ", proxy.failure),
                          "start the proxy, or correct or unset the variable"});
  }
  if (facts.mirror.empty() || !facts.library_failure.empty()) return findings;
  if (facts.mirror_failure.empty())
    findings.push_back(
        {"mirror", Level::kOk, "", facts.mirror, "the mirror responds at " + facts.mirror});
  else
    findings.push_back(
        {"mirror", Level::kProblem, "unreachable", facts.mirror,
         absl::StrCat("the mirror at ", facts.mirror, " does not respond: ", facts.mirror_failure),
         "check for firewall rules on this port, and read the agent's log"});
  return findings;
}

Findings judge_subnet(const std::optional<NeighbourOverflow>& overflow) {
  if (!overflow) return {};
  return {{"subnet", Level::kWarning, "neighbour_table", "", overflow->what, overflow->advice}};
}

Findings judge_fuse(const FuseFacts& facts) {
  Findings findings;
  if (facts.failure.empty())
    findings.push_back({"fuse", Level::kOk, "", "", "libfuse3 and /dev/fuse are available"});
  else
    findings.push_back({"fuse", Level::kInfo, "missing", "",
                        "FUSE is not available; only `p2p mount` needs it", facts.failure});
  for (const std::string& folder : facts.dead_mounts)
    findings.push_back({"fuse", Level::kWarning, "dead_mount", folder,
                        absl::StrCat("the process behind the mount at ", folder, " has died"),
                        "run `p2p mount` there again, or `p2p umount` it"});
  return findings;
}

Findings judge_runtimes(const RuntimeFacts& facts) {
  if (!facts.missing_root.empty())
    return {{"runtime", Level::kUnknown, "not_found", facts.missing_root,
             absl::StrCat("--root: the folder ", facts.missing_root, " does not exist"),
             "pass the folder at which the host's files are mounted"}};
  if (facts.has_mirror && facts.runtimes.empty())
    return {{"runtime", Level::kUnknown, "not_found", "",
             "no container runtime is visible from here",
             "in a container, pass the folder with the host's files by --root, or run this on the "
             "host"}};
  const bool is_any_set_up = std::ranges::any_of(facts.runtimes, &RuntimeFacts::Runtime::is_set_up);
  Findings findings;
  for (const RuntimeFacts::Runtime& runtime : facts.runtimes) {
    const auto add = [&](Level level, const char* cause, const std::string& what,
                         const std::string& advice) {
      findings.push_back(
          {"runtime", level, cause, runtime.name, runtime.name + ": " + what, advice});
    };
    if (!facts.has_mirror && (runtime.is_set_up || runtime.has_entries))
      add(Level::kWarning, "no_mirror",
          "set up for a mirror, but none runs, so images come from the registries",
          "start the agent with --images, or run `p2p images setup --undo`");
    else if (!facts.has_mirror)
      add(Level::kInfo, "unused", "p2p is not used, since no agent runs with --images", "");
    else if (!runtime.is_set_up)
      add(is_any_set_up ? Level::kWarning : Level::kProblem, "not_set_up", "the mirror is not used",
          runtime.status);
    else if (runtime.needs_restart)
      add(Level::kProblem, "needs_restart", "the new configuration is not in effect",
          runtime.status);
    else
      add(Level::kOk, "", runtime.status, "");
  }
  return findings;
}

}  // namespace p2p::doctor
