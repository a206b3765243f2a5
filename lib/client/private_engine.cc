#include "client/private_engine.h"

#include <sys/socket.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "agent/fetch_json.h"
#include "agent/read_channel.h"
#include "agent/target_channel.h"
#include "base/json.h"
#include "client/early_copy.h"
#include "client/target_writer.h"
#include "engine/seed/seeded_chunks.h"
#include "net/disk_thread.h"
#include "net/inbox.h"
#include "storage/scan/scan.h"

namespace p2p::client {
namespace {

constexpr Duration kPrivatePingInterval = std::chrono::seconds(1);

// One request, and the thread that serves its channel.
class PrivateCall {
 public:
  // Blocks until the channel ends. An error is this command's own, and explains the agent's.
  using Serve = std::function<Status(const ConnectTarget&, const std::stop_token&)>;
  struct Handlers {
    std::function<void(const std::string& name, const nlohmann::json&)> on_event;
    std::function<void(const Error&)> on_end;  // once `serve` has returned
  };

  // No handler runs within the call.
  PrivateCall(net::Loop& loop, Client client, const agent::PrivateTransferRequest& request,
              Serve serve, Handlers handlers)
      : client_(std::move(client)),
        serve_(std::move(serve)),
        handlers_(std::move(handlers)),
        ping_timer_(loop, [this] { ping(); }),
        inbox_(loop) {
    auto started = client_.start(loop, request, std::bind_front(&PrivateCall::on_event, this));
    if (!started) {
      end(as_agent_failure(started.error()));
      return;
    }
    connection_ = *std::move(started);
    ping_timer_.arm(net::Loop::now() + kPrivatePingInterval);
  }
  // Waits for `serve`.
  ~PrivateCall() { stop_.request_stop(); }

  void interrupt() {
    if (connection_) connection_->send({{"interrupt", true}});
  }

 private:
  void on_event(const Result<nlohmann::json>& event) {
    if (!event) return end(as_agent_failure(event.error()));
    silence_ = {};
    const std::string name = agent::name_of_event(*event);
    if (name != "target") return handlers_.on_event(name, *event);

    thread_.post([this, token = event->get<agent::FetchEvent>().token] {
      const Status served =
          serve_(std::bind_front(&PrivateCall::connect, this, token), stop_.get_token());
      if (served) return;
      own_failure_ = served.error();
      on_own_failure_(served.error());
    });
  }

  // Blocks.
  Result<Fd> connect(const std::string& token) const {
    Fd socket = client_.connect();
    // By value: `return` moves from `socket` while the loop's thread can still run the callback.
    const std::stop_callback on_stop(stop_.get_token(),
                                     [fd = socket.get()] { shutdown(fd, SHUT_RDWR); });
    const bool is_open =
        socket && net::send_all(socket, dump_exact(agent::PrivateTargetRequest{token}) + "\n") &&
        agent::receive_greeting(socket, 0);
    if (!is_open) return as_agent_failure(agent_gone());
    return socket;
  }

  // The silence is counted in pings, so that it does not grow while this process is stopped.
  void ping() {
    if (silence_ >= agent::kResponseTimeout) return end(as_agent_failure(agent_hangs()));
    if (silence_ == Duration::zero()) connection_->send({{"ping", true}});
    silence_ += kPrivatePingInterval;
    ping_timer_.arm(net::Loop::now() + kPrivatePingInterval);
  }

  void end(const Error& why) {
    if (!stop_.request_stop()) return;
    connection_.reset();
    ping_timer_.arm(kNever);
    thread_.post([this, why] {
      // This end has only been interrupted or cut off if the agent's failure came first.
      const bool is_own = own_failure_ && own_failure_->code != ErrorCode::kInterrupted &&
                          own_failure_->side != Side::kAgent;
      on_ended_(is_own ? *own_failure_ : why);
    });
  }

  const Client client_;
  const Serve serve_;
  const Handlers handlers_;
  std::unique_ptr<Connection> connection_;
  Duration silence_{0};
  net::Timer ping_timer_;
  std::stop_source stop_;
  net::Inbox inbox_;
  const std::function<void(const Error&)> on_own_failure_ =
      inbox_.sender<Error>([this](const Error& why) {
        // A channel that was never opened brings no event. Otherwise the agent's error follows.
        if (why.side == Side::kAgent) end(why);
      });
  const std::function<void(const Error&)> on_ended_ = inbox_.sender<Error>(handlers_.on_end);
  std::optional<Error> own_failure_;  // only for thread_
  net::DiskThread thread_;
};

// Whether the agent's own state or place in the network may be the cause.
bool may_depend_on_agent(const Error& why) {
  return why.side != Side::kTarget && why.code != ErrorCode::kCorrupt &&
         why.code != ErrorCode::kMalformed;
}

class PrivateFetch final : public engine::ProxyHandle {
 public:
  PrivateFetch(net::Loop& loop, const Client& client, const agent::PrivateTransferRequest& call,
               engine::Request request, engine::Events events)
      : ProxyHandle(loop, std::move(request), std::move(events)) {
    content_ = call.link.content;
    const PrivateCopyHandlers handlers{[this](const Manifest& manifest) -> Status {
                                         P2P_TRY(selected_part(manifest, request_));
                                         return {};
                                       },
                                       inbox_.sender<PlacedCopy>([this](const PlacedCopy& placed) {
                                         placed_ = placed;
                                         complete_if_due();
                                       })};
    const auto serve = [this, handlers](const ConnectTarget& connect, const std::stop_token& stop) {
      return serve_private_copy(*request_.target, request_.part, handlers, connect, stop);
    };
    call_.emplace(loop, client, call, serve,
                  PrivateCall::Handlers{std::bind_front(&PrivateFetch::on_event, this),
                                        std::bind_front(&PrivateFetch::on_end, this)});
  }

