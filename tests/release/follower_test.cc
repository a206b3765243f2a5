#include "release/follower.h"

#include <catch2/catch.hpp>

#include "tests/release/fake_host.h"

namespace p2p::release {
namespace {

class SilentSession : public NameSession {
 public:
  void report(tracker::FollowerReport, bool, Bytes) override {}
  void publish(const SignedRecord&) override {}
  void request_reports(FleetView::Scope) override {}
  OwnerStatus status() const override { return {}; }
  Duration stop() override { return {}; }
};

// Starts with release 1 current, and the --before of release 2 running.
class Migrating : public test::FakeHost {
 public:
  explicit Migrating(Duration grace_period = kBeforeGracePeriod) {
    FollowerConfig config{backend(),
                          [this](net::Loop&, const SessionRequest&, SessionEvents given) {
                            events_ = std::move(given);
                            return std::make_unique<SilentSession>();
                          }};
    config.deploy.before = hook();
    config.deploy.restores = config.deploy.command_options.child.own_group = true;
    config.on_report = [this](const HostReport& sent) { report = sent; };
    config.before_grace_period = grace_period;
    follower_.emplace(loop, FollowedFolder::claim(folder.path(), link_).value(), std::move(config));

    publish({.content = first});
    wait_for_current(1);
    publish({.content = slow});
    run_until([this] { return hook_log() == "start end start "; });
  }
  Migrating(const Migrating&) = delete;
  Migrating& operator=(const Migrating&) = delete;
  ~Migrating() { follower_->stop(); }

  void publish(Release release) {
    release.number = release.nonce = static_cast<std::uint32_t>(list.releases.size() + 1);
    list.add(release);
    list.confirmed_ms = unix_time_ms();
    events_.on_record({SignedRecord::sign(Appointment::make(root_, root_.id(), 1), root_,
                                          link_.key(), release.number, link_.secret, list.encode()),
                       list});
  }
  void wait_for_current(std::uint64_t number) {
    run_until([&] { return report.number == number && report.state == FollowerState::kCurrent; });
  }
  void run_for(Duration time) {
    run_until([end = net::Loop::now() + time] { return net::Loop::now() >= end; });
  }
  bool has_run_slow() const {
    return test::file_text(folder.path() / "history").find(slow.hex()) != std::string::npos;
  }
  bool is_running_hook() const { return follower_->is_running_command(); }

  const ContentId first = build({{"version", "1"}}), slow = build({{"slow", "2"}}),
                  next = build({{"version", "3"}});
  ReleaseList list;
  HostReport report;

 private:
  const Signer root_ = Signer::random();
  const NameLink link_{"app", root_.id(), {}, Secret::random()};
  SessionEvents events_;
  std::optional<Follower> follower_;
};

constexpr Duration kMoment = std::chrono::milliseconds(100);

}  // namespace

TEST_CASE("a new release waits for the running --before, whose release is skipped") {
  Migrating host;
  host.publish({.content = host.next});
  host.run_for(kMoment);
  CHECK(host.is_running_hook());
  CHECK(host.folder.current() == host.first);

  host.finish_hook();
  host.wait_for_current(3);
  CHECK(host.hook_log() == "start end start end start end ");
  CHECK_FALSE(host.has_run_slow());
}

TEST_CASE("a --before is cancelled when its grace period ends") {
  Migrating host(kMoment);
  host.publish({.content = host.next});
  host.wait_for_current(3);
  CHECK(host.hook_log() == "start end start start end ");
  CHECK_FALSE(host.has_run_slow());
}

TEST_CASE("a host that runs the ordered release reports so while the --before goes on") {
  Migrating host;
  host.publish({.content = host.first, .restores = 1});
  host.wait_for_current(3);
  CHECK(host.is_running_hook());

  host.finish_hook();
  host.run_until(
      [&] { return host.folder.before(host.slow).value() == ReleasesFolder::Before::kDone; });
  host.run_for(kMoment);
  CHECK(host.folder.current() == host.first);
}

TEST_CASE("a canary stage of other hosts cancels no --before") {
  Migrating host(kMoment);
  const bool is_fallback = GENERATE(true, false);
  host.list.releases.back().is_unproven = !is_fallback;
  host.publish(
      {.content = host.next, .canary = CanaryStage{0, "other"}, .state = ReleaseState::kCanary});
  host.run_for(3 * kMoment);
  CHECK(host.is_running_hook());

  host.finish_hook();
  host.run_until(
      [&] { return !host.is_running_hook() && host.report.runs == (is_fallback ? 2 : 1); });
  CHECK(host.hook_log() == "start end start end ");
}

TEST_CASE("the same content under a new number keeps its running --before") {
  Migrating host(kMoment);
  host.publish({.content = host.slow});
  host.run_for(3 * kMoment);
  host.finish_hook();
  host.wait_for_current(3);
  CHECK(host.hook_log() == "start end start end ");
  CHECK(host.has_run_slow());
}

}  // namespace p2p::release
