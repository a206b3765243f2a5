#include "doctor/agent_checks.h"

#include <algorithm>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <vector>

#include "agent/grant.h"
#include "agent/queries.h"
#include "client/call.h"
#include "doctor/fetch_verdicts.h"
#include "doctor/host_probes.h"
#include "doctor/limit_verdicts.h"
#include "doctor/network_probes.h"
#include "engine/network.h"

namespace p2p::doctor {
namespace {

// The measurement goes on, up to kStalledSeconds, while a fetch has received nothing.
constexpr Duration kMeasureTime = std::chrono::seconds(2);
// Further fetches are only counted.
constexpr std::size_t kMaxMeasuredFetches = 20;
constexpr Duration kLookInterval = std::chrono::milliseconds(10);

// Watches the running fetches of an engine for a moment, and names their bottlenecks.
// It only reads counters, on the engine's loop.
class FetchMeter {
 public:
  // Measures the contents in `only`, or all if that is empty. Calls `done` once, on the loop.
  FetchMeter(engine::LocalEngine& engine, const std::vector<ContentId>& only,
             const engine::Requester& user, std::function<void(const Findings&)> done)
      : engine_(engine),
        done_(std::move(done)),
        before_(traffic_so_far()),
        is_needed_by_peers_(engine.is_needed_by_peers()),
        timer_(engine.loop(), [this] { look(); }) {
    bool may_upload = is_needed_by_peers_;
    for (const engine::ContentReport& report : engine.report()) {
      const ContentId& id = report.record.content;
      may_upload |= engine.step(id) == engine::Step::kFetching;
      if (!only.empty() && std::ranges::count(only, id) == 0) continue;
      if (!engine.is_visible(id, user)) continue;
      auto sample = engine.sample(id);
      if (sample && fetches_.size() == kMaxMeasuredFetches)
        ++left_out_;
      else if (sample)
        fetches_[id].first = *std::move(sample);
    }
    end_ = began_ + (fetches_.empty() && !may_upload ? Duration::zero() : kMeasureTime);
    timer_.arm(began_);
  }

 private:
  HostTraffic traffic_so_far() const {
    net::Bandwidth& bandwidth = *engine_.network().bandwidth();
    return {to_seconds(net::Loop::now() - began_), engine_.network().config().limits,
            bandwidth.down.taken(), bandwidth.up.taken(), engine_.network().node().payload().sent};
  }

  // Updates `facts`, or returns false if the fetch has ended.
  bool resample(const ContentId& id, FetchFacts& facts) const {
    auto sample = engine_.sample(id);
    if (!sample) return false;
    facts.name = engine_.report(id)->record.title();
    facts.last = *std::move(sample);
    return true;
  }

  bool has_starved_fetch() {
    for (auto& [id, facts] : fetches_)
      if (resample(id, facts) && is_starved(facts)) return true;
    return false;
  }

  void look() {
    ++looks_;
    for (auto& [id, facts] : fetches_) facts.write_share += engine_.is_writing(id) ? 1 : 0;
    const Time now = net::Loop::now();
    const Time latest = began_ + from_seconds(kStalledSeconds);
    if (now >= end_ && now < latest && has_starved_fetch())
      end_ = std::min(now + kMeasureTime, latest);
    now < end_ ? timer_.arm(now + kLookInterval) : finish();
  }

  void finish() {
    HostTraffic traffic = traffic_so_far();
    traffic.down_bytes -= std::min(traffic.down_bytes, before_.down_bytes);
    traffic.up_bytes -= std::min(traffic.up_bytes, before_.up_bytes);
    traffic.sent_chunk_bytes -= std::min(traffic.sent_chunk_bytes, before_.sent_chunk_bytes);
    traffic.is_needed_by_peers = is_needed_by_peers_;
    Findings findings = end_ > began_ ? judge_uploads(traffic) : Findings();
    bool has_fetch = false;
    for (auto& [id, facts] : fetches_) {
      if (!resample(id, facts)) continue;
      facts.write_share /= static_cast<double>(looks_);
      findings.push_back(judge_fetch(facts, traffic));
      has_fetch = true;
    }
    if (left_out_ > 0)
      findings.push_back({"fetch", Level::kInfo, "more", "",
                          std::to_string(left_out_) + " more are running, and were not measured",
                          "name one from `p2p list`: `p2p doctor ID`"});
    else if (!has_fetch)
      findings.push_back(
          {"fetch", Level::kInfo, "none", "", "the agent has no running fetch to measure"});
    done_(findings);
  }

