#include "client/agent_engine.h"

#include <sys/mman.h>
#include <sys/socket.h>

#include <algorithm>
#include <functional>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/escaping.h"
#include "agent/fetch_json.h"
#include "agent/grant_service.h"
#include "agent/read_channel.h"
#include "base/json.h"
#include "client/store_client.h"
#include "client/target_writer.h"
#include "crypto/digest.h"
#include "engine/attempts/next_attempt.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/sockets/line_server.h"
#include "origin/url.h"
#include "os/descriptor_passing.h"
#include "os/private_file.h"
#include "os/rooted.h"

namespace p2p::client {
namespace {

constexpr Duration kChannelCheck = std::chrono::seconds(1);
// A busy agent is asked again after a random part of this.
constexpr Duration kMaxQueuedPause = std::chrono::seconds(1);
constexpr Duration kStopPoll = std::chrono::milliseconds(100);

struct OpenChannel {
  Fd socket;
  Bytes greeting;
};

// Blocks.
Result<OpenChannel> open_channel(const Client& client, const char* op, const std::string& token) {
  Fd socket = client.connect();
  if (!socket || !net::send_all(socket, dump_exact({{"op", op}, {"token", token}}) + "\n"))
    return agent_gone();
  auto greeting =
      agent::receive_greeting(socket, kMaxManifestBytes + kMaxEntries * agent::kObjectTimeBytes);
  if (!greeting) return agent_gone();
  return OpenChannel{std::move(socket), *std::move(greeting)};
}

agent::FetchRequest request_for(const Client& client, const engine::Request& request,
                                const engine::AttemptNotes& notes = {},
                                const std::vector<agent::OlderSize>& older = {}) {
  agent::FetchRequest fetch = agent::FetchRequest::of(request, notes, older);
  if (client.is_remote()) {
    // A grant port takes only the keys that select data.
    fetch.options.limits = {};
    fetch.local_copy.reset();
    fetch.notes = {.chunk_ranges = notes.chunk_ranges};
  }
  fetch.served = fetch.url && request.url()->served;
  fetch.only_copy = request.target && request.target->copy == CopyMode::kNone;
  if (std::error_code ignored; (fetch.only_copy || notes.offer) && fetch.compare)
    fetch.output = std::filesystem::absolute(request.target->output.value_or("."), ignored);
  return fetch;
}

// The added key is for agent::check_command_version(), also that of 0.9.0.
nlohmann::json line_of(const agent::FetchRequest& fetch) {
  nlohmann::json line = fetch;
  line["tell_open"] = true;
  return line;
}

// One request on the agent's socket. It leaves the request's target to a TargetWriter.
class RemoteHandle final : public CachedHandle {
 public:
  RemoteHandle(net::Loop& loop, Client client, engine::Request request, engine::AttemptNotes notes,
               engine::Events events)
      : CachedHandle(loop, std::move(request), std::move(events)),
        client_(std::move(client)),
        notes_(std::move(notes)) {
    check(start());
  }
  ~RemoteHandle() override { close(); }

  std::shared_ptr<ByteSource> bytes() override { return bytes_; }

  void abandon(const Error& why) override {
    if (connection_ && why.code != ErrorCode::kInterrupted && !is_repeated(why))
      connection_->send({{"failed", why.message}});
  }

  Status locate(CopyOut& job) const override {
    job.stored_manifest = stored_manifest_;
    job.is_seeded = !job.data.empty() && job.data.parent_path() != stored_manifest_.parent_path();
    if (!client_.is_remote()) job.request_space = std::bind_front(request_space, client_);
    job.open_bytes = [open = bytes_, client = client_,
                      token = token_]() -> Result<std::shared_ptr<ByteSource>> {
      if (open) return {open};
      P2P_ASSIGN(OpenChannel channel, open_channel(client, "read", token));
      return {std::make_shared<agent::ReadClient>(std::move(channel.socket))};
    };
    return {};
  }

  ConnectTarget target_channel() const override {
    if (client_.is_remote()) return nullptr;
    return [client = client_, token = token_]() -> Result<Fd> {
      P2P_ASSIGN(OpenChannel channel, open_channel(client, "target", token));
      return std::move(channel.socket);
    };
  }

 private:
  bool is_repeated(const Error& why) const {
    if (notes_.expects_full_store) return engine::is_store_full(why);
    return request_.target && request_.target->copy == CopyMode::kNone && engine::is_copy_lost(why);
  }

