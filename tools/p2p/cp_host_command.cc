// p2p cp-host: seeds or fetches for a `p2p cp` that is at the other end of stdin and stdout.
#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>
#include <memory>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "content/path_rules.h"
#include "copy/bootstrap.h"
#include "copy/target_choice.h"
#include "copy/tunnel.h"
#include "engine/background_jobs.h"
#include "engine/kept_hashes.h"
#include "engine/network.h"
#include "net/address.h"
#include "net/encrypted_stream.h"
#include "net/log.h"
#include "net/plain_tcp.h"
#include "node/node.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/update_preview.h"

namespace p2p::cli {
namespace {

constexpr Duration kHostReportInterval = std::chrono::milliseconds(250);
// Long enough for one lost SYN.
constexpr Duration kReachTimeout = std::chrono::milliseconds(1500);
constexpr Duration kTargetRetryPause = std::chrono::milliseconds(300);
// For the journal's last entry, after which the process ends whatever hangs.
constexpr unsigned kHostExitSeconds = 2;

struct CopyHostOptions {
  unsigned version = 0, timeout_seconds = 0;
  bool only_checks = false;
};

// The handshake tells the source from another process at the same address and port.
bool reaches_seeder(const HostPort& seeder, const Secret& secret) {
  const auto address = IpAddress::parse(seeder.host);
  const Fd socket = address ? net::connect_tcp({*address, seeder.port}, kReachTimeout) : Fd();
  return socket && net::shake_hands(socket, Handshake::Role::kInitiator, {secret}, kReachTimeout);
}

// The other hosts are most likely on the network by which ssh has come in.
IpAddress address_for_hosts() {
  const char* const connection = std::getenv("SSH_CONNECTION");
  const std::vector<std::string> words = absl::StrSplit(connection ? connection : "", ' ');
  const auto address = IpAddress::parse(words.size() > 2 ? words[2] : "");
  return address && !address->is_loopback() ? *address : net::main_address();
}

// Lives until the process ends, so no callback outlives it.
class CopyHost {
 public:
  explicit CopyHost(Duration timeout) : timeout_(timeout) {}

  [[noreturn]] void run() {
    loop_.on_termination([this](int) { leave(); });
    report_timer_.arm(net::Loop::now());
    loop_.run();
    std::_Exit(kOk);
  }

 private:
  void send(const nlohmann::json& message) { output_.write(copy::frame_of(message).encode()); }

  void fail(const Error& why) {
    if (is_leaving_) return loop_.stop();
    send(copy::Failed{exit_code_of(why.code), why.message, std::string(cause_name(why.cause))});
  }

  void leave() {
    if (std::exchange(is_leaving_, true)) return;
    alarm(kHostExitSeconds);
    handle_ && !is_complete_ ? handle_->interrupt() : loop_.stop();
  }

  void on_input(std::optional<std::string_view> bytes) {
    if (!bytes) return leave();
    heard_ = net::Loop::now();
    frames_.add(*bytes);
    for (;;) {
      const auto frame = frames_.next();
      if (!frame) return fail(frame.error());
      if (!*frame) return;
      if ((*frame)->type > copy::Frame::Type::kPing) tunnel_.on_frame(**frame);
      if ((*frame)->type != copy::Frame::Type::kMessage) continue;
      const Status handled = copy::dispatch<copy::SeedJob, copy::FetchJob, copy::Probe>(
          **frame, [this](const auto& message) { start(message); });
      if (!handled) fail(handled.error());
    }
  }

  void report() {
    const Time now = net::Loop::now();
    // A connection can be lost without an end of stdin.
    if (timeout_ != Duration::zero() && now - heard_ > timeout_) return leave();
    rusage usage{};
    getrusage(RUSAGE_SELF, &usage);
    // An attempt that fails again writes too.
    if (!is_waiting_)
      disk_blocks_ = static_cast<std::uint64_t>(usage.ru_inblock + usage.ru_oublock);
    send(copy::Progress{bytes_, total_, disk_blocks_});
    // Hosts that have not been told would wait for the lost chunks.
    if (seed_)
      for (const engine::ContentReport& source : engine_->report())
        if (source.problem_kind == engine::Problem::Kind::kDamaged ||
            source.problem_kind == engine::Problem::Kind::kChanged)
          return fail(
              {ErrorCode::kCorrupt,
               source.record.source() + " changed while it was copied; run the command again",
               Cause::kSourceChanged});
    report_timer_.arm(now + kHostReportInterval);
  }

  Status start_engine(std::uint16_t port, engine::NetworkConfig network) {
    network.listen = Endpoint{node::default_listen_endpoint().address, port};
    network.threads = default_threads();
    engine_ = std::make_unique<engine::LocalEngine>(loop_, engine::EngineConfig{network});
    Status started = engine_->start();
    if (started || port == 0) return started;
    net::log_warn(started.error().message + "; using another port, which hosts may not reach");
    return start_engine(0, std::move(network));
  }

  std::uint16_t port() const { return engine_->network().node().transport().local().port; }

