// Limits of bandwidth on real connections: what comes through in some seconds of steady flow.
#include "net/transport/bandwidth.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <map>
#include <numeric>
#include <optional>
#include <thread>

#include "net/transport/transport.h"
#include "tests/net/content_io.h"
#include "tests/net/hostile_peer.h"

using namespace p2p;
using namespace p2p::net;
using namespace std::chrono_literals;

namespace {

// Data is told of when its frame has come: small chunks have small frames.
constexpr std::uint32_t kChunkBytes = kMinChunkBytes;
constexpr std::size_t kChunks = 1000;  // more than any of these tests moves
// What is sent in time is measured to this, and each of several connections' share of it.
constexpr double kMargin = 0.05, kFairMargin = 0.15;
constexpr Duration kMeasured = 2s;
// Where the machine has other things to do for longer than TokenBucket::kBurst, less is sent, and
// by some more than by others: it may be measured so often. More is never sent.
constexpr int kMeasurements = 4;
#ifdef __SANITIZE_THREAD__  // too slow for more on a shared core
constexpr unsigned kHighestRate = 4'000'000;
#else
constexpr unsigned kHighestRate = 20'000'000;
#endif

enum class Side { kSender, kReceiver };

// A sender and a receiver of chunks on one loop, with some connections. Both sides have said Join.
struct Line {
  Loop loop;
  Secret psk = Secret::random();
  TransportConfig sender_config, receiver_config;
  std::optional<Transport> sender, receiver;
  std::vector<ConnectionId> at_sender, at_receiver;
  std::map<ConnectionId, std::uint64_t> received;  // payload, at the receiver
  std::size_t opened = 0, asked = 0, closed = 0, sent = 0, stopped = 0;
  std::optional<std::uint64_t> received_before_message;
  std::function<bool()> done;

