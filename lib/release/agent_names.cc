#include "release/agent_names.h"

#include <algorithm>
#include <list>
#include <string>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/state/saved_state.h"
#include "release/name_client.h"
#include "release/records.h"

namespace p2p::tracker {
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Turn, state, host, release, serial)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RolloutMark, turn, record, release, progress)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RolloutStatus, followers, serial, taken, ahead, is_settled)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(ShownRollout, stage, stages, bake_seconds, bake_left, has_failed,
                                   is_forked, why)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Lease, age_ms, is_connected)
}  // namespace p2p::tracker

namespace p2p::release {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(OwnerStatus, problem, trackers, all_responded, all_refused,
                                   lagging, members)

namespace {

using agent::event_of;
using nlohmann::json;

constexpr Duration kReconnectDelay = std::chrono::milliseconds(500);
// How often the agent checks for a new status. A command waits for it; a follower only logs it.
constexpr Duration kQueryStatusPoll = std::chrono::milliseconds(10);
constexpr Duration kFollowStatusPoll = std::chrono::seconds(1);

constexpr std::uint64_t kMaxPublishedBytes = 1 << 20;
// By FleetView::Scope. Line::only_status tells the first two apart.
constexpr std::string_view kScopes[] = {"canaries", "canaries", "sample", "all"};

std::string to_base64(ByteView bytes) { return absl::Base64Escape(std::string(text_of(bytes))); }

// Empty if malformed.
Bytes from_base64(const std::string& text) {
  std::string bytes;
  return absl::Base64Unescape(text, &bytes) ? Bytes(bytes.begin(), bytes.end()) : Bytes();
}

void bytes_field(auto& f, const char* key, Bytes& bytes) {
  std::string text = to_base64(bytes);
  f(key, text, Presence::kOptional);
  if constexpr (kReadsJson<decltype(f)>) bytes = from_base64(text);
}

// A further line of the command: "report", "publish" with a record, or "reports" with a scope.
struct Line {
  std::string action;
  tracker::FollowerReport report = {};
  bool all_owners = false, only_status = false;
  Bytes last = {}, record = {};
  std::string scope = {};

  friend void json_fields(auto& f, Line& r) {
    f("do", r.action);
    P2P_KEYS(kSparse, all_owners, only_status, scope);
    bytes_field(f, "record", r.record);
    if (r.action != "report") return;
    bytes_field(f, "sealed", r.report.sealed);
    bytes_field(f, "last", r.last);
    f("canary", r.report.is_first);
    f("mark", r.report.mark, Presence::kSparse);
    if constexpr (kReadsJson<decltype(f)>) r.report.shown.emplace();
    f("release", r.report.shown->release);
    f("state", r.report.shown->state);
    f("runs", r.report.shown->runs);
    f("rollout", r.report.shown->rollout, Presence::kSparse);
  }
};

// "record", which may be a rival; "report"; or "outcome", which has no lease.
struct Heard {
  Bytes record = {}, sealed = {};
  tracker::Lease lease = {};
  friend void json_fields(auto& f, Heard& r) {
    bytes_field(f, "record", r.record);
    bytes_field(f, "sealed", r.sealed);
    P2P_KEYS(kOptional, lease);
  }
};

// "reports_end".
struct PollEnd : OwnersPoll {
  friend void json_fields(auto& f, PollEnd& r) {
    f("complete", r.is_complete);
    f("rollout", r.status, Presence::kOptional);
    for (const auto& [key, time] :
         {std::pair("uptime_ms", &r.uptime), {"longest_uptime_ms", &r.longest_uptime}}) {
      auto ms = std::min<std::int64_t>(*time / std::chrono::milliseconds(1), UINT32_MAX);
      f(key, ms, Presence::kOptional);
      if (kReadsJson<decltype(f)>) *time = std::chrono::milliseconds(ms);
    }
  }
};

json encode_request(const SessionRequest& request) {
  return agent::NameRequest{request.link.to_string(),
                            request.known ? to_base64(request.known->encode()) : "",
                            request.follows, request.trackers};
}

// The command's end.
class Proxy : public NameSession {
 public:
  Proxy(net::Loop& loop, client::Client agent, SessionRequest request, SessionEvents events)
      : loop_(loop),
        agent_(std::move(agent)),
        request_(std::move(request)),
        events_(std::move(events)) {
    connect();
  }

