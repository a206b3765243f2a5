#include "doctor/network_probes.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <string>

#include "agent/grant.h"
#include "content/blob.h"
#include "content/link.h"
#include "content/zeros.h"
#include "crypto/digest.h"
#include "crypto/keyring.h"
#include "net/sockets/address.h"
#include "net/sockets/udp_silence.h"
#include "node/lookup_client.h"
#include "node/node.h"
#include "node/own_address.h"

namespace p2p::doctor {
namespace {

using node::LookupClient;

// Limits on the extra connections to each tracker, which detect a load balancer.
constexpr int kBalancerProbes = 10;
constexpr Duration kBalancerProbeTime = std::chrono::seconds(3);

// A datagram socket can be connected to any address, and leaves from the address itself if that is
// one of this host's.
bool is_this_host(const IpAddress& address) {
  return address.is_loopback() || net::source_address({address, 1}) == address;
}

bool is_same_socket(const Endpoint& a, const Endpoint& b) {
  return a == b || (a.port == b.port && is_this_host(a.address) && is_this_host(b.address));
}

HostPort host_port_of(const Endpoint& endpoint) {
  return {endpoint.address.to_string(), endpoint.port};
}

KeyState key_state_of(const NetworkSetup& setup) {
  if (!setup.keys.empty()) return KeyState::kPresent;
  return setup.is_key_unavailable ? KeyState::kUnavailable : KeyState::kNone;
}

// Contacts several addresses at once.
class Prober {
 public:
  Prober(net::SteppedLoop& loop, const NetworkSetup& setup)
      : loop_(loop), setup_(setup), client_(loop.loop(), node::kProbeSwarm, config_of(setup)) {}

  net::Transport& transport() { return client_.transport(); }

  // The open key goes last, to tell an owner without a key from one with another key.
  void add_owner(std::vector<Contact>& results, const HostPort& where,
                 const std::optional<tracker::ConnectBack>& connect_back = std::nullopt) {
    LookupClient::Options options{setup_.keys.secrets(), false, connect_back};
    options.psks.push_back(open_tracker_key());
    add(results, where, std::move(options));
  }
  void add_peer(std::vector<Contact>& results, const HostPort& where, std::vector<Secret> psks) {
    add(results, where, {std::move(psks), true});
  }
  // A witness need not answer the lookup: a seeder lists only the peers of its own contents.
  void add_witness(std::vector<Contact>& results, const HostPort& where, const Secret& psk,
                   const tracker::ConnectBack& connect_back) {
    LookupClient::Options options{setup_.keys.secrets(), false, connect_back};
    options.psks.push_back(psk);
    add(results, where, std::move(options));
    pending_.back().is_witness = true;
  }

  // Appends a contact for each address that was added since the last call.
  Status run() {
    const auto is_done = [this](const Pending& each) {
      return client_.answer(each.question) && !client_.trace(each.question).awaits_connect_back;
    };
    // A name's first address may time out, and so may an owner's connect-back.
    const Duration longest = setup_.timeout + net::ConnectionTimeouts().handshake;
    P2P_TRY(loop_.run_until(net::Loop::now() + longest,
                            [&] { return std::ranges::all_of(pending_, is_done); }));
    for (const Pending& each : std::exchange(pending_, {}))
      each.results->push_back(contact_of(each));
    return {};
  }

 private:
  struct Pending {
    std::vector<Contact>* results;
    HostPort where;
    std::size_t question;
    Time began;
    bool is_witness = false;
  };

  static net::TransportConfig config_of(const NetworkSetup& setup) {
    net::TransportConfig config = node::short_messages();
    config.accepted_psks = {setup.probe_psk};
    config.timeouts.handshake = config.timeouts.slow_handshake = setup.timeout;
    return config;
  }

  void add(std::vector<Contact>& results, const HostPort& where, LookupClient::Options options) {
    const Time now = net::Loop::now();
    pending_.push_back({&results, where, client_.ask({where}, std::move(options)), now});
  }