  // ---- the source ----

  void start(const copy::SeedJob& job) {
    const std::filesystem::path path = copy::expand_home(job.path);
    ScanOptions how{.name = job.name.empty() ? copy::typed_name(path) : job.name,
                    .tree = job.tree,
                    .on_refused = net::log_warn};
    how.job.progress = [this](std::uint64_t done, std::uint64_t total) {
      bytes_ = done;
      total_ = total;
    };
    const auto use = job.rehash ? engine::KeptHashes::kReplace : engine::KeptHashes::kUse;
    engine::run_job(
        loop_, path, net::Loop::Job::kLong,
        [=] { return engine::scan_with_kept_hashes({path}, how, use); },
        [=, this](Result<Scan> scan) {
          const Status seeded = scan ? seed(job, path, *std::move(scan)) : scan.error();
          if (!seeded) fail(seeded.error());
        });
  }

  Status seed(const copy::SeedJob& job, const std::filesystem::path& path, Scan scan) {
    P2P_TRY(start_engine(job.port, {.answers_announces = true, .trusts_advertised = true}));
    tunnel_.lead_to(port());
    const auto manifest = scan.manifest;
    engine::SeedRequest request{.paths = {path}, .name = manifest->name, .tree = job.tree};
    request.link = Link{content_id_of(encode_manifest(*manifest)), {}, {}, Secret::random()};
    request.scan = std::make_shared<Scan>(std::move(scan));
    engine::SeedEvents events{.on_warning = net::log_warn};
    std::error_code ignored;
    const std::string real = std::filesystem::canonical(path, ignored);
    struct stat source {};
    stat(real.c_str(), &source);
    events.on_seeded = [this, manifest, real,
                        inode = source.st_ino](const Result<engine::Seeded>& seeded) {
      if (!seeded) return fail(seeded.error());
      send(copy::Seeding{seeded->link, manifest->name, manifest->root == Manifest::Root::kFolder,
                         manifest->layout().total_bytes, real, inode});
    };
    seed_ = engine_->seed(std::move(request), std::move(events));
    return {};
  }

  // ---- a host ----

  void start(const copy::Probe& probe) {
    const auto is_reachable = std::make_shared<bool>();
    loop_.work([=] { *is_reachable = bool(net::connect_tcp(probe.address, kReachTimeout)); },
               [=, this] { send(copy::Probed{*is_reachable}); });
  }

  void start(const copy::FetchJob& job) {
    job_ = job;
    const Link& link = job_.source.link;
    if (!link.secret || link.seeders.empty() || !check_name(job.source.name))
      return fail({ErrorCode::kMalformed, "the source has sent an invalid link or name"});
    const auto untried = std::make_shared<std::size_t>(link.seeders.size());
    for (const HostPort& seeder : link.seeders) {
      const auto is_reached = std::make_shared<bool>();
      loop_.work([=, secret = *link.secret] { *is_reached = reaches_seeder(seeder, secret); },
                 [=, this] {
                   if (engine_ || (--*untried > 0 && !*is_reached)) return;
                   if (const Status joined = join_swarm(!*is_reached); !joined)
                     fail(joined.error());
                 });
    }
  }

  Status use_tunnel() {
    P2P_ASSIGN(const Endpoint entrance, tunnel_.listen());
    job_.source.link.seeders = {{entrance.address.to_string(), entrance.port}};
    return {};
  }

  Status join_swarm(bool is_tunnelled) {
    const IpAddress address = address_for_hosts();
    engine::NetworkConfig network;
    if (is_tunnelled) network.advertised = {{address.to_string(), 0}};
    P2P_TRY(start_engine(job_.port, std::move(network)));
    if (is_tunnelled) P2P_TRY(use_tunnel());
    if (!job_.dry_run) send(copy::Listening{{address, port()}, is_tunnelled});
    attempt();
    return {};
  }

  void attempt() {
    engine::run_job(
        loop_, copy::expand_home(job_.path), net::Loop::Job::kShort,
        [job = job_] { return copy::choose_target(job); },
        [this](const Result<copy::TargetChoice>& choice) {
          if (!choice) return fail(choice.error());
          job_.dry_run || choice->only_compares ? compare(*choice) : open(choice->target);
        });
  }

  engine::Request request_for(const engine::Target& target) const {
    return {.source = job_.source.link, .part = job_.part, .target = target};
  }

  void open(const engine::Target& target) {
    engine::Events events;
    events.on_progress = [this](const engine::FetchProgress& progress) {
      is_waiting_ &= progress.bytes_verified <= bytes_;
      bytes_ = std::max<std::uint64_t>(bytes_, progress.bytes_verified);
      total_ = progress.bytes_total;
    };
    events.on_complete = [this](const engine::FetchProgress& done) {
      is_complete_ = true;
      if (is_leaving_) return loop_.stop();
      send(copy::Done{done.path, done.bytes_fetched, done.updated});
    };
    events.on_failed = [this](const Error& why) { on_failed(why); };
    handle_ = engine_->open(request_for(target), std::move(events));
  }

