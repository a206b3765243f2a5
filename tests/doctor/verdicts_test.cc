#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "crypto/keys.h"
#include "doctor/fetch_verdicts.h"
#include "doctor/host_verdicts.h"
#include "doctor/network_verdicts.h"

using namespace p2p;
using namespace p2p::doctor;
using Outcome = Contact::Outcome;

namespace {

// "problem refused", for each finding of the check. A warning or problem must say what to do.
std::string verdict(const Findings& findings, const std::string& check) {
  std::string text;
  for (const Finding& finding : findings) {
    CHECK((finding.level < Level::kWarning || !finding.advice.empty()));
    if (finding.check != check) continue;
    text += (text.empty() ? "" : ", ") + nlohmann::json(finding).at("status").get<std::string>();
    if (!finding.cause.empty()) text += " " + finding.cause;
  }
  return text;
}
std::string verdict(const Finding& finding) { return verdict({finding}, finding.check); }

Endpoint at(const char* text) { return *Endpoint::parse(text); }

// An agent at 10.0.0.5, to which its tracker has connected back.
NetworkFacts healthy() {
  NetworkFacts facts;
  facts.key = KeyState::kPresent;
  facts.is_agent = true;
  facts.listen = at("0.0.0.0:7947");
  facts.trackers = {{"tracker:7000"}};
  facts.trackers[0].connect_back = {at("10.0.0.5:7947"), true, true};
  return facts;
}

// Half of 1,000 MB is here, and one complete peer has sent 10 MB in the second of a measurement.
FetchFacts fetch_from_peer() {
  FetchFacts facts{"model"};
  facts.first.has_source = true;
  facts.first.bytes_verified = 500'000'000;
  facts.first.bytes_total = 1'000'000'000;
  facts.first.chunk_bytes = 1'000'000;
  facts.first.peers = {{1, "10.0.0.1", 0, 1}};
  facts.last = facts.first;
  facts.last.peer_bytes = facts.last.peers[0].bytes = 10'000'000;
  return facts;
}

}  // namespace

TEST_CASE("a failing tracker is a problem unless another stands in, and a wrong key always is") {
  NetworkFacts facts = healthy();
  facts.trackers.push_back({"second:7000", Outcome::kTimeout});
  CHECK(verdict(judge_network(facts), "tracker") == "ok, warning timeout");
  facts.trackers[1].outcome = Outcome::kWrongKey;
  CHECK(verdict(judge_network(facts), "tracker") == "ok, problem key_rejected");
  facts.trackers = {{"only:7000", Outcome::kUnresolved}};
  CHECK(verdict(judge_network(facts), "tracker") == "problem dns");
  facts.live_members = 2;
  CHECK(verdict(judge_network(facts), "tracker") == "warning dns");
}

TEST_CASE("a refusal proves nothing if the key could not be read") {
  NetworkFacts facts;
  facts.trackers = {{"tracker:7000", Outcome::kWrongKey}};
  CHECK(verdict(judge_network(facts), "tracker") == "problem key_missing");
  facts.key = KeyState::kUnavailable;
  CHECK(verdict(judge_network(facts), "tracker") == "unknown key_missing");
  facts.trackers.clear();
  CHECK(verdict(judge_network(facts), "tracker") == "unknown none");
}

TEST_CASE("a silent --join address is a problem only for a host that is alone") {
  NetworkFacts facts;
  facts.joins = {{"first:7946", NetworkFacts::Join::State::kSilent}};
  CHECK(verdict(judge_network(facts), "member") == "problem timeout");
  facts.live_members = 3;
  CHECK(verdict(judge_network(facts), "member") == "unknown unlisted, ok");
  facts.members = {{"10.0.0.1:7947", Outcome::kTimeout}};
  CHECK(verdict(judge_network(facts), "member") == "unknown unlisted, problem timeout, ok");
}

TEST_CASE("a failed connect-back is explained by what else is known") {
  NetworkFacts facts = healthy();
  const auto inbound = [&] { return verdict(judge_network(facts), "inbound"); };
  CHECK(inbound() == "ok");
  Contact::ConnectBack& test = *facts.trackers[0].connect_back;
  test.reached = false;
  CHECK(inbound() == "problem firewall");
  SECTION("no agent") {
    facts.is_agent = false;
    CHECK(inbound() == "warning firewall");
  }
  SECTION("NAT") {
    test.is_own_address = false;
    CHECK(inbound() == "warning nat");
  }
  SECTION("another interface") {
    facts.listen = at("10.9.0.5:7947");
    CHECK(inbound() == "unknown other_address");
    facts.key = KeyState::kNone;  // open trackers list only the address that they see
    CHECK(inbound() == "problem wrong_listen");
    facts.announced = {*facts.listen};
    CHECK(inbound() == "unknown other_address");
  }
  SECTION("loopback") {
    facts.listen = at("127.0.0.1:7947");
    CHECK(inbound() == "problem loopback");
  }
  SECTION("one success does not hide it") {
    facts.trackers.push_back(healthy().trackers[0]);
    CHECK(inbound() == "problem firewall");
  }
}

