#include "engine/download/peer_search.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"

namespace p2p::engine {
namespace {

// Maximum number of seeders, and of trackers or members, whose failures a message names.
constexpr std::size_t kShownFailures = 3;

// One is named, more are counted.
std::string who(const std::vector<std::string>& each, const std::string& role) {
  return each.size() == 1 ? role + " " + each.front() : counted(each.size(), role);
}

std::string unreachable(const std::vector<std::string>& each, const std::string& role) {
  return who(each, role) + (each.size() == 1 ? " is" : " are") + " unreachable";
}

// A rejected key matters more than a host that is down.
std::string first_of(std::vector<std::string> failures, const std::vector<std::string>& refusing) {
  std::stable_partition(failures.begin(), failures.end(), [&](const std::string& line) {
    return std::ranges::any_of(refusing,
                               [&](const auto& host) { return absl::StrContains(line, host); });
  });
  const std::size_t more = failures.size() - std::min(failures.size(), kShownFailures);
  failures.resize(failures.size() - more);
  return absl::StrCat(absl::StrJoin(failures, "; "),
                      more ? absl::StrCat("; and ", more, " more") : "");
}

}  // namespace

std::string PeerSearch::text() const {
  std::vector<std::string> parts;
  if (!unreadable.empty()) parts.push_back(unreadable + " cannot read its files");
  if (!asked.empty()) parts.push_back("queried " + absl::StrJoin(asked, " and "));
  if (asked_members > 0) parts.push_back("queried " + counted(asked_members, "cluster member"));
  if (is_alone) parts.push_back("no cluster member is responding");
  if (!silent.empty()) parts.push_back(unreachable(silent, "tracker"));
  if (!called.empty()) parts.push_back("querying " + absl::StrJoin(called, " and "));
  if (!silent_seeders.empty()) parts.push_back(unreachable(silent_seeders, "seeder"));
  if (!called_seeders.empty()) parts.push_back("connecting to " + who(called_seeders, "seeder"));
  if (!refusing.empty()) parts.push_back(absl::StrJoin(refusing, " and ") + " rejected the key");
  if (silent_peers > 0)
    parts.push_back(counted(silent_peers, "peer is", "peers are") + " unreachable");
  if (full_peers > 0)
    parts.push_back(counted(full_peers, "peer has", "peers have") + " no free slot");
  return absl::StrJoin(parts, ", ");
}

// The source's answer comes first. Other peers lack the data too, so their failures matter only if
// nothing is known of a source.
std::string PeerSearch::outcome() const {
  std::vector<std::string> parts;
  if (!unreadable.empty()) return unreadable + " cannot read its files";
  if (!mute.empty()) return "the handshake with " + mute + " passed, but no data is arriving";
  if (!seeder_failures.empty()) parts.push_back(first_of(seeder_failures, refusing));
  if (!owner_failures.empty()) parts.push_back(first_of(owner_failures, refusing));
  if (is_alone) parts.push_back("no cluster member is responding");
  if (seeder_failures.empty() && !peer_failures.empty())
    parts.push_back(first_of(peer_failures, {}));
  if (!parts.empty()) return absl::StrJoin(parts, "; ");

  if (peers > 0) return counted(peers, "peer") + " connected, but no data is arriving";
  return asked.empty() && asked_members == 0 ? "no tracker or peer responded"
                                             : text() + ", and found no peer";
}

std::string PeerSearch::advice() const {
  if (!unreadable.empty())
    return absl::StrCat("Check the log of ", unreadable,
                        ", and that its seeded files are still in place.");
  if (!mute.empty())
    return "The path may drop large packets: check its MTU with `ping -M do -s 1472`, and let ICMP "
           "through. Otherwise check that peer's log.";
  if (overflow) return absl::StrCat("Also, ", overflow->what, ": ", overflow->advice, ".");
  if (is_seeder_full)
    return "The seeder runs, and other hosts have its slots. Try again with a longer "
           "--stall-timeout; `p2p doctor` on the seeder shows how fast it sends.";
  if (knows_peers && !has_met_peer && !have_all_failed)
    return "Check that the seeder is running. If it is, neither host can connect to the other: "
           "open the port of one of them in the firewall, or seed from a third host that both can "
           "reach.";
  if (trackers > 0 && have_all_failed)
    return absl::StrCat(
        trackers == 1 ? "Check that the tracker is" : "Check that at least one tracker is",
        " running and reachable from this host.");
  if (trackers == 0 && is_alone)
    return "Pass --join with the address of a running member, and check that this host can reach "
           "its gossip port by UDP.";
  return "Check that the seeder is running and reachable from this host.";
}

// A tracker's refusal already says what to do; that of a seeder or member does not.
const char* PeerSearch::key_advice() const {
  if (is_refused_by_tracker) return "";
  return has_link_secret ? ". Check that the link is complete, including the part after '#', "
                           "and that --cluster-key matches the seeder's"
                         : ". Check that the --cluster-key file has the cluster's current key";
}

}  // namespace p2p::engine
