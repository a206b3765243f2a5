#include "release/agent_names.h"

#include <algorithm>
#include <array>
#include <list>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "agent/fetch_json.h"
#include "content/link.h"
#include "net/disk_thread.h"
#include "net/log.h"
#include "net/saved_state.h"
#include "release/name_client.h"
#include "release/records.h"

namespace p2p {

NLOHMANN_JSON_SERIALIZE_ENUM(
    FleetView::Scope, {{FleetView::Scope::kAll, "all"},
                       {FleetView::Scope::kSample, "sample"},
                       {FleetView::Scope::kCanaries, "canaries"},
                       // An earlier agent would read all reports for a scope that it does not know.
                       {FleetView::Scope::kStatus, "canaries"}})

namespace tracker {
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Turn, state, host, release, serial)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RolloutMark, turn, record, release, progress)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(RolloutStatus, followers, serial, taken, ahead, is_settled)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(ShownRollout, stage, stages, bake_seconds, bake_left, has_failed,
                                   is_forked, why)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Lease, age_ms, is_connected)
}  // namespace tracker

}  // namespace p2p

namespace p2p::release {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(OwnerStatus, problem, trackers, all_responded, all_refused,
                                   lagging, members)

namespace {

using nlohmann::json;

constexpr Duration kReconnectDelay = std::chrono::milliseconds(500);
// How often the agent checks for a new status. A command waits for it; a follower only logs it.
constexpr Duration kQueryStatusPoll = std::chrono::milliseconds(10);
constexpr Duration kFollowStatusPoll = std::chrono::seconds(1);

constexpr std::uint64_t kMaxPublishedBytes = 1 << 20;
constexpr std::array kUptimes = {std::pair("uptime_ms", &OwnersPoll::uptime),
                                 std::pair("longest_uptime_ms", &OwnersPoll::longest_uptime)};

std::string to_base64(ByteView bytes) { return absl::Base64Escape(std::string(text_of(bytes))); }

// Empty if malformed.
Bytes from_base64(const json& text) {
  std::string bytes;
  if (!absl::Base64Unescape(text.get<std::string>(), &bytes)) return {};
  return {bytes.begin(), bytes.end()};
}

json encode_request(const SessionRequest& request) {
  json encoded = {
      {"op", kNameOp}, {"link", request.link.to_string()}, {"follows", request.follows}};
  if (request.known) encoded["known"] = to_base64(request.known->encode());
  for (const HostPort& tracker : request.trackers)
    encoded["trackers"].push_back(tracker.to_string());
  return encoded;
}

// The command's end.
class Proxy : public NameSession {
 public:
  Proxy(net::Loop& loop, agent::Client agent, SessionRequest request, SessionEvents events)
      : loop_(loop),
        agent_(std::move(agent)),
        request_(std::move(request)),
        events_(std::move(events)),
        reconnect_timer_(loop, [this] { connect(); }) {
    connect();
  }

  void report(tracker::FollowerReport report, bool to_all_owners, Bytes last) override {
    const auto shown = report.shown.value_or(tracker::ShownFollower());
    report_ = {{"do", "report"},
               {"canary", report.is_first},
               {"all_owners", to_all_owners},
               {"sealed", to_base64(report.sealed)},
               {"last", to_base64(last)},
               {"release", shown.release},
               {"state", shown.state},
               {"runs", shown.runs}};
    if (report.mark) report_["mark"] = *report.mark;
    if (shown.rollout) report_["rollout"] = *shown.rollout;
    if (connection_) connection_->send(report_);
  }

  void publish(const SignedRecord& record) override {
    request_.known = record;
    if (connection_) connection_->send({{"do", "publish"}, {"record", to_base64(record.encode())}});
  }

  void request_reports(FleetView::Scope scope) override {
    poll_ = {
        {"do", "reports"}, {"scope", scope}, {"only_status", scope == FleetView::Scope::kStatus}};
    if (connection_) connection_->send(poll_);
  }

  OwnerStatus status() const override { return status_; }

  Duration stop() override {
    connection_.reset();
    reconnect_timer_.arm(kNever);
    return {};
  }

 private:
  void connect() {
    auto started = agent_.start(loop_, encode_request(request_), [this](const Result<json>& event) {
      event ? on_event(*event) : on_lost(event.error());
    });
    if (!started) return on_lost(started.error());
    connection_ = *std::move(started);
    for (const json* message : {&report_, &poll_})
      if (!message->is_null()) connection_->send(*message);
  }

  void on_lost(const Error& why) {
    status_ = {why.message};
    reconnect_timer_.arm(net::Loop::now() + kReconnectDelay);
    connection_.reset();
  }

  void on_event(const json& event) {
    const auto kind = event.at("event").get<std::string>();
    if (kind == "status") status_ = event.get<OwnerStatus>();
    if (kind == "record") on_record(from_base64(event.at("record")));
    if ((kind == "report" || kind == "outcome") && events_.on_report)
      events_.on_report(from_base64(event.at("sealed")),
                        kind == "report" ? event.value("lease", tracker::Lease()) : ReportLease());
    if (kind != "reports_end") return;
    poll_ = nullptr;
    OwnersPoll poll{event.at("complete").get<bool>()};
    for (const auto& [key, field] : kUptimes)
      if (event.contains(key))
        poll.*field = std::chrono::milliseconds(event.at(key).get<std::uint32_t>());
    if (event.contains("rollout")) poll.status = event.at("rollout").get<tracker::RolloutStatus>();
    if (events_.on_reports_end) events_.on_reports_end(poll);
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
  agent::Client agent_;
  SessionRequest request_;
  SessionEvents events_;
  json report_, poll_;  // to send again after a reconnect
  OwnerStatus status_{"the agent is not responding"};
  std::unique_ptr<agent::Connection> connection_;
  net::Timer reconnect_timer_;
};

Result<SignedRecord> decode_record(const json& encoded, const NameLink& link) {
  const auto verified = verify_record(from_base64(encoded), link);
  if (!verified)
    return Error{ErrorCode::kMalformed,
                 "the record is not signed by the publisher of " + link.name};
  return verified->record;
}

// The agent's end. Without `tell` it only keeps the record at the owners.
class Relay {
 public:
  Relay(net::Loop& loop, const Keyring& keys, const SessionRequest& request, agent::Tell tell)
      : name_(request.link.name),
        tell_(std::move(tell)),
        poll_interval_(request.follows ? kFollowStatusPoll : kQueryStatusPoll),
        client_(loop, keys, request, events()),
        status_timer_(loop, [this] { send_status(); }) {
    if (tell_) status_timer_.arm(net::Loop::now());
  }