TEST_CASE("without a witness on another host, inbound connections are unknown") {
  NetworkFacts facts = healthy();
  facts.trackers[0].is_local = true;
  CHECK(verdict(judge_network(facts), "inbound") == "unknown same_host");
  facts.trackers[0].connect_back.reset();
  CHECK(verdict(judge_network(facts), "inbound") == "unknown no_witness");
}

TEST_CASE(
    "a link's hosts test inbound connections if no other host can, and never find a problem") {
  NetworkFacts facts = healthy();
  const auto inbound = [&] { return verdict(judge_network(facts), "inbound"); };
  facts.link_witnesses = {{"seeder:7947"}};
  facts.link_witnesses[0].connect_back = {at("10.0.0.5:7947"), false, true};
  CHECK(inbound() == "ok");
  facts.trackers[0].is_local = true;
  CHECK(inbound() == "warning firewall");
  facts.trackers.clear();
  CHECK(inbound() == "warning firewall");
  CHECK_THAT(judge_network(facts).back().message,
             Catch::Contains("accepts no connections") && Catch::Contains("wait for their turn"));

  SECTION("another one connects") {
    facts.link_witnesses.push_back(healthy().trackers[0]);
    CHECK(inbound() == "ok");
  }
  SECTION("it could not tell") {
    facts.is_agent = false;
    facts.link_witnesses[0].connect_back.reset();
    CHECK(inbound() == "unknown no_witness");
  }
}

TEST_CASE("an advertised address may work from outside though it does not from here") {
  NetworkFacts facts = healthy();
  facts.advertised = {{"10.0.0.5:7947", Outcome::kTimeout}};
  CHECK(verdict(judge_network(facts), "inbound") == "ok");
  facts.advertised = {{"192.0.2.1:7947", Outcome::kTimeout}};
  CHECK(verdict(judge_network(facts), "inbound") == "warning wrong_advertise, ok");
  facts.advertised[0].outcome = Outcome::kWrongKey;
  CHECK(verdict(judge_network(facts), "inbound") == "problem wrong_advertise");
}

TEST_CASE("the clock is wrong only if it differs from every witness") {
  NetworkFacts facts = healthy();
  facts.trackers[0].connect_back->clock_lead = -kMaxClockSkewSeconds;
  CHECK(verdict(judge_network(facts), "clock") == "ok");
  --facts.trackers[0].connect_back->clock_lead;
  CHECK(verdict(judge_network(facts), "clock") == "warning skew");
  facts.trackers.push_back(healthy().trackers[0]);
  CHECK(verdict(judge_network(facts), "clock") == "ok");
}

TEST_CASE("the peers of a content") {
  SwarmFacts facts;
  const auto peers = [&] { return verdict(judge_swarm(facts), "peers"); };
  CHECK(peers() == "problem key_missing");
  facts.key = KeyState::kPresent;
  CHECK(peers() == "problem no_lookup");
  facts.has_owner = true;
  CHECK(peers() == "problem no_peers");
  facts.is_blob = true;
  CHECK(peers() == "info no_peers");
  facts.is_blob = false;
  facts.contacts = {{"10.0.0.1:7947", Outcome::kRefused}};
  CHECK(peers() == "problem seeder_down");
  facts.peers = 1;
  CHECK(peers() == "problem peers_unreachable");

  Findings behind_nat = judge_swarm(facts);
  REQUIRE(may_have_manifest(behind_nat));
  judge_manifest(behind_nat, "");
  CHECK(verdict(behind_nat, "peers") == "warning peers_unreachable");

  facts.contacts[0].outcome = Outcome::kOk;
  CHECK(peers() == "warning incomplete");
  facts.complete_peers = 1;
  Findings removed = judge_swarm(facts);
  CHECK(verdict(removed, "peers") == "ok");
  judge_manifest(removed, "timed out");
  CHECK(verdict(removed, "peers") == "problem not_served");
}

