#include "agent/fetch_service.h"

#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <map>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "agent/caller_json.h"
#include "agent/command_target.h"
#include "agent/detached_urls.h"
#include "agent/fetch_json.h"
#include "agent/grant.h"
#include "agent/read_channel.h"
#include "agent/requester.h"
#include "agent/requests.h"
#include "content/pasted_link.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/path_access.h"
#include "engine/url/on_demand/served_chunks.h"
#include "net/inbox.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/rooted.h"

namespace p2p::agent {
namespace {

// The agent's disk threads wait for these reads, so a stopped command must not hold them for long.
constexpr Duration kOlderReadTimeout = std::chrono::seconds(10);
constexpr std::size_t kMaxInlineManifestBytes = 4096;
constexpr std::size_t kMaxReportedBytes = 2048;  // of a command's failure, for the log
constexpr Duration kAdmissionInterval = std::chrono::seconds(1);

// Blocks. An agent in a sandbox may have another folder at this path.
bool can_reach(const engine::TargetOffer& offer) {
  return !offer.identity.empty() && engine::identity_of({offer.folder}) == offer.identity &&
         access(offer.folder.c_str(), X_OK) == 0;
}

// A delta makes many small reads, which take twice as long through the command. Blocks.
std::vector<OldSource> read_in_place(std::vector<OldSource> older, const std::string& root,
                                     const std::string& identity, const engine::Requester& user) {
  if (older.size() != 1 || !older[0].listing || identity.empty()) return older;
  const Manifest& listing = *older[0].listing;
  if (engine::identity_of({root}) != identity || !engine::check_readable(listing, root) ||
      !engine::check_may_read(user, listing, root))
    return older;

  if (auto files = FileSet::open(older[0].listing, root, FileSet::Mode::kRead))
    older[0] = {listing.layout(), *std::move(files), older[0].listing};
  return older;
}

class FetchSession;
// By their tokens, which are random: a token opens one content to the client that requested it.
using FetchSessions = std::map<std::string, FetchSession*>;

class FetchSession : public Session {
 public:
  FetchSession(engine::LocalEngine& engine, std::shared_ptr<FetchSessions> all, Tell tell,
               Admit admit)
      : engine_(engine), all_(std::move(all)), tell_(std::move(tell)), admit_(std::move(admit)) {
    all_->emplace(token_, this);
  }
  ~FetchSession() override {
    all_->erase(token_);
    if (older_) older_->close();
    if (target_) target_->close(false);
  }

  Status start(nlohmann::json json, DetachedUrls* detached) {
    if (admit_) {
      untrusted_request_ = json;
      P2P_ASSIGN(json, admit_(untrusted_request_));
      admission_timer_.arm(net::Loop::now() + kAdmissionInterval);
    }
    P2P_ASSIGN(const auto fetch, decode_json<FetchRequest>(json));
    P2P_ASSIGN(request_, fetch.checked());
    request_.user = requester_of(json);
    notes_ = fetch.notes;
    // On the agent's own socket, a grant stands for the closed link.
    if (auto* const link = request_.link();
        link != nullptr && is_grant(*link, engine_.network().config().cluster_keys))
      link->secret.reset();
    tells_times_ = fetch.tell_times;
    request_.reads = true;  // the command may open the channel "read"
    if (const auto* const url = std::get_if<engine::UrlSource>(&request_.source))
      credentials_ = std::static_pointer_cast<RelayedCredentials>(url->caller->credentials);
    if (credentials_)
      credentials_->set_renewal(std::bind_front(
          inbox_.sender<std::string>([this](const std::string& event) { send(event.c_str()); }),
          "expired"));
    const bool is_url = std::holds_alternative<engine::UrlSource>(request_.source);
    if (is_url && request_.detach && detached != nullptr)
      return detached->add(request_, inbox_.sender<Result<ContentId>>([this](const auto& id) {
        id ? send("done", {.id = *id}) : tell_(id.error());
      }));
    compares_ = is_url && fetch.compare;
    if (is_url && !admit_) request_.url()->only_copy_at = fetch.output;
    if (fetch.older)
      open_older_ = [sizes = *fetch.older, root = fetch.older_root, identity = fetch.older_identity,
                     user = request_.user](const std::shared_ptr<ByteSource>& joined) {
        return read_in_place(split_older(joined, sizes), root, identity, user);
      };
    request_.accepts_only_copy = !fetch.store_only;
    const bool is_only_copy =
        fetch.only_copy && request_.demand == engine::Demand::kNow && notes_.chunk_ranges.empty();
    if (!request_.detach && request_.accepts_only_copy)
      notes_.remote_target = target_ = std::make_shared<CommandTarget>(
          is_only_copy ? CommandTarget::Use::kOnlyCopy : CommandTarget::Use::kCopy,
          lifetime_.guard([this] { send("target", {token_}); }));
    takes_served_ = is_url && fetch.served;
    if (fetch.older || compares_ || takes_served_)
      send("supply", {token_});
    else
      on_supplied();
    return {};
  }