  Contact::Outcome outcome_of(const Pending& pending) const {
    using enum Contact::Outcome;
    const auto& answer = client_.answer(pending.question);
    const LookupClient::Trace& trace = client_.trace(pending.question);
    if (!trace.is_resolved) return kUnresolved;
    if (!answer) return kTimeout;
    if (*answer)
      return !setup_.keys.empty() && trace.opened->psk == open_tracker_key() ? kOpenCluster : kOk;
    const Error& error = answer->error();
    if (trace.opened) return kRejected;
    if (error.code == ErrorCode::kRefused) return kWrongKey;
    if (error.cause == Cause::kUnsupported) return kTooOld;
    if (trace.answered - pending.began >= setup_.timeout) return kTimeout;
    if (error.cause == Cause::kConnectionRefused) return kRefused;
    const bool hung_up = error.cause == Cause::kConnectionLost;
    return hung_up || error.code == ErrorCode::kMalformed ? kNotP2p : kUnreachable;
  }

  Contact contact_of(const Pending& pending) const {
    const auto& answer = client_.answer(pending.question);
    const LookupClient::Trace& trace = client_.trace(pending.question);
    Contact contact{pending.where.to_string(), outcome_of(pending)};
    if (!answer || !*answer) contact.detail = answer ? answer->error().message : "timed out";
    const auto address = trace.opened ? Result<IpAddress>(trace.opened->remote.address)
                                      : IpAddress::parse(pending.where.host);
    if (trace.opened) contact.remote = trace.opened->remote;
    if (trace.opened) contact.peer = trace.opened->peer;
    contact.is_local = address && is_this_host(*address);
    contact.is_loopback = address && address->is_loopback();
    if (const auto& result = trace.connect_back; result && (contact.is_ok() || pending.is_witness))
      contact.connect_back = {result->dialled, result->reached,
                              is_this_host(result->dialled.address), trace.clock_lead};
    return contact;
  }