  // A mount that reconnects waits for its login, whichever way the renewal has failed.
  Error without_credentials(Error why) const {
    if (notes_.mounted) why.code = ErrorCode::kRefused;
    return why;
  }

  // Makes an error of `step` fail the request.
  template <typename Step>
  auto checked(Step step) {
    return [this, step = std::move(step)](auto result) { check(step(std::move(result))); };
  }

  Status start() {
    P2P_TRY(check_request(request_));
    P2P_TRY(client_.understands(request_for(client_, request_)));
    if (const auto* const url = std::get_if<engine::UrlSource>(&request_.source);
        url != nullptr && url->caller && url->caller->credentials) {
      relay_.emplace(loop_, url->caller->credentials, checked([this](auto credentials) -> Status {
                       if (!credentials) return without_credentials(credentials.error());
                       credentials_ = *credentials;
                       if (!connection_) return send();
                       connection_->send({{"aws", *credentials}});
                       return {};
                     }));
      return {};
    }
    if (!request_.older) return send();
    run_job(loop_, request_.older, jobs_.guard(checked([this](auto sources) -> Status {
      P2P_TRY(sources);
      older_ = agent::join_older(*std::move(sources));
      return send();
    })));
    return {};
  }

  Status send() {
    queue_timer_.arm(kNever);
    agent::FetchRequest fetch = request_for(client_, request_, notes_, older_.sizes);
    fetch.tell_queued = !client_.is_remote();
    fetch.tell_times = request_.reads && fetch.url.has_value();
    fetch.store_only = !request_.target && !request_.reads && !fetch.local_copy;
    fetch.aws = credentials_;
    if (std::error_code ignored; !older_root.empty()) {
      fetch.older_root = std::filesystem::absolute(older_root, ignored);
      fetch.older_identity = engine::identity_of({older_root});
    }
    const std::size_t limit =
        client_.is_remote() ? agent::kGrantPortLimits.line_bytes : net::kMaxLineBytes;
    if (dump_exact(line_of(fetch)).size() > limit) {
      fetch.notes.present.clear();
      fetch.notes.chunk_ranges.clear();
      fetch.notes.proven.reset();
    }
    if (dump_exact(line_of(fetch)).size() > limit)
      return limit_error(
                 "the request is too long for the agent: pass fewer patterns, or --no-agent")
          .on(Side::kAgent);
    P2P_ASSIGN(connection_,
               client_.start(loop_, line_of(fetch), [this](const Result<nlohmann::json>& event) {
                 check(event ? on_event(*event) : engine::with_side(event.error()));
               }));
    return {};
  }

  Status on_event(const nlohmann::json& json) {
    const std::string name = agent::name_of_event(json);
    const auto event = json.get<agent::FetchEvent>();
    silence_ = {};
    if (!event.token.empty()) token_ = event.token;
    content_ = event.id.value_or(content_);
    if (name == "progress") {
      progress_ = json.get<agent::SocketProgress>();
      progress_.path.clear();  // it is in the agent's store
      emit(events_.on_progress, progress_);
    }
    if (name == "queued") {
      if (!std::exchange(was_queued_, true))
        net::log_info("waiting: the agent runs its maximum number of commands");
      connection_.reset();
      queue_timer_.arm(net::Loop::now() + kMaxQueuedPause * Secret::random().view()[0] / 256);
    }
    if (name == "ready") return on_ready(json.get<agent::FetchReady>());
    if (name == "waiting") emit(events_.on_waiting, json.get<engine::FetchWait>());
    if (name == "expired" && relay_) relay_->on_expired();
    if (name == "warning") net::log_warn(event.message);
    if (name == "done" && !request_.detach)
      return malformed_error(
          "invalid response from the agent; check that it runs the same version of p2p");
    if (name == "done") emit(events_.on_complete, progress_);
    if (name == "supply") connect("supply", &RemoteHandle::on_supply_channel);
    if (name == "target") emit(on_needs_target);
    if (name == "open") {
      swarm_ = event.swarm;
      told_times_ = event.times;
      if (known_manifest && !request_.reads && !client_.is_remote()) {
        channel_timer_.arm(net::Loop::now() + kChannelCheck);
        return on_decoded(known_manifest);
      }
      if (!event.manifest_hex.empty() && !request_.reads) {
        channel_timer_.arm(net::Loop::now() + kChannelCheck);
        return on_manifest(bytes_of(absl::HexStringToBytes(event.manifest_hex)));
      }
      connect("read", &RemoteHandle::on_read_channel);
    }
    return {};
  }