TEST_CASE("a missing agent is a problem only where one is expected") {
  CHECK(verdict(judge_agent({})) == "info none");
  CHECK(verdict(judge_agent({.is_expected = true})) == "problem not_running");
}

TEST_CASE("two key files fit if they have any key in common") {
  KeyFacts facts{.file = "key", .hints = {"new", "old"}};
  facts.agent_hints = std::vector<std::string>{"old"};
  CHECK(verdict(judge_key(facts), "key") == "ok");
  facts.agent_hints = facts.hints;
  CHECK(verdict(judge_key(facts), "key") == "info rotating");
  facts.agent_hints = std::vector<std::string>{"old"};
  facts.hints.pop_back();
  CHECK(verdict(judge_key(facts), "key") == "problem differs");
  facts = {.file = "key", .failure = "denied", .is_agents_file = true, .is_forbidden = true};
  CHECK(verdict(judge_key(facts), "key") == "unknown no_permission");
}

TEST_CASE("what the agent can evict counts as space") {
  DiskFacts facts{
      .is_store = true, .free_bytes = kMinDiskSpaceBytes - 1, .reserve_bytes = 2 * kGiB};
  CHECK(verdict(judge_disk(facts)) == "problem full");
  facts.evictable_bytes = kGiB;
  CHECK(verdict(judge_disk(facts)) == "warning below_reserve");
  CHECK(verdict(judge_space(facts, kGiB, 0)) == "ok");
  CHECK(verdict(judge_space(facts, 2 * kGiB, 0)) == "problem full");
  CHECK(verdict(judge_space(facts, 2 * kGiB, kGiB)) == "ok");
  facts.max_bytes = facts.fixed_bytes = kGiB;
  CHECK(verdict(judge_disk(facts)) == "problem max_size");
  CHECK(verdict(judge_space(facts, 1, 0)) == "problem max_size");
}

TEST_CASE("what a host does not use is no problem") {
  HttpFacts http{.library_failure = "install libcurl"};
  CHECK(verdict(judge_http(http), "libcurl") == "info missing");
  http.is_needed = true;
  CHECK(verdict(judge_http(http), "libcurl") == "problem missing");
  CHECK(verdict(judge_fuse({"install fuse3"}), "fuse") == "info missing");
  CHECK(verdict(judge_fuse({"", {"/mnt"}}), "fuse") == "ok, warning dead_mount");

  RuntimeFacts runtimes{false, {{"Docker", false, false, "set it up"}}};
  CHECK(verdict(judge_runtimes(runtimes), "runtime") == "info unused");
  runtimes.has_mirror = true;
  CHECK(verdict(judge_runtimes(runtimes), "runtime") == "problem not_set_up");
  runtimes.runtimes.push_back({"containerd", true, true, "restart it"});
  CHECK(verdict(judge_runtimes(runtimes), "runtime") ==
        "warning not_set_up, problem needs_restart");
}

TEST_CASE("the rate limit of a request is named as the bottleneck") {
  FetchFacts facts = fetch_from_peer();
  facts.last.limits = {.down = 10'000'000};
  CHECK(judge_fetch(facts, {}).cause == "down_limit");
  CHECK(judge_fetch(facts, {}).advice.starts_with("the highest download limit"));
  facts.last.limits = {.down = 50'000'000, .peer_down = 10'000'000};
  CHECK(judge_fetch(facts, {}).cause == "peer_down_limit");
  facts.last.limits = {.down = 50'000'000};
  CHECK(judge_fetch(facts, {}).cause == "peers");
}

TEST_CASE("a fetch that has never received data from its peers is advised to check the MTU") {
  FetchFacts facts = fetch_from_peer();
  facts.first = facts.last;
  CHECK(judge_fetch(facts, {}).advice != kMtuAdvice);
  facts.first.peer_bytes = facts.last.peer_bytes = 0;
  CHECK(judge_fetch(facts, {}).advice == kMtuAdvice);
}

