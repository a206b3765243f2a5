#include "copy/host/host.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>
#include <memory>
#include <mutex>

#include "absl/strings/str_split.h"
#include "base/exit_code.h"
#include "content/path_rules.h"
#include "copy/host/sources.h"
#include "copy/host/targets.h"
#include "copy/location.h"
#include "copy/tunnel.h"
#include "engine/network.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/sockets/address.h"
#include "net/sockets/encrypted_stream.h"
#include "net/sockets/plain_tcp.h"
#include "node/node.h"
#include "os/resources.h"

namespace p2p::copy {
namespace {

constexpr Duration kHostReportInterval = std::chrono::milliseconds(250);
// Long enough for one lost SYN.
constexpr Duration kReachTimeout = std::chrono::milliseconds(1500);
// For the journal's last entry, after which the process ends whatever hangs.
constexpr unsigned kHostExitSeconds = 2;

// The handshake tells the source from another process at the same address and port.
bool reaches_seeder(const HostPort& seeder, const Secret& secret) {
  const auto address = IpAddress::parse(seeder.host);
  const Fd socket = address ? net::connect_tcp({*address, seeder.port}, kReachTimeout) : Fd();
  return socket && net::shake_hands(socket, Handshake::Role::kInitiator, {secret}, kReachTimeout);
}

bool is_own_address(const IpAddress& address) {
  return !address.is_loopback() && net::source_address({address, 1}) == address;
}

bool has_several_networks() {
  const auto addresses = net::host_addresses();
  const auto v4 = std::ranges::count_if(addresses, &IpAddress::is_v4);
  return v4 > 1 || std::ssize(addresses) - v4 > 1;
}

// srun passes on the variables of the login node, so only an address of this host counts.
std::optional<IpAddress> address_of_login(const std::string& connection) {
  const std::vector<std::string> words = absl::StrSplit(connection, ' ');
  const auto address = IpAddress::parse(words.size() > 2 ? words[2] : "");
  return address && is_own_address(*address) ? std::optional(*address) : std::nullopt;
}

// The log lines of all threads, until they are sent. Thread-safe.
class PendingWarnings {
 public:
  static void add(const std::string& message) {
    const std::lock_guard lock(mutex);
    messages.push_back(message);
  }
  static std::vector<std::string> take() {
    const std::lock_guard lock(mutex);
    return std::exchange(messages, {});
  }

 private:
  static inline std::mutex mutex;
  static inline std::vector<std::string> messages;
};

// Lives until the process ends, so no callback outlives it.
class CopyHost {
 public:
  explicit CopyHost(HostOptions options)
      : options_(std::move(options)), timeout_(std::chrono::seconds(options_.timeout_seconds)) {}

  [[noreturn]] void run() {
    loop_.on_termination([this](int) { leave(); });
    report_timer_.arm(net::Loop::now());
    loop_.run();
    send_warnings();
    std::_Exit(kOk);
  }

 private:
  void send(const nlohmann::json& message) {
    send_warnings();
    output_.write(frame_of(message).encode());
  }

  void send_warnings() {
    for (std::string& each : PendingWarnings::take())
      output_.write(frame_of(Warning{std::move(each)}).encode());
  }

  void fail(const Error& why) {
    if (is_leaving_) return loop_.stop();
    send(Failed{exit_code_of(why.code), why.message, std::string(cause_name(why.cause))});
  }

  void leave() {
    if (std::exchange(is_leaving_, true)) return;
    alarm(kHostExitSeconds);
    targets_.stop([this] { loop_.stop(); });
  }