  // If a channel is refused, the request has failed, and its own connection says why.
  void connect(const char* op, Status (RemoteHandle::*then)(OpenChannel)) {
    run_job(
        loop_, [client = client_, op, token = token_] { return open_channel(client, op, token); },
        jobs_.guard(checked([this, then](Result<OpenChannel> channel) {
          if (channel) return (this->*then)(*std::move(channel));
          channel_timer_.arm(net::Loop::now() + kChannelCheck);
          return Status();
        })));
  }

  Status on_supply_channel(OpenChannel channel) {
    if (const auto* const url = request_.url(); url != nullptr && url->served) {
      const bool is_sent =
          send_with_descriptor(channel.socket, bytes_of("f"), *url->served, MSG_NOSIGNAL);
      return is_sent ? Status() : agent_gone();
    }
    if (request_.compares()) {
      // The socket stays open until an error is reported, or the agent's error would come first.
      const auto socket = std::make_shared<Fd>(std::move(channel.socket));
      net::run_job(
          loop_, ".", net::Loop::Job::kSearch,
          [socket, request = request_, stop = stop_.get_token()] {
            return agent::serve_comparison(*socket, request, stop);
          },
          [this, socket, stop = stop_.get_token()](const Status& served) {
            if (!stop.stop_requested()) check(served);
          });
      return {};
    }
    supply_.emplace(std::move(channel.socket), std::exchange(older_, agent::join_older({})).bytes);
    return {};
  }

  Status on_read_channel(OpenChannel channel) {
    if (request_.reads) bytes_ = std::make_shared<agent::ReadClient>(std::move(channel.socket));
    channel_timer_.arm(net::Loop::now() + kChannelCheck);

    ByteView greeting = channel.greeting;
    if (told_times_ > greeting.size() / agent::kObjectTimeBytes)
      return malformed_error("the agent's list of modification times is truncated");
    for (; object_times_.size() < told_times_; greeting = greeting.subspan(agent::kObjectTimeBytes))
      object_times_.push_back(static_cast<std::int64_t>(get_u64(greeting.data())));
    return on_manifest(greeting);
  }

  // Notices an agent that hangs, and a channel that was refused or has ended alone. The silence is
  // counted in checks, so that it does not grow while this process is stopped.
  void check_channel() {
    if (!manifest_ || (bytes_ && bytes_->has_ended())) return check(agent_gone());
    if (!connection_ || (is_ready_ && !bytes_)) return;
    if (request_.timeout > Duration::zero() &&
        silence_ >= std::max(request_.timeout, agent::kResponseTimeout))
      return check(agent_hangs());
    if (silence_ == Duration::zero()) connection_->send({{"ping", true}});
    silence_ += kChannelCheck;
    channel_timer_.arm(net::Loop::now() + kChannelCheck);
  }

  Status on_manifest(ByteView encoded) {
    if (client_.is_remote() &&
        content_id_of(encoded) != std::get<engine::LinkSource>(request_.source).content)
      return corrupt_error("the agent sent the manifest of another content");
    auto manifest = decode_manifest(encoded);
    if (!manifest)
      return corrupt_error("the agent's manifest is corrupt: " + manifest.error().message);
    return on_decoded(std::make_shared<const Manifest>(*std::move(manifest)));
  }

  Status on_decoded(std::shared_ptr<const Manifest> manifest) {
    manifest_ = std::move(manifest);
    P2P_ASSIGN(part_, selected_part(*manifest_, request_));
    emit(events_.on_open);
    if (is_ready_) finish();
    return {};
  }

  Status on_ready(agent::FetchReady ready) {
    // Paths of another host or container must not be opened here.
    if (client_.is_remote()) ready.data = ready.manifest = "";
    if (!swarm_) return agent_gone();  // "open" comes first
    stored_manifest_ = ready.manifest;
    progress_.path = ready.data;
    progress_.name = ready.name;
    progress_.bytes_total = progress_.bytes_verified = ready.bytes;
    if (progress_.peers_met == 0 && progress_.bytes_fetched + progress_.bytes_origin == 0)
      progress_.bytes_reused = progress_.bytes_total;
    is_ready_ = true;
    if (manifest_) finish();
    return {};
  }