  engine::LocalEngine& engine_;
  const std::function<void(const Findings&)> done_;
  const Time began_ = net::Loop::now();
  const HostTraffic before_;
  Time end_;
  const bool is_needed_by_peers_;
  std::map<ContentId, FetchFacts> fetches_;  // `write_share` is a count of looks until the end
  std::size_t looks_ = 0, left_out_ = 0;
  net::Timer timer_;
};

using agent::DoctorRequest;
using engine::LocalEngine;
using nlohmann::json;

// A cluster lists a new member within this time, if datagrams pass in both directions.
constexpr Duration kJoinTime = std::chrono::seconds(20);

json response_of(const Findings& findings) { return CheckResult{findings}; }

Duration timeout_of(const DoctorRequest& request) {
  return std::min(request.timeout, from_seconds(kMaxTimeoutSeconds));
}

// The name of an image stands for all its blobs.
std::vector<ContentId> contents_of(const LocalEngine& engine, const DoctorRequest& request) {
  if (request.id.empty()) return {};
  return engine.find_all(request.id, request.user).value_or({});
}

Result<NetworkSetup> setup_of(const LocalEngine& engine, const DoctorRequest& request) {
  const engine::NetworkConfig& config = engine.network().config();
  NetworkSetup setup{.keys = config.cluster_keys, .trackers = config.trackers};
  P2P_ASSIGN(const auto more_trackers, parse_addresses(request.trackers));
  add_addresses(setup.trackers, more_trackers);
  if (config.gossip) {
    setup.join = config.gossip->join;
    setup.own_member = engine.network().link_of({}).members.front();
  }
  setup.listen = engine.network().local();
  setup.is_agent = true;
  setup.advertised = config.advertised;
  setup.timeout = timeout_of(request);
  return setup;
}

Finding judge_grant(const std::string& port, const Status& accepted) {
  const FindingMaker finding{"source"};
  if (!accepted)
    return finding(
        Level::kProblem, "grant_refused", accepted.error().message,
        accepted.error().code == ErrorCode::kRefused ? "replace the grant" : "repair that list");
  if (port.empty())
    return finding(Level::kProblem, "no_grant_port",
                   "the grant is valid, but this agent accepts no grants",
                   "start the agent with --grants ADDR:PORT");
  return finding(Level::kOk, "", "the grant is valid, and the agent accepts it at " + port);
}

Result<agent::Query> swarm_query(const LocalEngine& engine, const AgentInfo& info,
                                 const DoctorRequest& request) {
  P2P_ASSIGN(const NetworkSetup setup, setup_of(engine, request));
  Link link;
  bool is_blob = request.blob;
  std::optional<engine::ContentReport> stored;
  if (request.link) {
    link = *request.link;
    if (engine.is_visible(link.content, request.user)) stored = engine.report(link.content);
  } else {
    P2P_ASSIGN(const auto ids, engine.find_all(request.id, request.user));
    for (const ContentId& id : ids)
      if (!stored || stored->record.is_complete()) stored = engine.report(id);
    const engine::EntryRecord& record = stored->record;
    link = {record.content, record.trackers, record.seeders, {}, record.members};
    is_blob = record.is_blob();
    if (record.has_link_secret && !is_blob) link.secret = record.psk;
  }
  const bool is_complete = stored && stored->record.is_complete();
  const std::uint64_t bytes = stored ? stored->record.stored_bytes() : 0;
  const bool is_fetching = engine.step(link.content) == engine::Step::kFetching;
  const OwnCopy own = is_complete   ? OwnCopy::kComplete
                      : is_fetching ? OwnCopy::kFetching
                                    : OwnCopy::kNone;
  return agent::Query(
      [=, port = info.grants,
       accepted = link.secret && info.check_grant ? info.check_grant(link) : Status()](
          net::SteppedLoop& loop, const std::stop_token&) -> Result<json> {
        P2P_ASSIGN(const SwarmFacts facts, probe_swarm(loop, setup, link, is_blob, own));
        Findings findings = judge_swarm(facts);
        if (agent::is_grant(link, setup.keys)) findings.push_back(judge_grant(port, accepted));
        return json(CheckResult{findings, bytes > 0 || is_complete ? bytes : facts.read.bytes});
      });
}

Findings judge_contents(const LocalEngine& engine, const engine::Requester& user) {
  using Kind = engine::Problem::Kind;
  Findings findings;
  std::size_t kept_blobs = 0, kept_contents = 0;
  for (const engine::ContentReport& entry : engine.report()) {
    const engine::EntryRecord& record = entry.record;
    if (entry.is_replica || record.is_pinned() || record.is_seeded())
      ++(record.is_blob() ? kept_blobs : kept_contents);

    if (findings.size() == kMaxShownContents || !engine.is_visible(record.content, user)) continue;
    if (entry.problem_kind == Kind::kDamaged && record.target() != nullptr) continue;
    if (entry.problem_kind == Kind::kNone || entry.problem_kind == Kind::kNotFetched) continue;
    std::string cause(problem_name(entry.problem_kind));
    std::ranges::replace(cause, '-', '_');
    findings.push_back({"store", Level::kWarning, cause, entry.record.title(),
                        entry.record.title() + ": " + entry.problem,
                        "fetch or seed it again when that is repaired, or `p2p rm` it"});
  }
  append(findings, judge_entry_limit(kept_blobs, engine::kMaxBlobs, "image blobs"));
  append(findings, judge_entry_limit(kept_contents, engine::kMaxContents, "contents"));
  return findings;
}

// The store's disk may hang, so it is asked on one of its own threads.
void check_disk(const LocalEngine& engine, const DoctorRequest& request, const agent::Tell& tell) {
  const std::vector<ContentId> own = contents_of(engine, request);
  const engine::CacheLimits limits = engine.limits();
  const auto facts = std::make_shared<DiskFacts>();
  facts->is_store = true;
  facts->max_bytes = limits.max_bytes;
  std::uint64_t present = 0;
  for (const engine::ContentReport& entry : engine.report()) {
    if (std::ranges::count(own, entry.record.content) > 0)
      present += entry.record.is_complete() ? entry.record.bytes : entry.partial_bytes;
    else if (entry.record.is_pinned() || entry.in_use)
      facts->fixed_bytes += entry.counted_bytes;
    else if (!entry.record.is_seeded())
      facts->evictable_bytes +=
          entry.record.is_complete() ? entry.counted_bytes : entry.partial_bytes;
  }
  // Entries may share files.
  facts->fixed_bytes = std::min(facts->fixed_bytes, engine.stored_bytes());
  facts->evictable_bytes =
      std::min(facts->evictable_bytes, engine.stored_bytes() - facts->fixed_bytes);
  const std::optional<std::uint64_t> bytes = request.bytes;
  const std::filesystem::path& folder = engine.store_folder();
  engine.loop().work(
      folder, net::Loop::Job::kShort,
      [facts, folder, limits] {
        facts->reserve_bytes = limits.expected_free(probe_disk(folder, *facts));
      },
      [facts, bytes, present, tell,
       findings = bytes ? Findings() : judge_contents(engine, request.user)]() mutable {
        findings.push_back(bytes ? judge_space(*facts, *bytes, present) : judge_disk(*facts));
        tell(response_of(findings));
      });
}

class DoctorService {
 public:
  DoctorService(LocalEngine& engine, AgentInfo info)
      : engine_(engine), info_(std::move(info)), threads_(agent::query_threads(engine.loop())) {}