  explicit Line(std::size_t connections, Side limited = Side::kSender, BandwidthLimits limits = {},
                unsigned lanes = 1) {
    init_crypto();
    sender_config.accepted_psks = {psk};
    sender_config.lanes = receiver_config.lanes = lanes;
    (limited == Side::kSender ? sender_config : receiver_config).limits = limits;
    open(connections);
  }
  void open(std::size_t connections) {
    sender.emplace(loop, sender_config, [this](const Event& event) { note_at_sender(event); });
    receiver.emplace(loop, receiver_config, [this](const Event& event) { note(event); });
    REQUIRE(sender->listen(*Endpoint::parse("127.0.0.1:0")).has_value());
    const auto disk = std::make_shared<test::NoiseDisk>();
    for (std::size_t i = 0; i < connections; ++i) {
      at_receiver.push_back(receiver->dial(sender->local(), psk));
      run_until([&] { return opened == 2 * (i + 1); });
      sender->attach(at_sender[i], test::chunks_of_zeros(kChunks, kChunkBytes, disk, false));
      receiver->attach(at_receiver[i], test::chunks_of_zeros(kChunks, kChunkBytes, disk, true));
      sender->send(at_sender[i], peer::Message(peer::Join{}));
      receiver->send(at_receiver[i], peer::Message(peer::Join{}));
    }
  }
  void note_at_sender(const Event& event) {
    if (std::holds_alternative<net::Opened>(event.what)) {
      at_sender.push_back(event.connection);
      ++opened;
    }
    if (const auto* message = std::get_if<Received>(&event.what))
      asked += std::holds_alternative<peer::Request>(std::get<peer::Message>(message->message));
    closed += std::holds_alternative<Closed>(event.what);
    sent += std::holds_alternative<ChunkSent>(event.what);
    stopped += std::holds_alternative<SendStopped>(event.what);
    check();
  }
  void note(const Event& event) {
    opened += std::holds_alternative<net::Opened>(event.what);
    if (const auto* data = std::get_if<ChunkData>(&event.what))
      received[event.connection] += data->bytes;
    if (const auto* message = std::get_if<Received>(&event.what))
      if (std::holds_alternative<peer::Have>(std::get<peer::Message>(message->message)))
        received_before_message = all();
    closed += std::holds_alternative<Closed>(event.what);
    check();
  }
  void check() {
    if (done && done()) loop.stop();
  }
  // The ctest timeout is the limit.
  void run_until(std::function<bool()> condition) {
    done = std::move(condition);
    if (!done()) loop.run();
    done = nullptr;
  }
  void run_for(Duration time) {
    Timer timer(loop, [this] { loop.stop(); });
    timer.arm(Loop::now() + time);
    loop.run();
  }
  // So many chunks on each connection.
  void send_chunks(ChunkIndex count = kChunks) {
    asked = 0;
    for (const ConnectionId id : at_receiver)
      for (ChunkIndex chunk = 0; chunk < count; ++chunk)
        receiver->send(id, peer::Message(peer::Request{chunk}));
    run_until([&] { return asked == count * at_receiver.size(); });
    for (const ConnectionId id : at_sender)
      for (ChunkIndex chunk = 0; chunk < count; ++chunk) sender->send_chunk(id, chunk);
    run_until([&] { return received.size() == at_receiver.size(); });
  }
  std::uint64_t all() const {
    return std::accumulate(received.begin(), received.end(), std::uint64_t{0},
                           [](std::uint64_t sum, const auto& each) { return sum + each.second; });
  }
  // Bytes a second that each connection receives, in the time that follows.
  std::vector<double> rates(Duration time) {
    const auto before = received;
    const Time begin = Loop::now();
    run_for(time);
    const double seconds = to_seconds(Loop::now() - begin);
    std::vector<double> rates;
    for (const ConnectionId id : at_receiver)
      rates.push_back(static_cast<double>(received[id] - before.at(id)) / seconds);
    return rates;
  }
  double rate(Duration time) {
    const auto each = rates(time);
    return std::accumulate(each.begin(), each.end(), 0.0);
  }
  // All of them together, and each of them.
  void check_rates(double all_wanted, double each_wanted, double each_margin) {
    run_for(200ms);  // until what the system has taken in under other limits is through
    bool reached = false;
    for (int i = 0; i < kMeasurements && !reached; ++i) {
      const auto each = rates(kMeasured);
      const double all_reached = std::accumulate(each.begin(), each.end(), 0.0);
      const auto [least, most] = std::minmax_element(each.begin(), each.end());
      CAPTURE(i, each);
      // Bytes count when their frame is whole, so each connection may bring some from before.
      const double begun = static_cast<double>(each.size() * kChunkBytes) / to_seconds(kMeasured);
      CHECK(all_reached - begun < all_wanted * (1 + kMargin));
      reached = all_reached > all_wanted * (1 - kMargin) &&
                *least > each_wanted * (1 - each_margin) && *most < each_wanted * (1 + each_margin);
      if (!reached)
        UNSCOPED_INFO("measured again: " << all_reached << " of " << all_wanted << ", least "
                                         << *least << " of " << each_wanted);
    }
    CHECK(reached);
  }
  void check_rate(std::uint64_t wanted) {
    check_rates(static_cast<double>(wanted), static_cast<double>(wanted), 1);
  }
  void check_each_rate(std::uint64_t wanted) {
    const auto rate = static_cast<double>(wanted);
    check_rates(rate * static_cast<double>(at_receiver.size()), rate, kMargin);
  }
  void check_fair_rates(std::uint64_t wanted) {
    const auto rate = static_cast<double>(wanted);
    check_rates(rate, rate / static_cast<double>(at_receiver.size()), kFairMargin);
  }
  Transport& at(Side side) { return side == Side::kSender ? *sender : *receiver; }
};

BandwidthLimits process_limit(Side side, std::uint64_t rate) {
  BandwidthLimits limits;
  (side == Side::kSender ? limits.up : limits.down) = rate;
  return limits;
}
BandwidthLimits peer_limit(Side side, std::uint64_t rate) {
  BandwidthLimits limits;
  (side == Side::kSender ? limits.peer_up : limits.peer_down) = rate;
  return limits;
}

void check_changes(Side side) {
  constexpr ChunkIndex kCount = kChunks;
  Line line(2, side, process_limit(side, 100'000));
  line.send_chunks(kCount);
  for (const std::uint64_t limit : {kHighestRate / 2, kHighestRate / 10, kHighestRate / 10 * 4}) {
    CAPTURE(limit);
    line.at(side).set_limits(process_limit(side, limit));
    line.check_rate(limit);
  }
  line.at(side).set_limits(peer_limit(side, 2'000'000));
  line.check_each_rate(2'000'000);
  // Without any, the rest comes as it can.
  line.at(side).set_limits({});
  line.run_until([&] { return line.all() == 2 * kCount * std::uint64_t{kChunkBytes}; });
  CHECK(line.closed == 0);
}

}  // namespace

TEST_CASE("a process sends and receives no faster than its limit, and no slower") {
  const Side side = GENERATE(Side::kSender, Side::kReceiver);
  const std::uint64_t limit = GENERATE(1'000'000u, kHighestRate);
  CAPTURE(side, limit);
  Line line(1, side, process_limit(side, limit));
  line.send_chunks();
  line.check_rate(limit);
}

TEST_CASE("connections share the limit of their process, on one lane and on several") {
  const Side side = GENERATE(Side::kSender, Side::kReceiver);
  const unsigned lanes = GENERATE(0u, 1u, 3u);
  CAPTURE(side, lanes);
  Line line(4, side, process_limit(side, 4'000'000), lanes);
  line.send_chunks(200);
  line.check_fair_rates(4'000'000);
}

TEST_CASE("a limit for each connection is each connection's own") {
  const Side side = GENERATE(Side::kSender, Side::kReceiver);
  CAPTURE(side);
  Line line(3, side, peer_limit(side, 2'000'000));
  line.send_chunks(200);
  line.check_each_rate(2'000'000);
}

TEST_CASE("what is sent keeps to limits that change in mid-flow, up and down, at once") {
  check_changes(Side::kSender);
}

TEST_CASE("what is received keeps to limits that change in mid-flow, up and down, at once") {
  check_changes(Side::kReceiver);
}

TEST_CASE("a message overtakes the payload that waits for bandwidth") {
  Line line(4, Side::kSender, process_limit(Side::kSender, 50'000));
  line.send_chunks(4);
  const std::uint64_t before = line.all();
  line.sender->send(line.at_sender[0], peer::Message(peer::Have{{7}}));
  line.run_until([&] { return line.received_before_message.has_value(); });
  // A slice of each connection may have been due before it.
  CHECK(*line.received_before_message - before <= 8 * Throttle::kLeastSlice);
}

TEST_CASE("a chunk that waits for bandwidth can be taken back") {
  Line line(1, Side::kSender, process_limit(Side::kSender, 50'000));
  line.send_chunks(4);
  const std::uint64_t before = line.all();
  for (ChunkIndex chunk = 0; chunk < 4; ++chunk)
    line.sender->stop_sending(line.at_sender[0], chunk);
  line.run_until([&] { return line.stopped == 4; });
  line.run_for(200ms);
  CHECK(line.all() - before <= 4 * Throttle::kLeastSlice);
  CHECK(line.sent == 0);
}

TEST_CASE("messages come through beside a payload that fills the limit of who receives") {
  Line line(2, Side::kReceiver, process_limit(Side::kReceiver, 100'000));
  line.send_chunks(4);
  // One more side comes in, shakes hands and joins meanwhile.
  line.at_receiver.push_back(line.receiver->dial(line.sender->local(), line.psk));
  line.run_until([&] { return line.opened == 6; });
  line.sender->send(line.at_sender.back(), peer::Message(peer::Join{}));
  line.sender->send(line.at_sender.back(), peer::Message(peer::Have{{7}}));
  line.run_until([&] { return line.received_before_message.has_value(); });
  CHECK(line.closed == 0);
}

TEST_CASE("a frame may take as long as our own limit makes it, but not longer") {
  Line line(0);
  line.sender.reset();
  line.receiver_config.timeouts.frame = 100ms;
  line.receiver_config.limits = process_limit(Side::kReceiver, 50'000);
  line.sender_config.limits = {};
  line.open(1);
  // Frames of 8 KiB and more: each takes longer than that to be read.
  line.send_chunks(4);
  line.run_until([&] { return line.closed > 0 || line.all() >= 150'000; });
  CHECK(line.closed == 0);
}

TEST_CASE("who stops in the middle of a frame is let go, also where what he sends is limited") {
  Loop loop;
  init_crypto();
  const Secret psk = Secret::random();
  TransportConfig config;
  config.accepted_psks = {psk};
  config.timeouts.frame = 100ms;
  config.limits = process_limit(Side::kReceiver, 20'000);
  std::optional<Error> why;
  Transport transport(loop, config, [&](const Event& event) {
    if (const auto* end = std::get_if<Closed>(&event.what)) why = end->why;
    if (why) loop.stop();
  });
  REQUIRE(transport.listen(*Endpoint::parse("127.0.0.1:0")).has_value());
  std::thread script([&, where = transport.local()] {
    test::HostilePeer peer(where, psk);
    peer.say(peer::Message(peer::Join{}));
    const Bytes long_message =
        peer.seal(peer::Message(peer::ManifestPart{100'000, 0, Bytes(20'000)}));
    peer.send(ByteView(long_message).first(15'000));
    peer.socket().receive_to_end();
  });
  loop.run();
  script.join();
  CHECK(why->message.find("stalled in the middle") != std::string::npos);
}

TEST_CASE("a side that does not read holds up nobody who shares the limit with it") {
  Line line(1, Side::kSender, process_limit(Side::kSender, 2'000'000));
  std::optional<test::HostilePeer> deaf;
  std::thread script([&, where = line.sender->local()] { deaf.emplace(where, line.psk); });
  line.run_until([&] { return line.opened == 3; });
  script.join();
  const ConnectionId at_sender = line.at_sender.back();
  line.sender->attach(at_sender, test::chunks_of_zeros(kChunks, kChunkBytes,
                                                       std::make_shared<test::NoiseDisk>(), false));
  for (ChunkIndex chunk = 0; chunk < kChunks; ++chunk) line.sender->send_chunk(at_sender, chunk);
  line.at_sender.pop_back();
  line.send_chunks(200);
  // Until the other's buffers are full, it has its half.
  double rate = 0;
  for (int i = 0; i < 10 && rate < 1.9e6; ++i) rate = line.rate(1s);
  CHECK(rate / 2e6 == Approx(1).margin(kMargin));
}
