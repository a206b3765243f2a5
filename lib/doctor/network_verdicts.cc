#include "doctor/network_verdicts.h"

#include <algorithm>
#include <cstdlib>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "base/too_old.h"
#include "base/units.h"

namespace p2p::doctor {
namespace {

using absl::StrCat;
using Outcome = Contact::Outcome;
using JoinState = NetworkFacts::Join::State;

constexpr const char* kCompareKeys =
    "compare `p2p keys list FILE` on both hosts, and copy the cluster's key file to the one that "
    "differs";
constexpr const char* kNeedKey =
    "run this as a user who may use the agent or read the key, with --cluster-key FILE if need be";
constexpr const char* kCostOfClosedHosts =
    "If most hosts are like this, the source sends each its own copy, and they wait for their turn";

// Makes the problems of the host at `address`. Their messages begin with its role and address.
auto problems_of(const std::string& role, const std::string& address) {
  return [=](const char* cause, const std::string& what, const std::string& advice) {
    return FindingMaker{role, address}(Level::kProblem, cause,
                                       StrCat(role, " ", address, " ", what), advice);
  };
}

// `role` is "tracker", "member", "seeder" or "peer". The caller sets the check.
Finding describe(const Contact& contact, const std::string& role, KeyState key) {
  const auto finding = problems_of(role, contact.address);
  switch (contact.outcome) {
    case Outcome::kOk:
      break;
    case Outcome::kUnresolved:
      return finding("dns", StrCat("cannot be resolved (", contact.detail, ")"),
                     "check the spelling of the name, and this host's DNS");
    case Outcome::kRefused:
      return finding(
          "refused", "refuses the connection",
          StrCat("start the ", role, ", or check its port and that no firewall rejects it"));
    case Outcome::kTimeout:
      return finding("timeout", "does not respond",
                     "check that its host is up, that no firewall drops TCP to this port, and that "
                     "the port is that of its --listen");
    case Outcome::kUnreachable:
      return finding("unreachable", StrCat("is unreachable (", contact.detail, ")"),
                     "check the address, and the route to it");
    case Outcome::kNotP2p:
      return finding("wrong_service",
                     StrCat("does not speak the p2p protocol (", contact.detail, ")"),
                     "use the port of its --listen, not that of --http or of another program");
    case Outcome::kTooOld:
      return FindingMaker{role, contact.address}(
          Level::kProblem, "older", too_old_text(StrCat(role, " ", contact.address)),
          "until it is upgraded, this host and that one refuse each other");
    case Outcome::kRejected:
      return finding("rejected", StrCat("rejects lookups (", contact.detail, ")"),
                     "check that the address is a tracker's, and not an agent's or a seeder's");
    case Outcome::kOpenCluster:
      return finding("key_unexpected", "has no cluster key, but this host has one",
                     StrCat("start the ", role, " with the same --cluster-key"));
    case Outcome::kWrongKey:
      if (key == KeyState::kPresent)
        return finding("key_rejected", "does not accept this host's cluster key", kCompareKeys);
      Finding missing = finding("key_missing", "requires a cluster key",
                                "pass the cluster's key file by --cluster-key, or set cluster-key "
                                "in the agent's configuration");
      if (key == KeyState::kUnavailable) {
        missing.level = Level::kUnknown;
        missing.advice = kNeedKey;
      }
      return missing;
  }
  return {role, Level::kOk, "", contact.address, StrCat(role, " ", contact.address, " responds")};
}

void soften(Finding& finding) { finding.level = std::min(finding.level, Level::kWarning); }

bool any_ok(const std::vector<Contact>& contacts) {
  return std::ranges::any_of(contacts, &Contact::is_ok);
}

// A tracker draws a new id at each start, so an id that returns after another one proves that two
// processes share the address.
bool is_load_balanced(const Contact& tracker) {
  std::vector<PeerId> seen{tracker.peer};
  for (const PeerId& id : tracker.later_peers) {
    if (id == seen.back()) continue;
    if (std::ranges::count(seen, id) > 0) return true;
    seen.push_back(id);
  }
  return false;
}

// This is only a warning, since plain transfers work if the trackers share a store.
Finding describe_load_balanced(const std::string& address) {
  return FindingMaker{"tracker", address}(
      Level::kWarning, "load_balanced",
      StrCat(address,
             " leads to several trackers, by a load balancer or round-robin DNS, so each tracker "
             "sees only some hosts"),
      "give each tracker its own address, and repeat --tracker on all hosts; a shared --store is "
      "enough for transfers, but not for rollouts or replicas");
}

// An outage is no problem while another tracker or member stands in. A wrong key does not pass.
Findings judge_trackers(const std::vector<Contact>& trackers, KeyState key, bool has_other_owner) {
  Findings findings;
  for (const Contact& tracker : trackers) {
    Finding& finding =
        findings.emplace_back(is_load_balanced(tracker) ? describe_load_balanced(tracker.address)
                                                        : describe(tracker, "tracker", key));
    if ((has_other_owner || any_ok(trackers)) && !finding.cause.starts_with("key_"))
      soften(finding);
  }
  return findings;
}

Finding judge_join(const NetworkFacts::Join& join, KeyState key) {
  const auto finding = problems_of("member", join.address);
  switch (join.state) {
    case JoinState::kAlive:
    case JoinState::kSelf:
      break;
    case JoinState::kUnresolved:
      return describe({join.address, Outcome::kUnresolved, "name lookup failed"}, "member", key);
    case JoinState::kRefused:
      return finding("refused", "is not running: nothing listens at this UDP port",
                     "start it, or check that --join has the port of its --gossip");
    case JoinState::kDead:
      return finding("dead", "is suspected or declared dead by the cluster",
                     "check that it runs; `p2p members` shows since when");
    case JoinState::kSilent:
      Finding silent = finding("timeout", "does not respond, and members ignore a wrong key",
                               "check that it runs, that no firewall drops UDP to this port, and "
                               "that both hosts have the same --cluster-key");
      if (key == KeyState::kUnavailable) silent.level = Level::kUnknown;
      return silent;
  }
  return {"member", Level::kOk, "", join.address,
          StrCat("member ", join.address,
                 join.state == JoinState::kSelf ? " is this host" : " responds")};
}

Findings judge_standing(const NetworkFacts& facts) {
  using enum NetworkFacts::Standing;
  if (facts.standing == kAlive || facts.live_members == 0) return {};
  const std::string advice =
      StrCat("allow UDP port ", facts.gossip_port,
             " in this host's firewall and security group, in both directions; if the agent has "
             "just started or is short of CPU, check again");
  if (facts.standing == kUnlisted)
    return {{"member", facts.has_just_started ? Level::kUnknown : Level::kProblem, "self_unlisted",
             "", "the cluster does not list this host", advice}};
  const bool is_dead = facts.standing == kDead;
  return {{"member", is_dead ? Level::kProblem : Level::kWarning, "self_dead", "",
           StrCat("the cluster lists this host as ", is_dead ? "dead" : "suspected",
                  ": members get no response from its UDP port ", facts.gossip_port),
           advice}};
}

Findings judge_members(const NetworkFacts& facts) {
  Findings findings = judge_standing(facts);
  for (const NetworkFacts::Join& join : facts.joins) {
    Finding& finding = findings.emplace_back(judge_join(join, facts.key));
    if (facts.live_members > 0 || any_ok(facts.trackers)) soften(finding);
    // Such an address may be a load balancer, or a member's second interface.
    if (facts.live_members > 0 && join.state == JoinState::kSilent)
      finding = FindingMaker{"member", join.address}(
          Level::kUnknown, "unlisted", StrCat("the cluster lists no member at ", join.address),
          "unless it is a load balancer, compare it with `p2p members`");
  }
  for (const Contact& member : facts.members) {
    if (member.is_ok()) continue;
    Finding& finding = findings.emplace_back(describe(member, "member", facts.key));
    if (member.outcome == Outcome::kTooOld) continue;
    finding.message += "; it is alive over UDP, but lookups need TCP";
    if (any_ok(facts.members) || any_ok(facts.trackers)) soften(finding);
  }
  if (facts.failed_members > 0)
    findings.push_back(
        {"member", Level::kInfo, "dead", "",
         StrCat("the cluster has ", counted(facts.failed_members, "member"), " suspected or dead"),
         "`p2p members` lists them"});
  if (facts.live_members > 0)
    findings.push_back({"member", Level::kOk, "", "",
                        StrCat("the cluster has ", counted(facts.live_members, "live member"),
                               " besides this process")});
  return findings;
}

std::optional<Finding> judge_loopback(const NetworkFacts& facts,
                                      const std::vector<Contact>& owners) {
  const auto is_elsewhere = [](const Contact& owner) {
    return owner.is_ok() && !owner.is_loopback;
  };
  const bool is_cluster_elsewhere = std::ranges::any_of(owners, is_elsewhere);
  // With --advertise, a proxy or a tunnel may forward to loopback.
  if (!facts.listen->address.is_loopback() || !facts.advertised.empty() ||
      (!is_cluster_elsewhere && !owners.empty()))
    return std::nullopt;
  const std::string address = facts.listen->to_string();
  return FindingMaker{"inbound", address}(
      is_cluster_elsewhere ? Level::kProblem : Level::kWarning, "loopback",
      StrCat("p2p listens at ", address, ", which other hosts cannot reach"),
      StrCat("listen on all addresses: --listen :", facts.listen->port));
}

// This host reaches each address of its own, so that proves nothing about other hosts. A name may
// resolve differently there, and is not judged.
std::optional<Finding> judge_untested_advertise(const NetworkFacts& facts,
                                                const std::vector<Contact>& owners) {
  if (facts.advertised.empty() || std::ranges::any_of(facts.advertised, [](const Contact& each) {
        return !each.is_ok() || !Endpoint::parse(each.address);
      }))
    return std::nullopt;
  const std::string& address = facts.advertised.front().address;
  const FindingMaker finding{"inbound", address};
  const Contact* witness = nullptr;
  bool is_cluster_elsewhere = false;
  for (const Contact& owner : owners) {
    if (!owner.is_ok() || owner.is_local) continue;
    is_cluster_elsewhere = true;
    if (!owner.connect_back || !owner.connect_back->reached) continue;
    const std::string tested = owner.connect_back->dialled.to_string();
    if (std::ranges::count(facts.advertised, tested, &Contact::address) > 0) return std::nullopt;
    witness = &owner;
  }
  if (is_cluster_elsewhere && std::ranges::all_of(facts.advertised, &Contact::is_loopback))
    return finding(Level::kWarning, "wrong_advertise",
                   StrCat("--advertise is ", address, ", which other hosts cannot reach"),
                   "set --advertise to an address that they can reach, or remove it");
  if (witness == nullptr) return std::nullopt;
  return finding(
      Level::kWarning, "other_address",
      StrCat("--advertise is ", address, ", but ", witness->address,
             " sees and tested this host at ", witness->connect_back->dialled.to_string()),
      "unless peers use another network, correct or remove --advertise; to test it, seed "
      "a file here and run `p2p doctor LINK` on another host");
}

Finding judge_connect_back(const NetworkFacts& facts, const Contact& owner) {
  const Contact::ConnectBack& test = *owner.connect_back;
  const std::string target = test.dialled.to_string();
  const FindingMaker finding{"inbound", target};
  const std::string success = StrCat(owner.address, " connected to this host at ", target);
  if (test.reached && !owner.is_local) return finding(Level::kOk, "", success, "");
  if (test.reached)
    return finding(Level::kUnknown, "same_host",
                   success + ", but it runs on this host, so no firewall was tested", "");
  const std::string failure = StrCat(owner.address, " cannot connect to this host at ", target);
  if (!facts.announced.empty() && std::ranges::count(facts.announced, test.dialled) == 0)
    return finding(Level::kUnknown, "other_address",
                   failure + ", but peers use the address of --advertise, which it may not test",
                   "");
  if (!test.is_own_address)
    return finding(Level::kWarning, "nat",
                   StrCat(failure,
                          ", which is the address of a NAT or proxy. This host accepts no "
                          "connections from outside, so it can fetch only from its own network and "
                          "from hosts that accept connections, and serves few others. ",
                          kCostOfClosedHosts),
                   "forward that TCP port to this host");
  const bool listens_elsewhere =
      !facts.listen->address.is_any() && facts.listen->address != test.dialled.address;
  if (listens_elsewhere && facts.key != KeyState::kNone && !facts.listen->address.is_loopback())
    return finding(Level::kUnknown, "other_address",
                   failure + ", but peers use the address of --listen, which it may not test", "");
  if (listens_elsewhere)
    return finding(Level::kProblem, "wrong_listen",
                   StrCat(failure, ", since p2p listens only at ", facts.listen->to_string()),
                   StrCat("listen on all addresses: --listen :", facts.listen->port));
  if (facts.listen->port != test.dialled.port)
    return finding(Level::kProblem, "wrong_advertise",
                   StrCat(failure, ", and p2p listens at port ", facts.listen->port),
                   "correct the port of --advertise, or forward it");
  const std::string closed =
      StrCat(failure,
             ". This host accepts no connections, so it can fetch only from hosts that do, and "
             "serves few others. ",
             kCostOfClosedHosts);
  const std::string other_cause =
      StrCat(". If all hosts report this, ", owner.address,
             " may be barred from opening connections, which affects only this test");
  if (facts.is_agent)
    return finding(Level::kProblem, "firewall", closed,
                   StrCat("allow TCP port ", test.dialled.port,
                          " in this host's firewall and security group", other_cause));
  return finding(
      Level::kWarning, "firewall", closed,
      "allow a TCP port in this host's firewall, and pass it by --listen :PORT" + other_cause);
}

// One success counts for more than any failure, since a busy seeder may be too slow to connect. A
// failure is only a warning, since this host can still fetch from the link's hosts.
std::optional<Finding> judge_link_witnesses(const NetworkFacts& facts) {
  const auto rank = [](const Contact& each) {
    const auto& test = each.connect_back;
    return std::tuple(test.has_value(), !each.is_local, test && test->reached);
  };
  const auto best = std::ranges::max_element(facts.link_witnesses, {}, rank);
  if (best == facts.link_witnesses.end() || !best->connect_back || best->is_local)
    return std::nullopt;

  Finding finding = judge_connect_back(facts, *best);
  soften(finding);
  return finding;
}

Findings judge_inbound(const NetworkFacts& facts, const std::vector<Contact>& owners) {
  if (!facts.listen_failure.empty())
    return {{"inbound", Level::kWarning, "cannot_listen", "", facts.listen_failure}};
  if (!facts.listen) return {};
  if (const auto loopback = judge_loopback(facts, owners)) return {*loopback};
  Findings findings;
  for (const Contact& address : facts.advertised) {
    const auto confirms = [&](const Contact& owner) {
      return owner.connect_back && owner.connect_back->reached &&
             owner.connect_back->dialled.to_string() == address.address;
    };
    if (address.is_ok() || std::ranges::any_of(owners, confirms)) continue;
    const Finding why = describe(address, "address", KeyState::kNone);
    const bool is_other_process = address.outcome == Outcome::kWrongKey;
    // Many NATs do not forward a connection from the inside to their public address.
    const bool is_certain =
        is_other_process || address.is_local || address.outcome == Outcome::kUnresolved;
    findings.push_back(
        {"inbound", is_certain ? Level::kProblem : Level::kWarning, "wrong_advertise",
         address.address,
         StrCat("--advertise does not lead to this process: ",
                is_other_process ? "another p2p process is at " + address.address : why.message),
         StrCat("set --advertise to an address at which other hosts reach port ",
                facts.listen->port, " of this host, or remove it",
                is_certain ? "" : "; behind NAT, test it from outside by `p2p doctor LINK`")});
  }
  if (has_problem(findings)) return findings;
  if (const auto untested = judge_untested_advertise(facts, owners)) return {*untested};

  // A host that runs elsewhere is the better witness, of those one that failed, and then one that
  // tested an advertised address.
  const Contact* witness = nullptr;
  const auto rank = [&facts](const Contact& owner) {
    const std::string tested = owner.connect_back->dialled.to_string();
    return std::tuple(!owner.is_local, !owner.connect_back->reached,
                      std::ranges::count(facts.advertised, tested, &Contact::address) > 0);
  };
  for (const Contact& owner : owners)
    if (owner.connect_back && (witness == nullptr || rank(owner) > rank(*witness)))
      witness = &owner;
  const std::optional<Finding> by_link = judge_link_witnesses(facts);
  if (witness != nullptr) {
    findings.push_back(judge_connect_back(facts, *witness));
    if (by_link && findings.back().level == Level::kUnknown && witness->is_local)
      findings.back() = *by_link;
  } else if (by_link) {
    findings.push_back(*by_link);
  } else if (facts.is_agent || !owners.empty() || !facts.link_witnesses.empty()) {
    findings.push_back(
        {"inbound", Level::kUnknown, "no_witness", facts.listen->to_string(),
         StrCat("not tested whether peers can connect to this host: ",
                any_ok(owners)                 ? "the trackers and members that respond are busy"
                : facts.link_witnesses.empty() ? "that takes a tracker or member that responds"
                                               : "the link's trackers and seeders are on this "
                                                 "host, unreachable or busy"),
         "seed a file here, and run `p2p doctor LINK` on another host"});
  }
  return findings;
}

// The owner that differs least counts, since another one's own clock may be wrong.
Findings judge_clock(const std::vector<Contact>& owners) {
  const Contact* best = nullptr;
  const auto skew = [](const Contact& owner) { return std::abs(owner.connect_back->clock_lead); };
  for (const Contact& owner : owners)
    if (owner.connect_back && !owner.is_local && (best == nullptr || skew(owner) < skew(*best)))
      best = &owner;
  if (best == nullptr) return {};
  if (skew(*best) <= kMaxClockSkewSeconds)
    return {
        {"clock", Level::kOk, "", best->address, "the clock agrees with that of " + best->address}};
  return {{"clock", Level::kWarning, "skew", best->address,
           StrCat("the clock is ", format_duration(std::chrono::seconds(skew(*best))),
                  best->connect_back->clock_lead > 0 ? " behind" : " ahead of", " that of ",
                  best->address),
           "synchronize both by NTP; certificates and object stores need the right time"}};
}

Finding judge_unreachable_peers(const SwarmFacts& facts) {
  const Contact& first = facts.contacts.front();
  Finding finding = describe(first, facts.peers > 0 ? "peer" : "seeder", facts.key);
  finding.check = "peers";
  if (first.outcome == Outcome::kWrongKey && facts.has_link_secret) {
    finding.level = Level::kProblem;
    finding.cause = "secret_rejected";
    finding.message = first.address + " does not accept the link's secret";
    finding.advice = "copy the whole link again, and check that this host still serves the content";
  } else if (first.outcome == Outcome::kWrongKey) {
    return finding;
  } else if (facts.peers == 0) {
    finding.cause = "seeder_down";
    finding.message += ", and no other peer is known";
    finding.advice +=
        "; also check this host's outbound firewall, or seed another copy by `p2p seed PATH --link "
        "LINK`";
  } else {
    finding.cause = "peers_unreachable";
    finding.message = StrCat("the content is at ", counted(facts.peers, "peer"),
                             ", but this host can connect to none: ", finding.message);
    finding.advice =
        "run `p2p doctor` on that peer: it may have stopped, or need an open port or "
        "another --advertise; also check that this host's firewall allows outbound TCP to that "
        "port";
  }
  return finding;
}

Finding judge_peers(const SwarmFacts& facts) {
  const FindingMaker finding{"peers"};
  if (facts.key == KeyState::kUnavailable && !facts.has_link_secret)
    return finding(Level::kUnknown, "key_missing", "the lookup of peers may need a cluster key",
                   kNeedKey);
  if (facts.key == KeyState::kNone && !facts.has_link_secret && !facts.is_blob)
    return finding(Level::kProblem, "key_missing",
                   "the link has no secret after '#', and this host has no cluster key",
                   "copy the whole link again, or pass the --cluster-key of its cluster");
  const auto reached =
      static_cast<std::size_t>(std::ranges::count_if(facts.contacts, &Contact::is_ok));
  if (facts.is_complete && !facts.read.failure.empty())
    return finding(reached == 0 ? Level::kProblem : Level::kWarning, "cannot_serve",
                   "this host cannot serve it: its files are missing, unreadable or changed",
                   "the agent's log names the file; restore it, or seed the content again");
  if (!facts.read.failure.empty())
    return finding(Level::kProblem, "cannot_serve",
                   "no peer sends a sample chunk: " + facts.read.failure, kCannotServeAdvice);
  if (!facts.read.mute_peer.empty() && !facts.is_complete)
    return finding(
        facts.read.bytes ? Level::kWarning : Level::kProblem, "no_data",
        StrCat("the handshake with ", facts.read.mute_peer, " passes, but no data arrives"),
        kMtuAdvice);
  if (facts.is_like_grant && facts.contacts.empty() && facts.key != KeyState::kPresent)
    return finding(
        Level::kUnknown, "key_missing",
        "no peer was found, but the link may be a grant, which needs the cluster key",
        "if it is from `p2p grant`, run this as root on the agent's host, or in its pod");
  if (facts.is_complete && reached == 0)
    return finding(Level::kOk, "",
                   "this host has all of it, and reaches no other peer that has it");
  if (facts.is_blob && facts.contacts.empty())
    return finding(Level::kInfo, "no_peers",
                   "no peer is known to have it, so it comes from its origin");
  if (facts.contacts.empty() && facts.has_owner)
    return finding(Level::kProblem, "no_peers", "no peer has the content",
                   "start its seeder, or seed another copy by `p2p seed PATH --link LINK`; check "
                   "that the seeder uses the same trackers and cluster key");
  if (facts.contacts.empty())
    return finding(Level::kProblem, "no_lookup",
                   facts.lookup_failure.empty() ? "no tracker or member answers the lookup of peers"
                                                : facts.lookup_failure,
                   "repair the trackers or members, or name one by --tracker or --join; members "
                   "need UDP in both directions");
  if (reached == 0) {
    Finding unreachable = judge_unreachable_peers(facts);
    if (facts.is_blob) soften(unreachable);
    return unreachable;
  }
  const auto example = std::ranges::find_if(facts.contacts, &Contact::is_ok);
  const std::string text =
      StrCat(facts.peers == 0 ? "only the link names a seeder"
                              : StrCat(counted(facts.peers, "peer"), " listed, ",
                                       facts.complete_peers, " with all of it"),
             "; connected to ", reached, " of ", facts.contacts.size(), " tried, such as ",
             example->address, facts.read.has_chunk ? "; a sample chunk arrived intact" : "");
  if (facts.peers > 0 && facts.complete_peers == 0 && !facts.is_blob && !facts.is_complete)
    return finding(Level::kWarning, "incomplete", text,
                   "a fetch completes only if they have all chunks among them; start a seeder");
  return finding(Level::kOk, "", text);
}

}  // namespace

Findings judge_network(const NetworkFacts& facts) {
  Findings findings = judge_trackers(facts.trackers, facts.key, facts.live_members > 0);
  append(findings, judge_members(facts));
  const bool has_none = facts.trackers.empty() && facts.joins.empty() && facts.live_members == 0;
  // A process that lacks the agent's key may lack its other settings too.
  if (has_none && facts.key == KeyState::kUnavailable)
    findings.push_back({"tracker", Level::kUnknown, "none", "",
                        "no tracker or member is known to this command",
                        "name them by --tracker or --join, or pass the agent's --config"});
  else if (has_none && facts.gossip_port != 0)
    findings.push_back(
        {"member", Level::kWarning, "alone", "", "this member knows no other live member",
         StrCat("start the others with --join and this host's address, and allow UDP port ",
                facts.gossip_port, " in both directions")});
  else if (has_none)
    findings.push_back({"tracker", Level::kInfo, "none", "",
                        "no tracker or member is configured, so only links say where peers are"});
  std::vector<Contact> owners = facts.trackers;
  owners.insert(owners.end(), facts.members.begin(), facts.members.end());
  append(findings, judge_inbound(facts, owners));
  append(findings, judge_clock(owners));
  return findings;
}

Findings judge_swarm(const SwarmFacts& facts) {
  const Finding peers = judge_peers(facts);
  Findings findings = judge_trackers(facts.trackers, facts.key, facts.has_owner);
  for (Finding& finding : findings) {
    finding.message = "the link's " + finding.message;
    if (peers.level == Level::kOk) soften(finding);
  }
  findings.push_back(peers);
  return findings;
}

bool may_have_manifest(const Findings& of_swarm) {
  return std::ranges::any_of(of_swarm, [](const Finding& finding) {
    return finding.check == "peers" &&
           (finding.level == Level::kOk || finding.cause == "incomplete" ||
            finding.cause == "peers_unreachable");
  });
}

void judge_manifest(Findings& of_swarm, const std::string& failure) {
  for (Finding& finding : of_swarm) {
    if (finding.check != "peers") continue;
    if (finding.cause == "peers_unreachable" && failure.empty()) {
      soften(finding);
      finding.message += "; a peer connected to this host instead";
    } else if (finding.cause != "peers_unreachable" && !failure.empty()) {
      finding = FindingMaker{"peers"}(
          Level::kProblem, "not_served",
          "peers accept the connection, but none sent the content's manifest: " + failure,
          "check `p2p list` on the seeder, or seed the content again");
    }
  }
}

}  // namespace p2p::doctor