  void finish() {
    progress_.is_folder = manifest_->root == Manifest::Root::kFolder;
    if (!notes_.chunk_ranges.empty()) progress_.part.reset();
    if (part_ && !part_->all())
      progress_.part = {part_->entries, part_->chosen.size(), part_->bytes};
    progress_.elapsed = net::Loop::now() - began_;
    emit(events_.on_complete, progress_);
  }

  void close() override {
    stop_.request_stop();
    jobs_.end();
    queue_timer_.arm(kNever);
    relay_.reset();
    connection_.reset();
    supply_.reset();
    if (bytes_) bytes_->close();
  }

  const Client client_;
  const engine::AttemptNotes notes_;
  const Time began_ = net::Loop::now();
  std::unique_ptr<Connection> connection_;
  std::string token_;
  std::uint64_t told_times_ = 0;  // see FetchEvent::times
  agent::JoinedVersions older_ = agent::join_older({});
  std::optional<agent::ReadServer> supply_;
  std::shared_ptr<agent::ReadClient> bytes_;
  std::filesystem::path stored_manifest_;
  engine::FetchProgress progress_;
  bool is_ready_ = false, was_queued_ = false;
  std::optional<origin::Credentials> credentials_;
  net::Timer queue_timer_{loop_, [this] { check(send()); }};
  Duration silence_{0};
  net::Timer channel_timer_{loop_, [this] { check_channel(); }};
  std::optional<agent::CredentialRelay> relay_;
  std::stop_source stop_;
  net::Lifetime jobs_;
};

// Blocks; for any thread. After the timeout the agent goes on alone.
Status serve_target(const Client& client, const Link& link, const Manifest& manifest,
                    const std::filesystem::path& target, const std::stop_token& stop) {
  std::error_code failure;
  const std::filesystem::path path = std::filesystem::canonical(target, failure);
  if (failure) return system_error("resolve", target, failure.value());

  // The agent lacks the manifest if the update has needed no chunk, and there may be no peer.
  const Bytes encoded = encode_manifest(manifest);
  const Fd file(memfd_create("manifest", MFD_CLOEXEC));
  if (!file) return system_error("pass the manifest of", path, errno);
  P2P_TRY(write_all(file.get(), encoded.data(), encoded.size(), 0, "the manifest"));

  net::Loop loop;
  Status outcome = agent_hangs();
  const auto on_event = [&](const Result<nlohmann::json>& event) {
    outcome = event ? Status() : event.error();
    loop.stop();
  };
  const agent::UpdatedRequest request{link.to_string(), path, engine::identity_of({path})};
  P2P_ASSIGN(const auto connection, client.start(loop, request, on_event, file));

  const Time deadline = net::Loop::now() + agent::kResponseTimeout;
  net::Timer poll(loop, [&] {
    if (stop.stop_requested() || net::Loop::now() >= deadline) return loop.stop();
    poll.arm(net::Loop::now() + kStopPoll);
  });
  poll.arm(net::Loop::now());
  loop.run();
  return outcome;
}

}  // namespace

std::unique_ptr<engine::Handle> AgentEngine::attempt(engine::Request request,
                                                     engine::AttemptNotes notes,
                                                     engine::Events events) {
  const auto open_remote = [&loop = loop_, client = client_](engine::Request remote,
                                                             engine::AttemptNotes its_notes,
                                                             engine::Events handlers) {
    if (client.is_remote()) remote.older = nullptr;  // a grant port has no supply channel
    return std::make_unique<RemoteHandle>(loop, client, std::move(remote), std::move(its_notes),
                                          std::move(handlers));
  };
  if (!request.target) return open_remote(std::move(request), std::move(notes), std::move(events));
  CopySource source{open_remote, client_.status().store};
  if (!client_.is_remote()) {
    source.request_space = std::bind_front(request_space, client_);
    source.on_placed = std::bind_front(report_place, client_);
  }
  if (request.link() != nullptr && !client_.is_remote()) {
    Link link = *request.link();
    add_addresses(link.trackers, request.trackers);
    source.serve_target = std::bind_front(serve_target, client_, link);
  }
  return open_target_writer(loop_, std::move(source), std::move(request), std::move(notes),
                            std::move(events));
}

}  // namespace p2p::client