  net::SteppedLoop& loop_;
  const NetworkSetup& setup_;
  LookupClient client_;
  std::vector<Pending> pending_;
};

// Fills Contact::later_peers. `trackers` has a contact for each tracker of `setup`.
Status probe_balancers(Prober& prober, const NetworkSetup& setup, std::vector<Contact>& trackers) {
  const Time deadline = net::Loop::now() + std::min(setup.timeout, kBalancerProbeTime);
  std::vector<std::vector<Contact>> later(trackers.size());
  for (int round = 0; round < kBalancerProbes && net::Loop::now() < deadline; ++round) {
    for (std::size_t i = 0; i < trackers.size(); ++i)
      if (trackers[i].is_ok()) prober.add_owner(later[i], setup.trackers[i]);
    P2P_TRY(prober.run());
  }

  for (std::size_t i = 0; i < trackers.size(); ++i)
    for (const Contact& contact : later[i])
      if (contact.is_ok()) trackers[i].later_peers.push_back(contact.peer);
  return {};
}

void add_link_witnesses(Prober& prober, const NetworkSetup& setup, const Link& link,
                        const tracker::ConnectBack& connect_back, std::vector<Contact>& results) {
  const auto add = [&](std::vector<HostPort> hosts, const Secret& psk) {
    std::erase_if(
        hosts, [&](const HostPort& host) { return std::ranges::count(setup.trackers, host) > 0; });
    hosts.resize(std::min(hosts.size(), kMaxLinkWitnesses));
    for (const HostPort& host : hosts) prober.add_witness(results, host, psk, connect_back);
  };

  add(link.trackers, open_tracker_key());
  add(link.seeders, link.secret.value_or(open_tracker_key()));
}

// A name that is not resolved in time has no endpoints.
Result<std::vector<std::vector<Endpoint>>> resolve_all(net::SteppedLoop& loop,
                                                       const std::vector<HostPort>& names,
                                                       Duration timeout) {
  struct State {
    std::vector<std::vector<Endpoint>> endpoints;
    std::size_t done = 0;
  };
  const auto state = std::make_shared<State>();
  state->endpoints.resize(names.size());
  for (std::size_t i = 0; i < names.size(); ++i)
    loop.loop().resolve(names[i], [state, i](const Result<std::vector<Endpoint>>& found) {
      if (found) state->endpoints[i] = *found;
      ++state->done;
    });
  P2P_TRY(loop.run_until(net::Loop::now() + timeout, [&] { return state->done == names.size(); }));
  return state->endpoints;
}

Endpoint own_listener(const NetworkSetup& setup) {
  if (!setup.listen->address.is_any()) return *setup.listen;
  return {*IpAddress::parse("127.0.0.1"), setup.listen->port};
}

// Earlier runs of the agent may be listed as dead at the same address.
NetworkFacts::Standing standing_of(const node::MemberList& list,
                                   const std::function<bool(const Endpoint&)>& is_own) {
  using enum NetworkFacts::Standing;
  NetworkFacts::Standing standing = kUnlisted;
  for (const auto& member : list.members) {
    if (!is_own(member.claim->endpoint) || member.status == gossip::MemberStatus::kLeft) continue;
    if (member.status == gossip::MemberStatus::kAlive) return kAlive;
    if (standing != kSuspected) standing = gossip::is_live(member.status) ? kSuspected : kDead;
  }
  return standing;
}

// Returns the TCP addresses of a few live members, preferably on other hosts, and of those that are
// too old.
Result<std::vector<HostPort>> probe_members(net::SteppedLoop& loop, const NetworkSetup& setup,
                                            NetworkFacts& facts) {
  using enum NetworkFacts::Join::State;
  P2P_ASSIGN(const auto resolved, resolve_all(loop, setup.join, setup.timeout));
  node::QueryConfig config{setup.keys, {}, {}, setup.timeout};
  for (std::size_t i = 0; i < resolved.size(); ++i)
    if (!resolved[i].empty()) config.join.push_back(setup.join[i]);
  if (setup.own_member) config.join.push_back(*setup.own_member);
  node::MemberList list;
  if (!config.join.empty()) {
    auto found = node::list_members(loop, config, {});
    if (!found && found.error().code == ErrorCode::kInterrupted) return found.error();
    if (found) list = *std::move(found);
  }
  const auto own = Endpoint::parse(setup.own_member ? setup.own_member->to_string() : "");
  const auto is_own = [&](const Endpoint& endpoint) {
    return own && is_same_socket(*own, endpoint);
  };

  for (std::size_t i = 0; i < resolved.size(); ++i) {
    // is_udp_silent() blocks for a moment, so a cancellation is looked for in between.
    P2P_TRY(loop.run_until(kNever, [] { return true; }));
    const std::vector<Endpoint>& endpoints = resolved[i];
    const auto has_member = [&](bool is_alive) {
      return std::ranges::any_of(list.members, [&](const auto& member) {
        const auto is_there = [&](const Endpoint& each) {
          return is_same_socket(each, member.claim->endpoint);
        };
        return (member.status == gossip::MemberStatus::kAlive) == is_alive &&
               std::ranges::any_of(endpoints, is_there);
      });
    };
    facts.joins.push_back(
        {setup.join[i].to_string(), endpoints.empty()                        ? kUnresolved
                                    : std::ranges::all_of(endpoints, is_own) ? kSelf
                                    : has_member(true)                       ? kAlive
                                    : !net::is_udp_silent(endpoints.front()) ? kRefused
                                    : has_member(false)                      ? kDead
                                                                             : kSilent});
  }

  if (own) {
    facts.gossip_port = own->port;
    facts.standing = standing_of(list, is_own);
  }

  std::vector<HostPort> remote, local;
  for (const auto& member : list.members) {
    const Endpoint& endpoint = member.claim->endpoint;
    if (is_own(endpoint) || member.status == gossip::MemberStatus::kLeft) continue;
    const bool is_alive = member.status == gossip::MemberStatus::kAlive;
    ++(is_alive ? facts.live_members : facts.failed_members);
    if (is_alive && member.claim->service_port != 0 && remote.size() < kMaxProbedMembers)
      (is_this_host(endpoint.address) ? local : remote)
          .push_back(host_port_of({endpoint.address, member.claim->service_port}));
  }
  remote.insert(remote.end(), local.begin(), local.end());
  remote.resize(std::min(remote.size(), kMaxProbedMembers));

  P2P_ASSIGN(const auto too_old, node::find_too_old_members(loop, setup.keys, list));
  for (const HostPort& member : too_old)
    if (std::ranges::count(remote, member) == 0) remote.push_back(member);
  return remote;
}

// No chunk is ever verified, so no seeder reports the probe as a complete fetch.
class NoStore : public ChunkReader, public ChunkWriter {
 public:
  Status read(ChunkIndex, std::uint32_t, MutableBytes) const override { return refusal(); }
  Status write_chunk(ChunkIndex, ByteView) override { return refusal(); }

