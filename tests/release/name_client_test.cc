#include "release/name_client.h"

#include <catch2/catch.hpp>

#include "net/log.h"
#include "tracker/name_table.h"

using namespace p2p;
using namespace std::chrono_literals;

namespace {

struct Publisher {
  Signer root = Signer::random(), signer = Signer::random();
  Secret secret = Secret::random();

  NameLink link(const Endpoint& tracker) const {
    return {"app", root.id(), {{tracker.address.to_string(), tracker.port}}, secret};
  }
  SignedRecord say(std::uint64_t number) const {
    ReleaseList releases;
    releases.add({});
    return SignedRecord::sign(Appointment::make(root, signer.id(), 1), signer,
                              NameKey::of(root.id(), "app", secret), number, secret,
                              releases.encode());
  }
};

// A tracker that passes on whatever it is told to, and whose reports never end.
class LyingTracker {
 public:
  LyingTracker(net::Loop& loop, const SwarmId& name)
      : name_(name), transport_(loop, config(), [this](const net::Event& event) { on(event); }) {
    REQUIRE(transport_.listen(Endpoint::parse("127.0.0.1:0").value()));
  }
  Endpoint where() const { return transport_.local(); }
  void say(const SignedRecord& record) {
    transport_.send(
        follower_,
        net::WireMessage(tracker::Message(tracker::Handout{name_, 0ms, {}, record.encode()})));
  }
  bool is_followed() const { return follower_ != 0; }

 private:
  static net::TransportConfig config() {
    net::TransportConfig config;
    config.accepted_psks = {open_tracker_key()};
    config.lanes = 0;
    config.short_messages = true;
    return config;
  }
  void on(const net::Event& event) {
    if (!std::holds_alternative<net::Received>(event.what)) return;
    follower_ = event.connection;
    const auto& message = std::get<tracker::Message>(std::get<net::Received>(event.what).message);
    if (const auto* request = std::get_if<tracker::ReportsRequest>(&message)) {
      tracker::Reports page = tracker::NameTable().reports(*request, {});
      if (page.reports.empty())
        page.reports.resize(tracker::kReportsInMessage, {PeerId{{1}}, Bytes(1)});
      return transport_.send(follower_, tracker::Message(page));
    }
    transport_.send(follower_,
                    net::WireMessage(tracker::Message(tracker::Handout{name_, 30s, {}, Bytes()})));
  }

  SwarmId name_;
  net::Transport transport_;
  net::ConnectionId follower_ = 0;
};

}  // namespace

TEST_CASE("a follower believes no tracker, only the publisher, and keeps the newest record") {
  init_crypto();
  net::set_log_level(net::LogLevel::kError);
  const Publisher publisher, thief;
  net::Loop loop;
  LyingTracker tracker(loop, NameKey::of(publisher.root.id(), "app", publisher.secret).swarm());
  std::vector<std::uint64_t> heard;
  release::SessionRequest request{publisher.link(tracker.where())};
  request.known = publisher.say(5);
  release::NameClient client(loop, Keyring(), request, {[&](const release::VerifiedRecord& one) {
                               heard.push_back(one.record.number);
                             }});

  SignedRecord forged = publisher.say(9), half_signed = publisher.say(9), stolen = publisher.say(9);
  forged.sealed.back() ^= 1;
  half_signed.signature = {};
  // Signed by somebody whom the root has not appointed.
  stolen.appointment.signer = thief.signer.id();
  net::Timer timer(loop, [&] {
    if (!tracker.is_followed()) return timer.arm(net::Loop::now() + 10ms);
    if (!heard.empty() && heard.back() == 6) return loop.stop();
    for (const SignedRecord& record : {forged, half_signed, stolen, thief.say(9), publisher.say(4),
                                       publisher.say(5), publisher.say(6)})
      tracker.say(record);
    timer.arm(net::Loop::now() + 50ms);
  });
  timer.arm(net::Loop::now());
  loop.run();
  CHECK(std::ranges::count(heard, 9) == 0);
  CHECK(client.request().known->number == 6);
}

TEST_CASE("no more reports are read from a tracker than a name can have") {
  init_crypto();
  const Publisher publisher;
  net::Loop loop;
  LyingTracker liar(loop, NameKey::of(publisher.root.id(), "app", publisher.secret).swarm());
  std::size_t reports = 0;
  release::SessionEvents events;
  events.on_report = [&](ByteView, const ReportLease&) {
    if (++reports > tracker::kMaxReportsOfName) loop.stop();
  };
  events.on_reports_end = [&](const OwnersPoll&) { loop.stop(); };
  release::NameClient client(loop, Keyring(), {publisher.link(liar.where())}, events);
  net::Timer timer(loop, [&] {
    client.status().all_responded ? client.request_reports(FleetView::Scope::kAll)
                                  : timer.arm(net::Loop::now() + 10ms);
  });
  timer.arm(net::Loop::now());
  loop.run();
  CHECK(reports == tracker::kMaxReportsOfName);
}