  std::shared_ptr<ByteSource> bytes() override { return nullptr; }

  void interrupt() override {
    is_interrupted_ = true;
    call_->interrupt();
  }

 private:
  void on_event(const std::string& name, const nlohmann::json& event) {
    if (name != "progress" && name != "ready") return;
    progress_ = event.get<agent::SocketProgress>();
    if (name == "progress") return emit(events_.on_progress, progress_);
    is_reported_ = true;
    complete_if_due();
  }

  void complete_if_due() {
    if (!is_reported_ || !placed_ || manifest_) return;
    manifest_ = placed_->manifest;
    report_placed(*std::exchange(placed_->store, nullptr), *request_.target, progress_);
    emit(events_.on_open);
    emit(events_.on_complete, progress_);
  }

  void on_end(Error why) {
    is_reported_ = true;  // the agent may have ended after the commit
    complete_if_due();

    if (is_interrupted_)
      why = interrupted_error("interrupted");
    else if (may_depend_on_agent(why))
      why.side = Side::kAgent;
    check(why);
  }

  void close() override {}

  engine::FetchProgress progress_;
  std::optional<PlacedCopy> placed_;
  bool is_reported_ = false, is_interrupted_ = false;
  net::Inbox inbox_{loop_};
  std::optional<PrivateCall> call_;
};

class PrivateSeed final : public engine::SeedHandle {
 public:
  PrivateSeed(net::Loop& loop, const Client& client, const agent::PrivateTransferRequest& call,
              const std::shared_ptr<Scan>& scan, engine::SeedEvents events)
      : scan_(scan),
        layout_(scan->manifest->layout()),
        files_(scan, scan->files.get()),
        chunks_(
            files_,
            {layout_, [this](ChunkIndex i) { return scan_->manifest->chunk_hashes[i]; }, files_},
            report_suspects),
        link_(call.link),
        inbox_(loop),
        report_(inbox_.sender<Result<engine::Seeded>>(std::move(events.on_seeded))),
        call_(loop, client, call, std::bind_front(&PrivateSeed::serve, this),
              {std::bind_front(&PrivateSeed::on_event, this), [this](Error why) {
                 why.side = Side::kAgent;
                 report_(why);
               }}) {}

  engine::Uploads uploads() const override { return {}; }

 private:
  void on_event(const std::string& name, const nlohmann::json& event) {
    if (name == "banned") chunks_.verify_uploads();
    if (name != "ready") return;
    link_.seeders = event.get<agent::PrivateSeeding>().seeders;
    report_(engine::Seeded{link_});
  }

  Status serve(const ConnectTarget& connect, const std::stop_token& stop) {
    P2P_ASSIGN(const Fd socket, connect());
    agent::serve_target_calls(socket, kOnlyCopyThreads, std::bind_front(&PrivateSeed::read, this),
                              stop);
    return {};
  }

  // On the channel's threads.
  Result<std::size_t> read(const agent::TargetCall& call, MutableBytes slot) const {
    const MutableBytes out = slot.first(call.bytes);
    const std::uint64_t end = std::uint64_t{call.offset} + call.bytes;
    if (call.op == agent::TargetCall::Op::kReadManifest && end <= scan_->encoded.size()) {
      std::copy_n(scan_->encoded.begin() + call.offset, out.size(), out.begin());
      return out.size();
    }
    if (call.op != agent::TargetCall::Op::kRead || call.chunk >= layout_.chunk_count() ||
        end > layout_.length_of(call.chunk))
      return malformed_error("invalid request from the agent for the source");

    const Status got = chunks_.read(call.chunk, call.offset, out);
    if (got) return out.size();
    if (got.error().code == ErrorCode::kCorrupt) report_(got.error());
    return got.error();
  }

  const std::shared_ptr<const Scan> scan_;
  const Layout layout_;
  const std::shared_ptr<const FileSet> files_;
  engine::SeededChunks chunks_;
  Link link_;
  net::Inbox inbox_;
  const std::function<void(const Result<engine::Seeded>&)> report_;
  PrivateCall call_;
};

}  // namespace

Error as_agent_failure(const Error& why) {
  if (why.side != Side::kAgent && why.side != Side::kUnknown) return why;
  const Error failure = why.on(Side::kAgent);
  if (why.cause == Cause::kTimeout) return failure.reworded("it is not responding");
  const bool is_gone = why.cause == Cause::kConnectionLost || why.cause == Cause::kNoAgent;
  return is_gone ? failure.reworded("it has stopped") : failure;
}

std::unique_ptr<engine::Handle> PrivateEngine::attempt(engine::Request request,
                                                       engine::AttemptNotes,
                                                       engine::Events events) {
  agent::PrivateTransferRequest call = common_;
  call.link = *request.link();
  return std::make_unique<PrivateFetch>(loop_, agent_, call, std::move(request), std::move(events));
}

std::unique_ptr<engine::SeedHandle> PrivateEngine::seed(engine::SeedRequest request,
                                                        engine::SeedEvents events) {
  agent::PrivateTransferRequest call = common_;
  call.link = *request.link;
  call.manifest_bytes = request.scan->encoded.size();
  if (events.on_warning) std::ranges::for_each(request.scan->notes, events.on_warning);
  return std::make_unique<PrivateSeed>(loop_, agent_, call, request.scan, std::move(events));
}

}  // namespace p2p::client