  // `p2p cp` decides when a host has waited long enough.
  void on_failed(const Error& why) {
    handle_.reset();
    if (is_leaving_) return loop_.stop();
    if (is_complete_) return;
    // Another host that shares the target over NFS may be writing it, or have just finished.
    const bool may_be_shared = why.code == ErrorCode::kExists &&
                               (why.cause == Cause::kInUse || !std::exchange(has_retried_, true));
    if (!may_be_shared && (why.code != ErrorCode::kUnreachable || !use_tunnel())) return fail(why);
    is_waiting_ = true;
    retry_timer_.arm(net::Loop::now() + kTargetRetryPause);
  }

  // Writes nothing at the target.
  void compare(const copy::TargetChoice& choice) {
    // Without patterns, a chunk that does not match proves a difference.
    const bool may_download = job_.dry_run || !job_.part.empty();
    const auto difference = std::make_shared<std::optional<Error>>();
    engine::run_job(
        loop_, *choice.target.output, net::Loop::Job::kLong,
        [=, overwrites = job_.overwrite,
         job = Job{request_for(choice.target)}]() -> Result<std::shared_ptr<UpdatePlan>> {
          P2P_ASSIGN(auto plan, plan_update(job, {}, may_download));
          UpdateCounts counts = plan->counts();
          if (!overwrites) counts.metadata = 0;
          if (choice.only_compares && (counts != UpdateCounts() || copy::has_wrong_modes(*plan)))
            *difference = copy::explain_difference(choice, *plan);
          return plan;
        },
        [=, this](const Result<std::shared_ptr<UpdatePlan>>& plan) {
          if (plan && !*difference) return send_plan(**plan, choice.only_compares);
          const Error why = plan ? **difference : plan.error();
          if (!job_.overwrite || why.code != ErrorCode::kExists) return on_failed(why);
          engine::Target target = choice.target;
          target.placement = {target.placement.restore, target.placement.allocates};
          target.placement.is_exact = target.overwrite = true;
          open(target);
        });
  }

  void send_plan(const UpdatePlan& plan, bool stays) {
    if (stays) return send(copy::Done{plan.target(), 0, UpdateCounts()});
    for (const std::string& note : notes_of(plan, job_.placement.max_deletes)) net::log_warn(note);
    for (const UpdatePlan::Line& line : plan.lines())
      send(copy::PendingChange{word_for(line.change), line.path, line.detail});
    send(copy::Done{plan.target(), 0, plan.counts()});
  }

  const Duration timeout_;
  net::Loop loop_;
  net::ByteStream input_{loop_, Fd(fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3)),
                         std::bind_front(&CopyHost::on_input, this)};
  net::ByteStream output_{loop_, Fd(fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3)), nullptr};
  copy::FrameReader frames_;
  copy::Tunnel tunnel_{loop_, [this](const copy::Frame& frame) { output_.write(frame.encode()); }};
  net::Timer report_timer_{loop_, [this] { report(); }}, retry_timer_{loop_, [this] { attempt(); }};
  Time heard_ = net::Loop::now();
  std::unique_ptr<engine::LocalEngine> engine_;
  std::unique_ptr<engine::SeedHandle> seed_;
  std::unique_ptr<engine::Handle> handle_;
  copy::FetchJob job_;
  std::atomic<std::uint64_t> bytes_ = 0, total_ = 0;  // the scan sets them on its threads
  std::uint64_t disk_blocks_ = 0;
  bool is_complete_ = false, is_waiting_ = false, has_retried_ = false, is_leaving_ = false;
};

Result<int> serve_copy(const CopyHostOptions& options) {
  if (options.version != copy::kProtocolVersion)
    return Error{ErrorCode::kUsage, "unknown version of `p2p cp`", Cause::kUnsupported};
  struct stat input {};
  if (!options.only_checks &&
      (fstat(STDIN_FILENO, &input) != 0 || !(S_ISFIFO(input.st_mode) || S_ISSOCK(input.st_mode))))
    return Error{ErrorCode::kUsage, "only `p2p cp` runs this command, with a pipe as its stdin"};
  P2P_TRY(write_to_stdout(absl::StrCat("\n", std::string(copy::kMarker), "ready\n")));
  if (options.only_checks) return kOk;
  net::set_log_format(net::LogFormat::kJson);
  net::set_log_level(net::LogLevel::kWarn);
  CopyHost(std::chrono::seconds(options.timeout_seconds)).run();
}

}  // namespace

void add_cp_host(CommandSpec& app, Run& run) {
  auto options = std::make_shared<CopyHostOptions>();
  CommandSpec* command = app.add_subcommand("cp-host", "One host's part of `p2p cp`")->hidden();
  command->add_option("VERSION", options->version, "Of the protocol")->required();
  command->add_option("SECONDS", options->timeout_seconds, "End after this silence")->required();
  command->add_flag("--check", options->only_checks, "Only say whether the version is supported");
  command->callback([options, &run] { run = body_of(options, serve_copy); });
}

}  // namespace p2p::cli
