#include "tools/p2p/last_word.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <map>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/units.h"
#include "net/log.h"
#include "node/link_owners.h"
#include "os/key_file.h"
#include "os/private_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/gossip_options.h"
#include "tools/p2p/observer.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

using net::NameClient;

// Who publishes says so again before that, if only to confirm it.
constexpr auto kStale = std::chrono::hours(24 * 30);

constexpr Duration kForEver = std::chrono::hours(24 * 365);
// A tracker may hear of a name from the store that it shares with others just after its answer.
constexpr Duration kStoreAnswers = std::chrono::milliseconds(300);

struct Owners {
  Secret psk;
  NameLink link;  // with the members that own the name among the trackers
};

Result<Owners> owners_of(net::SteppedLoop& loop, const NameLink& link,
                         const std::string& cluster_key, Duration patience) {
  P2P_ASSIGN(const Keyring keys, read_cluster_keys(cluster_key));
  Owners owners{keys.empty() ? open_tracker_key() : keys[0], link};
  if (link.members.empty()) return owners;
  P2P_ASSIGN(net::GossipConfig config, observer_of({}, link.members, keys));
  Observer observer(loop, std::move(config), patience);
  if (const Status joined = observer.join(); !joined) {
    if (link.trackers.empty()) return joined.error();
    net::log_warn(joined.error().message);
    return owners;
  }
  P2P_ASSIGN(const auto members, observer.owners_of(link.key().swarm()));
  for (const gossip::ClaimPtr& member : members)
    owners.link.trackers.push_back({member->endpoint.address.to_string(), member->service_port});
  if (owners.link.trackers.empty())
    return Error{ErrorCode::kUnreachable,
                 "no member of the cluster keeps names: run `p2p node` on some hosts"};
  return owners;
}

bool all_answer(const NameClient& client, const NameLink& link) {
  return std::ranges::all_of(link.trackers, [&](const HostPort& tracker) {
    return client.answer(tracker) != NameClient::Answer::kNone;
  });
}

// Until all have answered, and `is_enough` so long after the first. Nobody is waited for longer
// than kOtherTrackers after that: it may be off.
Status wait_for_answers(net::SteppedLoop& loop, const NameClient& client, const NameLink& link,
                        Duration patience, const std::function<bool(Duration waited)>& is_enough) {
  Time answered_at = kNever;
  P2P_TRY(loop.run_until(net::Loop::now() + patience, [&] {
    if (!client.any(NameClient::Answer::kAgrees)) return all_answer(client, link);
    answered_at = std::min(answered_at, net::Loop::now());
    const Duration waited = net::Loop::now() - answered_at;
    return waited > kOtherTrackers || (all_answer(client, link) && is_enough(waited));
  }));
  return {};
}

Error nobody_answers(const NameClient& client, const NameLink& link) {
  return Error{ErrorCode::kUnreachable, why_silent(client, link)};
}

Result<std::vector<HostReport>> hosts_of(net::SteppedLoop& loop, NameClient& client,
                                         Duration patience) {
  std::map<SignerId, HostReport> latest;
  bool is_done = false;
  client.ask_reports(
      false,
      [&](const HostReport& report) {
        const auto [known, is_new] = latest.try_emplace(report.host, report);
        if (!is_new && report.since > known->second.since) known->second = report;
      },
      [&] { is_done = true; });
  P2P_TRY(loop.run_until(net::Loop::now() + patience, [&] { return is_done; }));
  std::vector<HostReport> hosts;
  hosts.reserve(latest.size());
  for (auto& [host, report] : latest) hosts.push_back(std::move(report));
  std::ranges::sort(hosts, {}, &HostReport::name);
  return hosts;
}

std::optional<NameWord> word_in(const std::filesystem::path& file) {
  const auto bytes = read_whole_file(file, kMaxNameWordBytes);
  auto word = bytes ? NameWord::decode(bytes_of(*bytes)) : Result<NameWord>(Error{});
  return word ? std::optional(*std::move(word)) : std::nullopt;
}

}  // namespace

std::optional<NameWord> read_kept_word(const std::filesystem::path& file, const NameLink& link) {
  auto word = word_in(file);
  if (!word || word->swarm() != link.key().swarm() || !word->is_genuine()) return std::nullopt;
  return word;
}

bool keeps_another_name(const std::filesystem::path& file, const NameLink& link) {
  const auto word = word_in(file);
  return word && word->swarm() != link.key().swarm();
}

Status keep_word(const std::filesystem::path& file, const NameWord& word) {
  return write_private_file(file, std::string(text_of(word.encode())), Replace::kYes);
}

Result<net::NameClientConfig> follower_config(const NameLink& link,
                                              const std::string& cluster_key) {
  P2P_ASSIGN(const Keyring keys, read_cluster_keys(cluster_key));
  net::NameClientConfig config{link, keys.empty() ? open_tracker_key() : keys[0]};
  config.is_closed = !keys.empty();
  config.spread = net::kTrackerSpread;
  P2P_ASSIGN(auto membership, membership_of({}, link.members, cluster_key, {}));
  if (membership) {
    config.gossip = std::move(membership->config);
    config.identity = membership->identity;
  }
  return config;
}