TEST_CASE("a rate limit is the bottleneck only if the wire is at it") {
  const FetchFacts facts = fetch_from_peer();
  CHECK(judge_fetch(facts, {}).cause == "peers");
  CHECK(judge_fetch(facts, {1, {.down = 10'000'000}, 10'000'000}).cause == "down_limit");
  CHECK(judge_fetch(facts, {1, {.down = 50'000'000}, 10'000'000}).cause == "peers");
  CHECK(judge_fetch(facts, {1, {.peer_down = 10'000'000}, 10'000'000}).cause == "peer_down_limit");
  // Compressed data, and the traffic of other fetches.
  CHECK(judge_fetch(facts, {1, {.peer_down = 10'000'000}, 2'000'000}).cause == "peers");
  CHECK(judge_fetch(facts, {1, {.peer_down = 50'000'000}, 90'000'000}).cause == "peers");

  CHECK(verdict(judge_uploads({1, {.up = 1'000'000}, 0, 990'000}), "upload") == "info up_limit");
  CHECK(judge_uploads({1, {.up = 1'000'000}, 0, 100'000}).empty());
  CHECK(verdict(judge_uploads({.sent_chunk_bytes = 1'000'000}), "upload") == "info no_limit");
  CHECK(verdict(judge_uploads({.is_needed_by_peers = true}), "upload") == "info no_limit");
}

TEST_CASE("the disk, the origin and the queue as bottlenecks") {
  FetchFacts facts = fetch_from_peer();
  const auto cause = [&] { return judge_fetch(facts, {}).cause; };
  facts.write_share = kDiskBusy;
  CHECK(cause() == "disk");
  facts.write_share = kDiskBusyWithOrigin;
  CHECK(cause() == "peers");
  facts.last.origin_bytes = 20'000'000;
  CHECK(cause() == "disk");
  facts.write_share = 0.1;
  CHECK(cause() == "origin");
  facts.last.is_queued = true;
  CHECK(cause() == "queue");
}

TEST_CASE("a host that keeps up with the reader of the origin waits for the origin") {
  FetchFacts facts = fetch_from_peer();
  facts.last.is_blob = true;
  facts.last.peers[0].share = 0.501;
  CHECK(judge_fetch(facts, {}).cause == "origin");
  facts.last.peers[0].share = 0.9;
  CHECK(judge_fetch(facts, {}).cause == "peers");
}

TEST_CASE("a fetch without a source is stalled, unless nobody reads it") {
  FetchFacts facts;
  CHECK(verdict(judge_fetch(facts, {})) == "problem no_peers");
  facts.last.origin_failure = "status 503";
  CHECK(verdict(judge_fetch(facts, {})) == "problem origin_failed");
  facts.last.awaits_reads = true;
  CHECK(verdict(judge_fetch(facts, {})) == "info idle");
}

TEST_CASE("a fetch is stalled only after a long silence of a source that it waits for") {
  FetchFacts facts = fetch_from_peer();
  const auto after = [&](double seconds) { return judge_fetch(facts, {seconds}); };
  CHECK(verdict(after(kStalledSeconds)) == "info peers");
  facts.last = facts.first;
  CHECK(verdict(after(kStalledSeconds - 1)) == "info peers");
  CHECK(verdict(after(kStalledSeconds)) == "warning stalled");
  CHECK_THAT(after(kStalledSeconds).message, Catch::Contains("10.0.0.1"));
  SECTION("one byte") { ++facts.last.peer_bytes; }
  SECTION("just begun") { facts.first.peers.clear(); }
  SECTION("queued") { facts.first.is_queued = true; }
  SECTION("the peer has no more") { facts.last.peers[0].share = 0.5; }
  CHECK(verdict(after(kStalledSeconds)) == "info peers");
}

TEST_CASE("a host that the cluster lists as dead is told its UDP port") {
  NetworkFacts facts;
  facts.live_members = 2;
  facts.gossip_port = 7946;
  facts.standing = NetworkFacts::Standing::kDead;
  CHECK(verdict(judge_network(facts), "member") == "problem self_dead, ok");
  CHECK_THAT(judge_network(facts)[0].advice, Catch::Contains("UDP port 7946"));
  facts.standing = NetworkFacts::Standing::kSuspected;
  CHECK(verdict(judge_network(facts), "member") == "warning self_dead, ok");
}

TEST_CASE("an unlisted host is a problem, unless its agent has just started") {
  NetworkFacts facts;
  facts.live_members = 2;
  facts.standing = NetworkFacts::Standing::kUnlisted;
  CHECK(verdict(judge_network(facts), "member") == "problem self_unlisted, ok");
  facts.has_just_started = true;
  CHECK(verdict(judge_network(facts), "member") == "unknown self_unlisted, ok");
}

TEST_CASE("a first member that nobody has joined gets a warning") {
  NetworkFacts facts;
  facts.gossip_port = 7946;
  CHECK(verdict(judge_network(facts), "member") == "warning alone");
}

TEST_CASE("a connect-back to another address does not confirm --advertise") {
  NetworkFacts facts = healthy();
  const auto inbound = [&] { return verdict(judge_network(facts), "inbound"); };
  facts.advertised = {{"172.17.0.1:7947"}};
  CHECK(inbound() == "warning other_address");
  facts.advertised.push_back({"10.0.0.5:7947"});
  CHECK(inbound() == "ok");
  facts.advertised = {{"host.example:7947"}};
  CHECK(inbound() == "ok");
  facts.advertised = {{.address = "127.0.0.1:7947", .is_loopback = true}};
  CHECK(inbound() == "warning wrong_advertise");
  facts.trackers[0].is_local = true;
  CHECK(inbound() == "unknown same_host");
}

TEST_CASE("the witness is the tracker that tested the advertised address") {
  NetworkFacts facts = healthy();
  facts.advertised = {{"10.0.0.5:7947"}};
  facts.trackers.push_back(facts.trackers.front());
  facts.trackers[0].connect_back->dialled = at("10.78.1.1:7947");
  const Findings findings = judge_network(facts);
  CHECK(verdict(findings, "inbound") == "ok");
  for (const Finding& finding : findings) CHECK(finding.subject != "10.78.1.1:7947");
}

TEST_CASE("a store without inodes is full") {
  DiskFacts facts{.is_store = true, .free_bytes = kGiB, .free_inodes = kMinFreeInodes};
  CHECK(verdict(judge_disk(facts)) == "ok");
  facts.free_inodes = kMinFreeInodes - 1;
  CHECK(verdict(judge_disk(facts)) == "problem full");
}

TEST_CASE("a dead proxy is a problem only if a fetch has no other route") {
  HttpFacts facts{.proxies = {{"http_proxy", "http://proxy:3128", "refused"}}};
  CHECK(verdict(judge_http(facts), "proxy") == "problem unreachable");
  facts.route = Route::kOnlyAgent;
  CHECK(verdict(judge_http(facts), "proxy") == "warning unreachable");
  facts.route = Route::kCommand;
  CHECK(verdict(judge_http(facts), "proxy") == "info unused");
}

TEST_CASE("a changed setting needs a restart, unless the command line overrides it") {
  const RestartSettings in_file = {{"tracker", "new"}, {"zone", "a"}};
  CHECK(verdict(judge_config("f", in_file, {{"tracker", "old"}})) == "warning needs_restart");
  CHECK(verdict(judge_config("f", in_file, {{"zone", "a"}})) == "ok");
}

TEST_CASE("a report shows control characters, and no secrets") {
  init_crypto();
  const std::string key = Secret::random().reveal();
  const Finding finding{"fetch", Level::kProblem, "error", key, "a\nok \x1b[2J " + key, key};
  const std::string text = report_text({finding});
  CHECK(std::ranges::count(text, '\n') == 4);
  CHECK(text.find('\x1b') == std::string::npos);
  CHECK((text + nlohmann::json(finding).dump()).find(key) == std::string::npos);
}

TEST_CASE("a load balancer in front of trackers is told from restarts") {
  // Each letter stands for the process that one connection reached.
  const auto verdict_of = [](const std::string& processes) {
    const auto id_of = [](char letter) {
      return *PeerId::from_bytes(Bytes(PeerId::kSize, static_cast<Bytes::value_type>(letter)));
    };
    Contact contact{"tracker.example:7000"};
    contact.peer = id_of(processes.front());
    for (const char letter : processes.substr(1)) contact.later_peers.push_back(id_of(letter));
    NetworkFacts facts;
    facts.trackers = {contact};
    return verdict(judge_network(facts), "tracker");
  };
  for (const char* single : {"a", "aaaa", "abbb", "aabc"}) CHECK(verdict_of(single) == "ok");
  for (const char* several : {"aba", "abca", "abbccb"})
    CHECK(verdict_of(several) == "warning load_balanced");
}

TEST_CASE("a slow source is told from a slow link of this host") {
  FetchFacts facts = fetch_from_peer();
  facts.first.peers.push_back({2, "10.0.0.2", 0, 0.49});
  facts.last.peers.push_back({2, "10.0.0.2", 0, 0.5});
  CHECK_THAT(judge_fetch(facts, {}).message, Catch::Contains("the bottleneck is the source"));

  facts.last.source_has_room = true;
  CHECK(verdict(judge_fetch(facts, {})) == "info link");
  facts.last.source_has_room = false;
  facts.last.peers.back().share = 0.59;
  CHECK(verdict(judge_fetch(facts, {})) == "info link");
}