 private:
  static Error refusal() { return io_error("the probe stores no data"); }
};

// Tests whether peers can send a content's data. A seeder whose files are gone still announces the
// content and sends its manifest, so only a request for a chunk shows the fault.
//
// Requests one chunk, verifies it and discards it. A seeder chooses that chunk, and prefers one
// that it has failed to send. `keys` are used if the link has no secret. Fails only with
// kInterrupted.
Result<ReadFacts> probe_read(net::SteppedLoop& loop, const Link& link, const Keyring& keys,
                             const std::vector<Endpoint>& peers, Duration timeout) {
  ReadFacts facts;
  Bytes encoded;
  std::string problem;
  node::SessionHandlers handlers;
  handlers.on_manifest = [&](Bytes received) { encoded = std::move(received); };
  handlers.on_store_failed = [&](const Error&) { facts.has_chunk = true; };
  handlers.on_source_failed = [](const Error&) {};
  handlers.on_problem = [&](const std::string& who, peer::Problem kind, ChunkIndex chunk) {
    if (kind != peer::Problem::kStuck) problem = node::problem_text(who, kind, chunk);
  };
  const Secret& psk = link.secret ? *link.secret : keys[0];
  node::SessionConfig config{{link.content}, swarm_id_of(link.content, psk), psk};
  config.schedule.max_window_bytes = 1;  // one chunk at a time
  net::TransportConfig transport = node::transport_config({});
  if (!link.secret) transport.accepted_psks = keys.secrets();
  node::Node node(loop.loop(), std::move(transport));
  node::SwarmSession& session = node.host(std::move(config), std::move(handlers)).session();
  session.tell(&peer::Session::add_seeders, peers);

  const Time deadline = net::Loop::now() + timeout;
  const auto have_all_answered = [&] {
    return session.core().peers_met() + session.failures().size() >= peers.size();
  };
  P2P_TRY(loop.run_until(deadline, [&] {
    return !encoded.empty() || (have_all_answered() && session.core().neighbours() == 0);
  }));
  if (auto decoded = decode_manifest(encoded)) {
    const auto manifest = std::make_shared<const Manifest>(*std::move(decoded));
    const Bitfield zeros = zero_chunks(*manifest);
    facts.bytes = manifest->layout().total_bytes - bytes_of_chunks(manifest->layout(), zeros);
    if (!zeros.all()) {  // or there is no chunk to request
      Bitfield wanted(zeros.size(), true);
      wanted -= zeros;
      const auto store = std::make_shared<NoStore>();
      session.start(std::make_shared<net::ContentIo>(net::ContentIo{
                        manifest, manifest->layout(), store, store, std::move(encoded)}),
                    Bitfield(zeros.size()), zeros.none() ? Bitfield() : wanted);
      const auto has_source = [&] { return session.core().has_useful_neighbour(); };
      P2P_TRY(loop.run_until(
          deadline, [&] { return facts.has_chunk || (have_all_answered() && !has_source()); }));
      if (!facts.has_chunk && !has_source()) facts.failure = problem;
    }
  }
  facts.mute_peer = session.mute_peer();
  node.stop();
  P2P_TRY(loop.run_until(net::Loop::now() + node::kGoodbye, [&] { return node.has_said_all(); }));
  return facts;
}

}  // namespace

Result<NetworkFacts> probe_network(net::SteppedLoop& loop, const NetworkSetup& setup,
                                   const std::optional<Link>& link) {
  NetworkFacts facts{.key = key_state_of(setup),
                     .is_agent = setup.is_agent,
                     .has_just_started = setup.has_just_started,
                     .listen = setup.listen};
  P2P_ASSIGN(const auto members, probe_members(loop, setup, facts));

  Prober prober(loop, setup);
  if (setup.listen && !setup.is_agent) {
    const Status listens = prober.transport().listen(*setup.listen);
    facts.listen = listens ? std::optional(prober.transport().local()) : std::nullopt;
    if (!listens) facts.listen_failure = listens.error().message;
  }
  std::optional<tracker::ConnectBack> connect_back;
  if (facts.listen) {
    const std::vector<HostPort> addresses = node::own_addresses(setup.advertised, *facts.listen);
    connect_back = {*SwarmId::from_bytes(setup.probe_psk.view()), addresses.front().port};
    for (std::size_t i = 0; i < setup.advertised.size(); ++i)
      prober.add_peer(facts.advertised, addresses[i], {setup.probe_psk});
    if (!setup.advertised.empty() && !setup.keys.empty())
      facts.announced = node::own_endpoints(setup.advertised, *facts.listen);
  }
  for (const HostPort& tracker : setup.trackers)
    prober.add_owner(facts.trackers, tracker, connect_back);
  for (const HostPort& member : members) prober.add_owner(facts.members, member, connect_back);
  if (link && connect_back)
    add_link_witnesses(prober, setup, *link, *connect_back, facts.link_witnesses);
  P2P_TRY(prober.run());
  P2P_TRY(probe_balancers(prober, setup, facts.trackers));
  return facts;
}

Result<SwarmFacts> probe_swarm(net::SteppedLoop& loop, const NetworkSetup& setup, Link link,
                               bool is_blob, OwnCopy own) {
  if (agent::is_grant(link, setup.keys)) link.secret.reset();
  SwarmFacts facts{.is_complete = own == OwnCopy::kComplete};
  facts.is_like_grant = agent::looks_like_grant(link);
  facts.key = key_state_of(setup);
  facts.is_blob = is_blob;
  facts.has_link_secret = link.secret.has_value();
  if (is_blob && !link.secret && facts.key == KeyState::kNone) link.secret = open_blob_key();
  if (!link.secret && setup.keys.empty()) return facts;

  // Trackers that fail are left out of the lookup, which would wait for each in turn.
  Prober prober(loop, setup);
  std::vector<Contact> contacts;
  std::vector<HostPort> trackers = setup.trackers;
  for (const HostPort& tracker : link.trackers)
    if (std::ranges::count(trackers, tracker) == 0) trackers.push_back(tracker);
  for (const HostPort& tracker : trackers) prober.add_owner(contacts, tracker);
  P2P_TRY(prober.run());
  node::QueryConfig config{setup.keys, link.members, {}, setup.timeout};
  if (link.members.empty()) config.join = setup.join;
  if (link.members.empty() && setup.own_member) config.join.push_back(*setup.own_member);
  std::vector<HostPort> working, open;
  for (std::size_t i = 0; i < trackers.size(); ++i) {
    const bool is_of_link = i >= setup.trackers.size();
    // Commands fetch a link of an open cluster without the key.
    if (is_of_link && link.secret && contacts[i].outcome == Contact::Outcome::kOpenCluster) {
      contacts[i].outcome = Contact::Outcome::kOk;
      open.push_back(trackers[i]);
    } else if (contacts[i].is_ok()) {
      working.push_back(trackers[i]);
    }
    if (is_of_link) facts.trackers.push_back(contacts[i]);
  }
  if (!open.empty()) {
    config.keys = {};
    working = open;
  }

  // The seeders are probed below, and are asked for peers only if nobody else can be.
  const bool has_owners = !working.empty() || !config.join.empty();
  const Link lookup{
      link.content, {}, has_owners ? std::vector<HostPort>() : link.seeders, link.secret, {}};
  auto found = node::look_up_peers(loop, config, lookup, working);
  if (!found && found.error().code == ErrorCode::kInterrupted) return found.error();
  if (!found) facts.lookup_failure = found.error().message;
  std::vector<HostPort> peers, partial;
  if (found) {
    facts.has_owner = std::ranges::any_of(found->owners, &node::LookupResult::Owner::responded);
    for (const auto& [endpoint, peer] : found->peers) {
      if (setup.is_agent &&
          is_same_socket(endpoint, {*IpAddress::parse("::1"), setup.listen->port}))
        continue;
      ++facts.peers;
      facts.complete_peers += peer.complete;
      (peer.complete ? peers : partial).push_back(host_port_of(endpoint));
    }
  }
  peers.insert(peers.end(), partial.begin(), partial.end());
  peers.resize(std::min(peers.size(), kMaxProbedPeers));
  add_addresses(peers, link.seeders);
  for (const HostPort& peer : peers)
    prober.add_peer(facts.contacts, peer,
                    link.secret ? std::vector{*link.secret} : setup.keys.secrets());
  P2P_TRY(prober.run());

  // A blob has its origin. A running fetch shows the same fault, and is being measured.
  if (is_blob || own == OwnCopy::kFetching) return facts;
  std::vector<Endpoint> senders;
  for (const Contact& contact : facts.contacts)
    if (contact.is_ok()) senders.push_back(contact.remote);
  if (facts.is_complete) senders = {own_listener(setup)};
  if (senders.empty()) return facts;
  P2P_ASSIGN(facts.read, probe_read(loop, link, setup.keys, senders, setup.timeout));
  return facts;
}

}  // namespace p2p::doctor