  Status on_message(const nlohmann::json& message) override {
    if (message.contains("aws") && credentials_) {
      credentials_->set(message.at("aws").get<origin::Credentials>());
      return {};
    }
    if (message.contains("failed") && handle_ && !admit_) {
      // This code says nothing against the stored data.
      handle_->abandon(
          refused_error(message.at("failed").get<std::string>().substr(0, kMaxReportedBytes)));
      return {};
    }
    if (!message.contains("ping")) return Session::on_message(message);
    send("pong");
    return {};
  }

  void admit_again() {
    const auto admitted = admit_(untrusted_request_);
    if (admitted) return admission_timer_.arm(net::Loop::now() + kAdmissionInterval);
    reads_.reset();
    handle_.reset();
    tell_(admitted.error());
  }

  void on_supply_channel(Fd socket) {
    if (takes_served_) return receive_served(std::move(socket));
    if (is_supplied_ || !send_greeting(socket, {})) return;
    if (compares_) {
      request_.url()->is_trusted = !request_.user;
      // The request may outlive this session, and must not keep the socket open.
      comparison_ = std::make_shared<Fd>(std::move(socket));
      request_.url()->compare = [weak = std::weak_ptr(comparison_)](const ObjectList& objects,
                                                                    const std::stop_token& stop) {
        const auto channel = weak.lock();
        return channel ? request_comparison(*channel, objects, stop)
                       : interrupted_error("interrupted");
      };
      return on_supplied();
    }
    if (!open_older_) return;
    older_ = std::make_shared<ReadClient>(std::move(socket), kOlderReadTimeout);
    request_.older = std::bind_front(open_older_, older_);
    on_supplied();
  }

  void on_read_channel(Fd socket) {
    if (!handle_ || !handle_->manifest()) return;
    if (admit_ && !reads_) log_access();
    const auto greeting = [manifest = handle_->manifest(), times = told_times()] {
      Bytes encoded = encode_manifest(*manifest);
      encoded.insert(encoded.begin(), times.size() * kObjectTimeBytes, 0);
      for (std::size_t i = 0; i < times.size(); ++i)
        put_u64(encoded.data() + i * kObjectTimeBytes, static_cast<std::uint64_t>(times[i]));
      return encoded;
    };
    reads_.emplace(std::move(socket), handle_->bytes() ? handle_->bytes() : join_older({}).bytes,
                   greeting);
  }

  void on_target_channel(Fd socket) {
    if (!target_ || !send_greeting(socket, {})) return;
    const bool is_connected = target_->connect(std::move(socket));
    if (!target_->is_only_copy()) return;
    if (!is_connected)
      return tell_(io_error(Cause::kOutOfResources,
                            "the agent cannot share memory with this command; pass --copy copy"));
    if (!handle_) open();
  }

 private:
  std::vector<std::int64_t> told_times() const {
    return tells_times_ ? handle_->object_times() : std::vector<std::int64_t>();
  }

  void log_access() const {
    net::log_info("grant ", id_of_grant(*link_in(untrusted_request_)->secret).hex(), " reads ",
                  request_.part.empty() ? "" : "a part of ", handle_->manifest()->name, " (",
                  handle_->content().short_hex(), ") for ", untrusted_request_.value("client", ""));
  }

  void receive_served(Fd socket) {
    const auto on_file = [this](Fd file) {
      if (is_supplied_) return;
      if (!engine::is_served_file(file))
        return tell_(unreachable_error(Cause::kConnectionLost,
                                       "the agent did not receive the mount's record of its reads")
                         .on(Side::kAgent));
      request_.url()->served = std::make_shared<const Fd>(std::move(file));
      on_supplied();
    };
    net::run_job(
        engine_.loop(),
        [channel = std::make_shared<Fd>(std::move(socket))] { return receive_file(*channel); },
        lifetime_.guard(on_file));
  }

  void on_supplied() {
    is_supplied_ = true;
    if (target_ && target_->is_only_copy()) return send("target", {token_});
    if (!notes_.offer) return open();
    net::run_job(engine_.loop(), notes_.offer->folder, net::Loop::Job::kShort,
                 std::bind_front(can_reach, *notes_.offer), lifetime_.guard([this](bool reaches) {
                   notes_.offer->is_reachable = reaches;
                   open();
                 }));
  }

  // A small manifest goes with the event, which saves most commands a channel and its thread.
  void send_open() {
    FetchEvent event{token_, handle_->content(), handle_->swarm()};
    event.times = told_times().size();
    const Manifest& manifest = *handle_->manifest();
    if (!admit_ && manifest.entries.size() + manifest.chunk_hashes.size() <=
                       kMaxInlineManifestBytes / Digest::kSize)
      if (const Bytes encoded = encode_manifest(manifest);
          encoded.size() <= kMaxInlineManifestBytes)
        event.manifest_hex = absl::BytesToHexString(std::string(text_of(encoded)));
    send("open", event);
  }