  void set_keys(const Keyring& keys) { client_.set_keys(keys); }

  Status on_message(const json& message) {
    const auto action = message.at("do").get<std::string>();
    if (action == "reports") {
      client_.request_reports(message.value("only_status", false)
                                  ? FleetView::Scope::kStatus
                                  : message.at("scope").get<FleetView::Scope>());
      return {};
    }
    if (action == "publish") {
      P2P_ASSIGN(const SignedRecord record,
                 decode_record(message.at("record"), client_.request().link));
      client_.publish(record);
      has_published_ = true;
      return {};
    }
    if (action != "report") return Error{ErrorCode::kUsage, "unknown message in a name session"};
    Bytes sealed = from_base64(message.at("sealed"));
    if (sealed.empty() || sealed.size() > tracker::kMaxFollowerReportBytes)
      return Error{ErrorCode::kMalformed, "the follower's report is malformed or too long"};
    tracker::FollowerReport report{message.at("canary").get<bool>(), std::move(sealed)};
    if (const auto release = message.at("release").get<std::uint64_t>(); release != 0)
      report.shown = {name_, release, message.at("state").get<std::uint8_t>(),
                      message.at("runs").get<std::uint64_t>()};
    if (message.contains("mark")) report.mark = message.at("mark").get<tracker::RolloutMark>();
    if (report.shown && message.contains("rollout"))
      report.shown->rollout = message.at("rollout").get<tracker::ShownRollout>();
    report_ = {std::move(report), message.value("all_owners", false)};
    last_ = from_base64(message.value("last", ""));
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
    auto [report, to_all_owners] = *report_;
    if (is_agent_stopping_ && !last_.empty() && last_.size() <= tracker::kMaxFollowerReportBytes)
      report.sealed = last_;
    client_.report(std::move(report), to_all_owners, {});
  }

  SessionEvents events() {
    if (!tell_) return {};
    return {[this](const VerifiedRecord& heard) {
              tell_(json{{"event", "record"}, {"record", to_base64(heard.record.encode())}});
            },
            [this](ByteView sealed, const ReportLease& lease) {
              tell_(json{{"event", lease ? "report" : "outcome"},
                         {"sealed", to_base64(sealed)},
                         {"lease", lease.value_or(tracker::Lease())}});
            },
            [this](const OwnersPoll& poll) { end_reports(poll); }};
  }

  void end_reports(const OwnersPoll& poll) {
    send_status();
    json event = {{"event", "reports_end"}, {"complete", poll.is_complete}};
    if (poll.status) event["rollout"] = *poll.status;
    for (const auto& [key, field] : kUptimes)
      if (poll.*field)
        event[key] =
            std::min<std::int64_t>(*(poll.*field) / std::chrono::milliseconds(1), UINT32_MAX);
    tell_(event);
  }

  void send_status() {
    status_timer_.arm(net::Loop::now() + poll_interval_);
    const OwnerStatus status = client_.status();
    if (std::exchange(sent_, status) == status) return;
    json event = status;
    event["event"] = "status";
    tell_(event);
  }

  std::string name_;
  agent::Tell tell_;
  Duration poll_interval_;
  std::optional<OwnerStatus> sent_;
  Time expires_at_ = kNever;
  bool has_published_ = false, is_agent_stopping_ = false;
  std::optional<std::pair<tracker::FollowerReport, bool>> report_;
  Bytes last_;
  NameClient client_;
  net::Timer status_timer_;
};

Result<SessionRequest> decode_request(const json& encoded) {
  SessionRequest request;
  P2P_ASSIGN(request.link, NameLink::parse(encoded.at("link").get<std::string>()));
  request.follows = encoded.value("follows", false);
  P2P_ASSIGN(request.trackers, agent::trackers_of(encoded));
  if (!encoded.contains("known")) return request;
  P2P_ASSIGN(request.known, decode_record(encoded.at("known"), request.link));
  return request;
}

}  // namespace

bool serves_names(const agent::Client& agent) {
  return agent.understands({{"op", kNameOp}}).has_value();
}

OpenSession sessions_through(agent::Client agent) {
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
  ~State() { writer.finish(std::chrono::steady_clock::now() + net::kDiskEndTime); }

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
    writer.post(
        [write = file.writer(std::move(text))] {
          if (const Status saved = write(); !saved) net::log_warn(saved.error().message);
        },
        [] {});
  }

  // Skips damaged lines. Names that were published while the file was unreadable are newer.
  Status restore_published(std::string_view text) {
    std::vector<SessionRequest> newer;
    for (const Relay* relay : published) newer.push_back(relay->request());
    for (const absl::string_view line : absl::StrSplit(std::string(text), '\n', absl::SkipEmpty()))
      try {
        if (auto request = decode_request(json::parse(line))) keep_published(*std::move(request));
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
  net::DiskThread writer;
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
    return state_.expired() ? Status() : relay_.on_message(message);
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