std::string why_silent(const NameClient& client, const NameLink& link) {
  if (client.any(NameClient::Answer::kAgrees)) return "";
  const char* const who = link.members.empty()    ? "tracker"
                          : link.trackers.empty() ? "member"
                                                  : "tracker or member";
  if (client.any(NameClient::Answer::kTooOld))
    return absl::StrCat("each ", who, " that answers for ", link.name,
                        " is of a version that keeps no names: upgrade them first");
  const std::vector<std::string> failures = client.failures();
  return absl::StrCat("no ", who, " answers for ", link.name,
                      failures.empty() ? "" : ": " + absl::StrJoin(failures, "; "));
}

std::int64_t seconds_since_1970() {
  return std::chrono::duration_cast<std::chrono::seconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}

Result<NameLink> read_name_link(const std::string& argument) {
  P2P_ASSIGN(const std::string text, read_link_text(argument));
  return NameLink::parse(text);
}

Result<LastWord> last_word(net::SteppedLoop& loop, const NameLink& link,
                           const std::string& cluster_key, Duration patience,
                           std::optional<NameWord> known, bool hosts) {
  P2P_ASSIGN(const Owners owners, owners_of(loop, link, cluster_key, patience));
  LastWord last;
  if (known) {
    if (const auto releases = ReleaseList::of(*known, link.secret)) last.releases = *releases;
    last.word = known;
  }
  net::NameClientConfig config{owners.link, owners.psk};
  config.known = std::move(known);
  NameClient client(loop.loop(), std::move(config),
                    [&](const NameWord& word, const ReleaseList& said) {
                      last = {word, said, {}};
                    });
  P2P_TRY(wait_for_answers(loop, client, owners.link, patience,
                           [&](Duration waited) { return last.word || waited > kStoreAnswers; }));
  if (!client.any(NameClient::Answer::kAgrees)) return nobody_answers(client, link);
  if (hosts) {
    P2P_ASSIGN(last.hosts, hosts_of(loop, client, patience));
  }
  client.stop();
  return last;
}

Status say_word(net::SteppedLoop& loop, const NameLink& link, const std::string& cluster_key,
                const NameWord& word, Duration patience) {
  P2P_ASSIGN(const Owners owners, owners_of(loop, link, cluster_key, patience));
  bool is_outdone = false;
  net::NameClientConfig config{owners.link, owners.psk};
  config.known = word;
  NameClient client(loop.loop(), std::move(config),
                    [&](const NameWord&, const ReleaseList&) { is_outdone = true; });
  P2P_TRY(wait_for_answers(loop, client, owners.link, patience, [](Duration) { return true; }));
  if (is_outdone)
    return Error{ErrorCode::kExists,
                 absl::StrCat("somebody has published ", link.name,
                              " at the same time, or with a later key; look at it by `p2p "
                              "releases`, and run this again")};
  if (!client.any(NameClient::Answer::kAgrees)) return nobody_answers(client, link);
  for (const HostPort& owner : owners.link.trackers)
    if (client.answer(owner) != NameClient::Answer::kAgrees)
      net::log_warn(owner.to_string() + " has not heard of it yet; followers will tell it");
  client.stop();
  return {};
}

Link link_of(const Release& release, const NameLink& name) {
  return {release.content, name.trackers, {}, release.secret, name.members};
}

Result<Link> read_content_link(const std::string& argument, const std::string& cluster_key,
                               Duration patience, std::uint64_t number) {
  P2P_ASSIGN(const std::string text, read_link_text(argument));
  if (!is_meant_as_name_link(text)) {
    if (number == 0) return read_link(text);
    return Error{ErrorCode::kUsage,
                 "--release is for the link of a name; this one names a single content"};
  }
  P2P_ASSIGN(const NameLink link, NameLink::parse(text));
  net::SteppedLoop loop;
  P2P_ASSIGN(const LastWord last,
             last_word(loop, link, cluster_key, patience > Duration::zero() ? patience : kForEver));
  const Release* release = number == 0 ? last.releases.current() : last.releases.find(number);
  if (release == nullptr)
    return Error{ErrorCode::kUsage,
                 last.releases.current() == nullptr
                     ? "nothing has been published as " + link.name + " yet"
                     : absl::StrCat("there is no release ", number, " of ", link.name,
                                    " any more, or not yet; `p2p releases` lists them")};
  if (const std::string warning = stale_text(link.name, last.releases); !warning.empty())
    net::log_warn(warning);
  net::log_info(absl::StrCat(link.name, " release ", release->number,
                             release->note.empty() ? "" : ": " + release->note));
  return link_of(*release, link);
}

std::string stale_text(const std::string& name, const ReleaseList& releases) {
  const std::chrono::seconds age(seconds_since_1970() - releases.confirmed);
  if (age <= kStale) return "";
  return absl::StrCat("the publisher of ", name, " has not confirmed it for ", format_duration(age),
                      ": there may be a later release that no tracker here knows of, or a clock "
                      "is wrong");
}

}  // namespace p2p::cli