  void report(tracker::FollowerReport report, bool to_all_owners, Bytes last) override {
    if (!report.shown) report.shown.emplace();  // of release 0
    send(report_ = Line{"report", std::move(report), to_all_owners, false, std::move(last)});
  }

  void publish(const SignedRecord& record) override {
    request_.known = record;
    send(Line{.action = "publish", .record = record.encode()});
  }

  void request_reports(FleetView::Scope scope) override {
    send(poll_ = Line{.action = "reports",
                      .only_status = scope == FleetView::Scope::kStatus,
                      .scope = std::string(kScopes[static_cast<std::size_t>(scope)])});
  }

  OwnerStatus status() const override { return status_; }

  Duration stop() override {
    connection_.reset();
    reconnect_timer_.arm(kNever);
    return {};
  }

 private:
  void send(const json& line) {
    if (connection_ && !line.is_null()) connection_->send(line);
  }

  void connect() {
    auto started = agent_.start(loop_, encode_request(request_), [this](const Result<json>& event) {
      event ? on_event(*event) : on_lost(event.error());
    });
    if (!started) return on_lost(started.error());
    connection_ = *std::move(started);
    send(report_);
    send(poll_);
  }

  void on_lost(const Error& why) {
    status_ = {why.message};
    reconnect_timer_.arm(net::Loop::now() + kReconnectDelay);
    connection_.reset();
  }

  void on_event(const json& event) {
    const std::string kind = agent::name_of_event(event);
    const auto heard = event.get<Heard>();
    if (kind == "status") status_ = event.get<OwnerStatus>();
    if (kind == "record") on_record(heard.record);
    if ((kind == "report" || kind == "outcome") && events_.on_report)
      events_.on_report(heard.sealed, kind == "report" ? heard.lease : ReportLease());
    if (kind != "reports_end") return;
    poll_ = nullptr;
    if (events_.on_reports_end) events_.on_reports_end(event.get<PollEnd>());
  }

  // A follower often has more privileges than the agent, so it verifies records itself.
  void on_record(ByteView encoded) {
    const auto verified = verify_record(encoded, request_.link);
    if (!verified || verified->record == request_.known) return;
    if (!request_.known || verified->record.rank() > request_.known->rank())
      request_.known = verified->record;
    if (events_.on_record) events_.on_record(*verified);
  }

  net::Loop& loop_;
  client::Client agent_;
  SessionRequest request_;
  SessionEvents events_;
  json report_, poll_;  // to send again after a reconnect
  OwnerStatus status_{"the agent is not responding"};
  std::unique_ptr<client::Connection> connection_;
  net::Timer reconnect_timer_{loop_, [this] { connect(); }};
};

Result<SignedRecord> decode_record(ByteView encoded, const NameLink& link) {
  const auto verified = verify_record(encoded, link);
  if (!verified)
    return malformed_error("the record is not signed by the publisher of " + link.name);
  return verified->record;
}

// The agent's end. Without `tell` it only keeps the record at the owners.
class Relay {
 public:
  Relay(net::Loop& loop, const Keyring& keys, const SessionRequest& request, agent::Tell tell)
      : tell_(std::move(tell)),
        poll_interval_(request.follows ? kFollowStatusPoll : kQueryStatusPoll),
        client_(loop, keys, request, events()),
        status_timer_(loop, [this] { send_status(); }) {
    if (tell_) status_timer_.arm(net::Loop::now());
  }