  void on_input(std::optional<std::string_view> bytes) {
    if (!bytes) return leave();
    heard_ = net::Loop::now();
    frames_.add(*bytes);
    for (;;) {
      const auto frame = frames_.next();
      if (!frame) return fail(frame.error());
      if (!*frame) return;
      if ((*frame)->type > Frame::Type::kPing) tunnel_.on_frame(**frame);
      if ((*frame)->type != Frame::Type::kMessage) continue;
      const Status handled = dispatch<SeedJob, Rescan, Copies, FetchJob, Kept, Probe, Marker>(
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
    if (!targets_.is_any_waiting())
      disk_blocks_ = static_cast<std::uint64_t>(usage.ru_inblock + usage.ru_oublock);
    Progress progress = sources_ ? Progress{hashed_, to_hash_} : targets_.progress();
    progress.disk_blocks = disk_blocks_;
    send(progress);
    if (sources_) sources_->check();
    report_timer_.arm(now + kHostReportInterval);
  }

  Status start_engine(std::uint16_t port, std::uint64_t up_limit, engine::NetworkConfig network) {
    network.limits.up = up_limit;
    network.listen = Endpoint{node::default_listen_endpoint().address, port};
    network.expects_changes = true;
    network.threads = pool_sizes().workers;
    engine_ = std::make_unique<engine::LocalEngine>(loop_, engine::EngineConfig{network});
    Status started = engine_->start();
    if (started || port == 0) return started;
    net::log_warn(started.error().message + "; using another port, which hosts may not reach");
    return start_engine(0, up_limit, std::move(network));
  }

  std::uint16_t port() const { return engine_->network().local().port; }

  void start(const Marker& marker) {
    targets_.on_marker(marker);
    if (sources_)
      net::run_job(
          loop_, marker.folder, net::Loop::Job::kShort, [=] { return find_marker(marker); },
          std::bind_front(&CopyHost::send, this));
  }

  // ---- the source ----

  void start(const SeedJob& job) {
    const Status ready = sources_ ? Status() : become_source(job);
    ready ? sources_->add(job) : fail(ready.error());
  }

  void start(const Rescan& rescan) {
    if (sources_) sources_->on_message(rescan);
  }

  void start(const Copies& copies) {
    if (sources_) sources_->on_message(copies);
  }

  Status become_source(const SeedJob& job) {
    P2P_TRY(start_engine(job.port, job.up_limit,
                         {.answers_announces = true, .trusts_advertised = true}));
    tunnel_.lead_to(port());

    CopySources::Config config;
    if (const auto named = address_of_login(options_.connection))
      config.address = named->to_string();
    config.hashing.progress = [this](std::uint64_t done, std::uint64_t total) {
      hashed_ = done;
      to_hash_ = total;
    };
    sources_.emplace(loop_, *engine_, std::move(config),
                     CopySources::Handlers{std::bind_front(&CopyHost::send, this),
                                           std::bind_front(&CopyHost::fail, this)});
    return {};
  }

  // ---- a host ----

  void start(const Kept& kept) { targets_.on_kept(kept); }

  void start(const Probe& probe) {
    const auto is_reachable = std::make_shared<bool>();
    loop_.work([=] { *is_reachable = bool(net::connect_tcp(probe.address, kReachTimeout)); },
               [=, this] { send(Probed{*is_reachable}); });
  }

  void start(const FetchJob& job) {
    const Link& link = job.source.link;
    if (!link.secret || link.seeders.empty() || !check_name(job.source.name, NameRules::kLinux))
      return fail(malformed_error("the source has sent an invalid link or name"));
    targets_.add(job);
    if (job_.source.link.secret) return;
    job_ = job;
    const auto address = address_of_login(options_.connection);
    // With one network, a name server could only delay the copy.
    if (address || job.host.empty() || !has_several_networks()) return choose_network(address);
    loop_.resolve({job.host, 1}, [this](const Result<std::vector<Endpoint>>& found) {
      for (const Endpoint& each : found ? *found : std::vector<Endpoint>())
        if (is_own_address(each.address)) return choose_network(each.address);
      choose_network(std::nullopt);
    });
  }

  // `named`: this host's address on the network on which the user has named it. The source tells
  // the other hosts the address from which this one connects.
  void choose_network(const std::optional<IpAddress>& named) {
    address_ = named.value_or(net::main_address());
    std::vector<HostPort> preferred, others;
    for (const HostPort& seeder : job_.source.link.seeders) {
      const auto address = IpAddress::parse(seeder.host);
      const bool is_preferred =
          named ? address && net::source_address({*address, seeder.port}) == named
                : seeder.host == job_.source.address;
      (is_preferred ? preferred : others).push_back(seeder);
    }
    reach_source(preferred, others);
  }

  // Uses the first of `seeders` that responds; failing that one of `later`, and then the tunnel.
  void reach_source(const std::vector<HostPort>& seeders, const std::vector<HostPort>& later) {
    if (seeders.empty() && !later.empty()) return reach_source(later, {});
    const auto untried = std::make_shared<std::size_t>(seeders.size());
    for (const HostPort& seeder : seeders) {
      const auto is_reached = std::make_shared<bool>();
      loop_.work(
          [=, secret = *job_.source.link.secret] { *is_reached = reaches_seeder(seeder, secret); },
          [=, this] {
            if (engine_ || (--*untried > 0 && !*is_reached)) return;
            if (!*is_reached && !later.empty()) return reach_source(later, {});
            job_.source.link.seeders = {seeder};
            if (const Status joined = join_swarm(!*is_reached); !joined) fail(joined.error());
          });
    }
  }

  Result<HostPort> use_tunnel() {
    P2P_ASSIGN(const Endpoint entrance, tunnel_.listen());
    job_.source.link.seeders = {{entrance.address.to_string(), entrance.port}};
    return job_.source.link.seeders.front();
  }

  Status join_swarm(bool is_tunnelled) {
    engine::NetworkConfig network;
    if (is_tunnelled) network.advertised = {{address_.to_string(), 0}};
    // On the source's host, the open port is taken. This one connects to the others.
    const HostPort& source = job_.source.link.seeders.front();
    const auto address = IpAddress::parse(source.host);
    const bool is_beside_source =
        !is_tunnelled && source.port == job_.port && address && is_own_address(*address);
    P2P_TRY(start_engine(is_beside_source ? 0 : job_.port, job_.up_limit, std::move(network)));
    if (is_tunnelled) P2P_TRY(use_tunnel());
    if (!job_.dry_run && !is_beside_source) send(Listening{{address_, port()}, is_tunnelled});
    targets_.start(*engine_, job_.source.link.seeders.front());
    return {};
  }

  const HostOptions options_;
  const Duration timeout_;
  net::Loop loop_;
  net::ByteStream input_{loop_, Fd(fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3)),
                         std::bind_front(&CopyHost::on_input, this)};
  net::ByteStream output_{loop_, Fd(fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3)), nullptr};
  FrameReader frames_;
  Tunnel tunnel_{loop_, [this](const Frame& frame) { output_.write(frame.encode()); }};
  net::Timer report_timer_{loop_, [this] { report(); }};
  Time heard_ = net::Loop::now();
  std::unique_ptr<engine::LocalEngine> engine_;
  std::optional<CopySources> sources_;
  FetchJob job_;  // the first, with the address by which the source is reached
  CopyTargets targets_{
      loop_,
      options_.home,
      {std::bind_front(&CopyHost::send, this), std::bind_front(&CopyHost::fail, this),
       std::bind_front(&CopyHost::use_tunnel, this)}};
  IpAddress address_;                                    // for the other hosts
  std::atomic<std::uint64_t> hashed_ = 0, to_hash_ = 0;  // the scan sets them on its threads
  std::uint64_t disk_blocks_ = 0;
  bool is_leaving_ = false;
};

}  // namespace

void run_host(HostOptions options) {
  net::set_log_format(net::LogFormat::kJson);
  net::set_log_level(net::LogLevel::kWarn);
  net::set_log_sink(PendingWarnings::add);
  CopyHost(std::move(options)).run();
}

}  // namespace p2p::copy