  agent::Started start(const DoctorRequest& request, const agent::Tell& tell) {
    const std::string check = request.check;
    if (check == "network") return check_network(request, tell);
    if (check == "swarm") {
      P2P_ASSIGN(agent::Query query, swarm_query(engine_, info_, request));
      return run(std::move(query), tell);
    }
    if (check == "http")
      return run(
          [mirror = info_.mirror, timeout = timeout_of(request)](net::SteppedLoop&,
                                                                 const std::stop_token& stop) {
            return response_of(
                judge_http(probe_http("the agent", !mirror.empty(), mirror, timeout, stop)));
          },
          tell);
    if (check == "route")
      return run(
          [server = request.server, only_by_proxy = request.only_by_proxy,
           timeout = timeout_of(request)](net::SteppedLoop&, const std::stop_token& stop) {
            return json(CheckResult{.failure = probe_route(server, only_by_proxy, timeout, stop)});
          },
          tell);
    if (check == "fetches") {
      std::vector<ContentId> only = contents_of(engine_, request);
      if (only.empty() && !request.id.empty()) only.emplace_back();  // matches no content
      return agent::session_of(std::make_shared<FetchMeter>(
          engine_, only, request.user,
          [tell](const Findings& findings) { tell(response_of(findings)); }));
    }
    if (check == "disk")
      check_disk(engine_, request, tell);
    else if (check == "about")
      tell(json(info_));
    else
      return usage_error(Cause::kUnsupported, "the agent has no check '" + check + "'");
    return nullptr;
  }

 private:
  agent::Started run(agent::Query query, const agent::Tell& tell) {
    return threads_(0, std::move(query), tell);
  }

  agent::Started check_network(const DoctorRequest& request, const agent::Tell& tell) {
    P2P_ASSIGN(NetworkSetup setup, setup_of(engine_, request));
    setup.has_just_started = net::Loop::now() - started_ < kJoinTime;
    struct Running {
      std::shared_ptr<void> accepts_probes;
      std::unique_ptr<agent::Session> query;
    };
    const auto running = std::make_shared<Running>();
    running->accepts_probes = engine_.network().node().expect_connect_back(setup.probe_psk);
    agent::Started query = run(
        [setup, link = request.link](net::SteppedLoop& loop,
                                     const std::stop_token&) -> Result<json> {
          P2P_ASSIGN(const NetworkFacts facts, probe_network(loop, setup, link));
          return response_of(judge_network(facts));
        },
        tell);
    P2P_TRY(query.status);
    running->query = std::move(query.session);
    return agent::session_of(running);
  }

  LocalEngine& engine_;
  const AgentInfo info_;
  const Time started_ = net::Loop::now();
  const agent::QueryThreads threads_;
};

}  // namespace

void serve_doctor(agent::Control& control, engine::LocalEngine& engine, AgentInfo info) {
  control.serve<DoctorRequest>(std::bind_front(
      &DoctorService::start, std::make_shared<DoctorService>(engine, std::move(info))));
}

Result<AgentInfo> agent_info(const client::Client& agent) {
  return agent.ask_for<AgentInfo>(DoctorRequest{"about"});
}

}  // namespace p2p::doctor