  void set_keys(const Keyring& keys) { client_.set_keys(keys); }

  Status on_message(Line line) {
    if (line.action == "reports") {
      const auto* const named = std::find(kScopes + 1, std::end(kScopes) - 1, line.scope);
      client_.request_reports(
          static_cast<FleetView::Scope>(line.only_status ? 0 : named - kScopes));
      return {};
    }
    if (line.action == "publish") {
      P2P_ASSIGN(const SignedRecord record, decode_record(line.record, request().link));
      client_.publish(record);
      has_published_ = true;
      return {};
    }
    if (line.action != "report") return usage_error("unknown message in a name session");
    if (line.report.sealed.empty() ||
        std::max(line.report.sealed.size(), line.last.size()) > tracker::kMaxFollowerReportBytes)
      return malformed_error("the follower's report is malformed or too long");
    line.report.shown->name = request().link.name;
    if (line.report.shown->release == 0) line.report.shown.reset();
    report_ = std::move(line);
    send_report();
    return {};
  }

  void on_agent_stopping() {
    is_agent_stopping_ = true;
    send_report();
  }

  void stop() {
    status_timer_.arm(kNever);
    expires_at_ = net::Loop::now() + client_.stop();
  }
  Time expires_at() const { return expires_at_; }
  const SessionRequest& request() const { return client_.request(); }
  // A record that no owner has acknowledged must not take effect later.
  bool has_published() const { return has_published_ && client_.status().problem.empty(); }

 private:
  void send_report() {
    if (!report_) return;
    if (is_agent_stopping_ && !report_->last.empty()) report_->report.sealed = report_->last;
    client_.report(report_->report, report_->all_owners, {});
  }

  SessionEvents events() {
    if (!tell_) return {};
    return {[this](const VerifiedRecord& heard) {
              tell_(event_of("record", Heard{heard.record.encode()}));
            },
            [this](ByteView sealed, const ReportLease& lease) {
              tell_(event_of(
                  lease ? "report" : "outcome",
                  Heard{{}, {sealed.begin(), sealed.end()}, lease.value_or(tracker::Lease())}));
            },
            [this](const OwnersPoll& poll) {
              send_status();
              tell_(event_of("reports_end", PollEnd{poll}));
            }};
  }

  void send_status() {
    status_timer_.arm(net::Loop::now() + poll_interval_);
    const OwnerStatus status = client_.status();
    if (std::exchange(sent_, status) != status) tell_(event_of("status", status));
  }

  agent::Tell tell_;
  Duration poll_interval_;
  std::optional<OwnerStatus> sent_;
  Time expires_at_ = kNever;
  bool has_published_ = false, is_agent_stopping_ = false;
  std::optional<Line> report_;
  NameClient client_;
  net::Timer status_timer_;
};

Result<SessionRequest> decode_request(const json& encoded) {
  P2P_ASSIGN(const auto sent, decode_json<agent::NameRequest>(encoded));
  SessionRequest request{.follows = sent.follows, .trackers = sent.trackers};
  P2P_ASSIGN(request.link, NameLink::parse(sent.link));
  if (sent.known.empty()) return request;
  P2P_ASSIGN(request.known, decode_record(from_base64(sent.known), request.link));
  return request;
}

}  // namespace

OpenSession sessions_through(client::Client agent) {
  return [agent = std::move(agent)](net::Loop& loop, SessionRequest request, SessionEvents events) {
    return std::make_unique<Proxy>(loop, agent, std::move(request), std::move(events));
  };
}

// Owns the relays, because a relay needs time to leave the gossip cluster after its client is gone.
struct NameService::State {
  State(net::Loop& agent_loop, Keyring cluster_keys, std::filesystem::path path)
      : loop(agent_loop),
        keys(std::move(cluster_keys)),
        file(loop, std::move(path), kMaxPublishedBytes),
        expiry_timer(loop, [this] { expire(); }) {
    file.load(std::bind_front(&State::restore_published, this), [this] { save_published(); });
  }

