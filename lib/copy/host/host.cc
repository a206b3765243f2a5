#include "copy/host/host.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>
#include <memory>
#include <mutex>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "base/exit_code.h"
#include "content/path_rules.h"
#include "copy/host/route.h"
#include "copy/host/sources.h"
#include "copy/host/targets.h"
#include "copy/listed_source.h"
#include "copy/location.h"
#include "copy/tunnel.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/sockets/address.h"
#include "net/sockets/plain_tcp.h"

namespace p2p::copy {
namespace {

constexpr Duration kHostReportInterval = std::chrono::milliseconds(250);
// For the journal's last entry, after which the process ends whatever hangs.
constexpr unsigned kHostExitSeconds = 2;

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
      const Status handled =
          dispatch<SeedJob, Rescan, Copies, Objects, FetchJob, Kept, Moved, Probe, Marker>(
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

  void find_agent(bool is_wanted, std::function<void()> done) {
    is_wanted&& options_.agent ? route_.find_agent(*options_.agent, std::move(done)) : done();
  }

  void start(const Marker& marker) {
    targets_.on_marker(marker);
    if (sources_)
      net::run_job(
          loop_, marker.folder, net::Loop::Job::kShort, [=] { return find_marker(marker); },
          std::bind_front(&CopyHost::send, this));
  }

  // ---- the source ----

  void start(const SeedJob& job) {
    if (!sources_) become_source(job);
    sources_->add(job);
  }

  void start(const Rescan& rescan) {
    if (sources_) sources_->on_message(rescan);
  }

  void start(const Copies& copies) {
    if (sources_) sources_->on_message(copies);
  }

  void become_source(const SeedJob& job) {
    CopySources::Config config;
    if (const auto named = address_of_login(options_.connection))
      config.address = named->to_string();
    config.hashing.progress = [this](std::uint64_t done, std::uint64_t total) {
      hashed_ = done;
      to_hash_ = total;
    };
    sources_.emplace(loop_, route_, std::move(config),
                     CopySources::Handlers{std::bind_front(&CopyHost::send, this),
                                           std::bind_front(&CopyHost::fail, this)});

    find_agent(job.uses_agent, [this, job] {
      const Status started = route_.start(
          {.limits = {.up = job.up_limit}, .answers_announces = true, .trusts_advertised = true},
          job.port);
      started ? sources_->start() : fail(started.error());
    });
  }

  // ---- a host ----

  void start(const Kept& kept) { targets_.on_kept(kept); }

  void start(const Probe& probe) {
    const auto is_reachable = std::make_shared<bool>();
    loop_.work([=] { *is_reachable = bool(net::connect_tcp(probe.address, kReachTimeout)); },
               [=, this] { send(Probed{*is_reachable}); });
  }

  void start(const Objects& objects) {
    std::string data;
    if (!absl::Base64Unescape(objects.data, &data) ||
        objects_.size() + data.size() > kMaxObjectListBytes)
      return fail(malformed_error("the source has sent an invalid list of objects"));
    objects_ += data;
  }

  void start(FetchJob job) {
    if (job.listed)
      if (const Status attached = attach_objects(job, objects_); !attached)
        return fail(attached.error());
    const Link& link = job.source.link;
    if (!link.secret || link.seeders.empty() || !check_name(job.source.name, NameRules::kLinux))
      return fail(malformed_error("the source has sent an invalid link or name"));
    targets_.add(job);
    if (job_.source.link.secret) return;
    job_ = job;
    find_agent(job.uses_agent, [this] { find_network(); });
  }

  void start(const Moved& moved) {
    if (!job_.source.link.secret || moved.seeders.empty()) return;
    job_.source.link.seeders = moved.seeders;
    if (search_ > 0) choose_network(named_);
  }

  void find_network() {
    const auto address = address_of_login(options_.connection);
    // With one network, a name server could only delay the copy.
    if (address || job_.host.empty() || !has_several_networks()) return choose_network(address);
    loop_.resolve({job_.host, 1}, [this](const Result<std::vector<Endpoint>>& found) {
      for (const Endpoint& each : found ? *found : std::vector<Endpoint>())
        if (is_own_address(each.address)) return choose_network(each.address);
      choose_network(std::nullopt);
    });
  }

  // `named`: this host's address on the network on which the user has named it. The source tells
  // the other hosts the address from which this one connects.
  void choose_network(const std::optional<IpAddress>& named) {
    ++search_;
    named_ = named;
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
          [=, this, search = search_] {
            if (search != search_ || (--*untried > 0 && !*is_reached)) return;
            if (!*is_reached && !later.empty()) return reach_source(later, {});
            ++search_;
            const Status joined = join_swarm(*is_reached ? std::optional(seeder) : std::nullopt);
            if (!joined) fail(joined.error());
          });
    }
  }

  Result<HostPort> use_tunnel() {
    P2P_ASSIGN(const Endpoint entrance, tunnel_.listen());
    route_.advertise(route_.listening(address_));
    return HostPort{entrance.address.to_string(), entrance.port};
  }

  // `reached`: the source's address, unless it takes the tunnel.
  Status join_swarm(const std::optional<HostPort>& reached) {
    if (!targets_.has_started()) P2P_TRY(start_route(reached));
    P2P_ASSIGN(HostPort seeder, reached ? Result<HostPort>(*reached) : use_tunnel());
    targets_.start(route_, std::move(seeder));
    return {};
  }

  Status start_route(const std::optional<HostPort>& source) {
    engine::NetworkConfig network{.limits = {.up = job_.up_limit}};
    if (!source) network.advertised = {{address_.to_string(), 0}};
    // On the source's host, the open port is taken. This one connects to the others.
    const auto address = IpAddress::parse(source ? source->host : "");
    const bool is_beside_source = address && source->port == job_.port && is_own_address(*address);
    P2P_TRY(route_.start(std::move(network), is_beside_source ? 0 : job_.port));

    if (!job_.dry_run && !is_beside_source)
      send(Listening{route_.listening(address_), !source, route_.own() == nullptr});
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
  CopyRoute route_{
      loop_,
      {[this](const Error& why) { send(LeftAgent{why.message}); },
       std::bind_front(&CopyHost::fail, this), std::bind_front(&Tunnel::lead_to, &tunnel_)}};
  std::optional<CopySources> sources_;
  std::string objects_;             // encoded
  FetchJob job_;                    // the first, with the source's latest addresses
  std::optional<IpAddress> named_;  // see choose_network()
  unsigned search_ = 0;             // changes when a search for the source begins or ends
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