  void open() {
    engine::Events events;
    events.on_open = [this] { send_open(); };
    events.on_progress = [this](const engine::FetchProgress& progress) {
      // The last report is never skipped: it has the totals.
      if (!is_due(next_progress_) && progress.bytes_verified < progress.bytes_total) return;
      SocketProgress event{progress};
      if (admit_) event.path.clear();
      tell_(event_of("progress", event));
    };
    events.on_waiting = [this](const engine::FetchWait& wait) {
      if (is_due(next_waiting_)) tell_(event_of("waiting", wait));
    };
    events.on_complete = [this](const engine::FetchProgress& done) {
      const ContentId id = handle_->content();
      if (request_.detach) return send("done", {.id = id});
      if (target_) target_->close(true);
      FetchReady ready{id, done.name, done.bytes_total};
      if (!admit_) {
        ready.data = done.path;
        ready.manifest = engine_.cache().catalog()->manifest_path(id);
      }
      tell_(event_of("ready", ready));
    };
    events.on_failed = [tell = tell_](const Error& why) { tell(engine::with_side(why)); };
    events.on_warning = [this](const std::string& text) { send("warning", {.message = text}); };
    handle_ = engine_.attempt(request_, notes_, std::move(events));
  }

  static bool is_due(Time& next) {
    if (net::Loop::now() < next) return false;
    next = net::Loop::now() + kProgressEventInterval;
    return true;
  }

  void send(const char* name, const FetchEvent& event = {}) { tell_(event_of(name, event)); }

  engine::LocalEngine& engine_;
  const std::shared_ptr<FetchSessions> all_;
  const Tell tell_;
  const Admit admit_;
  nlohmann::json untrusted_request_;
  const std::string token_ = Secret::random().reveal();
  engine::Request request_;
  engine::AttemptNotes notes_;
  std::shared_ptr<RelayedCredentials> credentials_;
  net::Inbox inbox_{engine_.loop()};
  bool tells_times_ = false, compares_ = false;
  bool takes_served_ = false, is_supplied_ = false;
  Time next_progress_, next_waiting_;
  std::function<std::vector<OldSource>(const std::shared_ptr<ByteSource>&)> open_older_;
  std::shared_ptr<ReadClient> older_;
  std::shared_ptr<Fd> comparison_;
  std::shared_ptr<CommandTarget> target_;
  std::unique_ptr<engine::Handle> handle_;
  std::optional<ReadServer> reads_;
  net::Timer admission_timer_{engine_.loop(), [this] { admit_again(); }};
  net::Lifetime lifetime_;
};

// Blocks.
Result<Bytes> read_manifest_from(const std::shared_ptr<const Fd>& file) {
  struct stat status {};
  if (fstat(file->get(), &status) != 0 || !S_ISREG(status.st_mode) ||
      static_cast<std::uint64_t>(status.st_size) > kMaxManifestBytes)
    return malformed_error("the command sent an invalid manifest");

  Bytes encoded(static_cast<std::size_t>(status.st_size));
  P2P_TRY(read_all(file->get(), encoded.data(), encoded.size(), 0, "the manifest"));
  return encoded;
}

Service updated_service(engine::LocalEngine& engine, const std::shared_ptr<const Fd>& manifest) {
  return [&engine, manifest](const nlohmann::json& json, Tell tell) -> Started {
    P2P_ASSIGN(const auto request, decode_json<UpdatedRequest>(json));
    P2P_ASSIGN(Link link, parse_pasted_link(request.link));
    if (!request.path.starts_with('/')) return usage_error("the path of a target must be absolute");
    if (is_grant(link, engine.network().config().cluster_keys)) link.secret.reset();

    engine.serve_updated(
        {link, request.path, request.identity, std::bind_front(read_manifest_from, manifest),
         requester_of(json)},
        [tell](const Status& served) { served ? tell(event_of("done")) : tell(served.error()); });
    return std::make_unique<Session>();
  };
}

}  // namespace

void serve_fetches(Control& control, engine::LocalEngine& engine, Admit admit) {
  const auto sessions = std::make_shared<FetchSessions>();
  const auto detached =
      engine.config().is_daemon && !admit ? std::make_shared<DetachedUrls>(engine) : nullptr;
  control.serve(
      "fetch", [&engine, sessions, detached, admit](const auto& request, Tell tell) -> Started {
        auto session = std::make_unique<FetchSession>(engine, sessions, std::move(tell), admit);
        P2P_TRY(session->start(request, detached.get()));
        return session;
      });
  const auto channel = [sessions](void (FetchSession::*accept)(Fd)) {
    return [sessions, accept](const nlohmann::json& request, Fd socket) {
      const auto found = sessions->find(request.get<ReadRequest>().token);
      if (found != sessions->end()) (found->second->*accept)(std::move(socket));
    };
  };
  control.serve_channel("read", channel(&FetchSession::on_read_channel));
  if (!admit) control.serve_channel("target", channel(&FetchSession::on_target_channel));
  if (!admit) control.serve_channel("supply", channel(&FetchSession::on_supply_channel));
  if (!admit && engine.config().is_daemon)
    control.serve_with_file(UpdatedRequest::kOp,
                            std::bind_front(updated_service, std::ref(engine)));
}

}  // namespace p2p::agent