  void expire() {
    relays.remove_if([](const Relay& relay) { return relay.expires_at() <= net::Loop::now(); });
    Time next = kNever;
    for (const Relay& relay : relays) next = std::min(next, relay.expires_at());
    expiry_timer.arm(next);
  }

  void keep_published(SessionRequest request) {
    auto replaced = std::ranges::find_if(published, [&](const Relay* relay) {
      return relay->request().link.key() == request.link.key();
    });
    if (replaced == published.end() && published.size() >= kMaxPublishedNames)
      replaced = published.begin();
    if (replaced != published.end()) {
      (*replaced)->stop();
      published.erase(replaced);
    }
    request.follows = true;
    published.push_back(&relays.emplace_back(loop, keys, request, nullptr));
  }

  void save_published() {
    std::string text;
    for (const Relay* relay : published) text += encode_request(relay->request()).dump() + "\n";
    writer.post([write = file.writer(Bytes(text.begin(), text.end()))] {
      if (const Status saved = write(); !saved) net::log_warn(saved.error().message);
    });
  }

  // Skips damaged lines. Names that were published while the file was unreadable are newer.
  Status restore_published(std::string_view text) {
    std::vector<SessionRequest> newer;
    for (const Relay* relay : published) newer.push_back(relay->request());
    for (const absl::string_view line : absl::StrSplit(std::string(text), '\n', absl::SkipEmpty()))
      try {
        if (auto request = decode_request(parse_trusted_json({line.data(), line.size()})))
          keep_published(*std::move(request));
      } catch (const json::exception&) {
        net::log_warn(file.path().string() + " has a corrupt line");
      }
    for (SessionRequest& request : newer) keep_published(std::move(request));
    expiry_timer.arm(net::Loop::now());
    return {};
  }

  net::Loop& loop;
  Keyring keys;
  net::SavedState file;
  std::list<Relay> relays;
  std::list<Relay*> published;  // oldest first
  net::Timer expiry_timer;
  net::JobThreads writer{loop, 1, net::kDiskEndTime};
};

class NameService::Session : public agent::Session {
 public:
  Session(std::weak_ptr<State> state, Relay& relay) : state_(std::move(state)), relay_(relay) {}

  ~Session() override {
    const auto state = state_.lock();
    if (!state) return;
    if (relay_.has_published()) {
      state->keep_published(relay_.request());
      state->save_published();
    }
    relay_.stop();
    state->expiry_timer.arm(net::Loop::now());
  }

  Status on_message(const json& message) override {
    return state_.expired() ? Status() : relay_.on_message(message.get<Line>());
  }

 private:
  std::weak_ptr<State> state_;
  Relay& relay_;
};

NameService::NameService(net::Loop& loop, Keyring keys, std::function<Link()> cluster,
                         std::filesystem::path file)
    : state_(std::make_shared<State>(loop, std::move(keys), std::move(file))),
      cluster_(std::move(cluster)) {}

void NameService::set_keys(const Keyring& keys) {
  state_->keys = keys;
  for (Relay& relay : state_->relays)
    if (relay.expires_at() == kNever) relay.set_keys(keys);
}

void NameService::on_stopping() {
  for (Relay& relay : state_->relays) relay.on_agent_stopping();
}

agent::Service NameService::service() {
  return [this](const json& encoded, agent::Tell tell) -> agent::Started {
    P2P_ASSIGN(auto request, decode_request(encoded));
    // The members in a link are only ways into the cluster, and may be gone.
    if (!request.link.members.empty()) add_addresses(request.link.members, cluster_().members);
    // A follower outlives the trackers of its link.
    if (request.follows) add_addresses(request.trackers, cluster_().trackers);
    return std::make_unique<Session>(
        state_, state_->relays.emplace_back(state_->loop, state_->keys, request, std::move(tell)));
  };
}

}  // namespace p2p::release
