#include "net/connection/effort.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::net;

namespace {

// A sender whose data shrinks to a third, on a link that it shares among some connections.
struct ModelledSender {
  static constexpr std::size_t kBlockBytes = std::size_t{256} * 1024;

  // Returns the effort after two seconds. `spare`: the cores that other programs leave.
  Effort run(double link_rate, double spare, double slowness = 1, std::size_t connections = 1) {
    links.resize(connections);
    for (const Time end = now + std::chrono::seconds(2); now < end; ++blocks) {
      const Effort effort = control.next_effort(links[blocks % connections]);
      high_blocks += effort == Effort::kHigh;
      const std::array speeds = {1e18, 450e6, 340e6, 240e6, 100e6};
      const Duration cpu = from_seconds(kBlockBytes * slowness / speeds.at(std::size_t(effort)));
      const std::size_t sent = effort == Effort::kZerosOnly ? kBlockBytes : kBlockBytes / 3;
      const Duration on_link = from_seconds(double(sent) / link_rate),
                     took = std::max(cpu, on_link);
      now += took;
      idle += std::max(from_seconds(to_seconds(took) * spare) - cpu, Duration(0));

      if (effort != Effort::kZerosOnly) control.on_compressed(effort, kBlockBytes, sent, cpu);
      // Frames overlap only if they wait for the link.
      const Duration busy = on_link * (on_link > cpu ? connections : 1);
      links[blocks % connections].on_frame(sent, busy, now);
      control.on_frame(sent, busy, now);
      if (control.wants_idle_time(now)) control.on_idle_time(idle, now);
    }
    return control.effort_for(links[0]);
  }

  EffortControl control;
  std::vector<LinkRate> links;
  Time now{};
  Duration idle{0};
  std::size_t blocks = 0, high_blocks = 0;
};

constexpr double kMbit = 125e3;

}  // namespace

TEST_CASE("the effort falls as the link gets faster, and rises again") {
  ModelledSender sender;
  const std::size_t connections = GENERATE(1U, 8U);
  for (const auto& [mbit, effort] : {std::pair(20, Effort::kHigh),
                                     {300, Effort::kNormal},
                                     {700, Effort::kFast},
                                     {25'000, Effort::kZerosOnly},
                                     {300, Effort::kNormal}}) {
    CAPTURE(mbit, connections);
    CHECK(sender.run(mbit * kMbit, 2, 1, connections) == effort);
    CHECK(sender.control.takes_prefix(sender.links[0]) == (mbit < 25'000));
  }
  CHECK(ModelledSender().run(2500 * kMbit, 2) == Effort::kFastest);
}

TEST_CASE("a busy host compresses only where that takes little of a core") {
  CHECK(ModelledSender().run(20 * kMbit, 0) == Effort::kFast);
  CHECK(ModelledSender().run(200 * kMbit, 0) == Effort::kFastest);
  CHECK(ModelledSender().run(1000 * kMbit, 0) == Effort::kZerosOnly);
}

TEST_CASE("a slow or throttled compressor lowers the effort only while it is slow") {
  ModelledSender sender;
  CHECK(sender.run(200 * kMbit, 2, 6) == Effort::kFastest);
  CHECK(sender.run(200 * kMbit, 2, 100) <= Effort::kFastest);
  CHECK(sender.run(300 * kMbit, 2) == Effort::kNormal);
}

TEST_CASE("spare CPU between two efforts gives some blocks the higher one") {
  ModelledSender sender;
  sender.run(350 * kMbit, 2);
  CHECK(sender.high_blocks > sender.blocks / 4);
  CHECK(sender.high_blocks < sender.blocks * 3 / 4);
}

TEST_CASE("a slow connection is compressed beside fast ones") {
  ModelledSender fast, slow;
  fast.run(25'000 * kMbit, 2);
  slow.run(20 * kMbit, 2);
  CHECK(fast.control.effort_for(slow.links[0]) == Effort::kFast);
  CHECK(fast.control.takes_prefix(slow.links[0]));
}

TEST_CASE("one burst does not make a link fast") {
  LinkRate link;
  CHECK(link.on_frame(LinkRate::kSampleBytes, {}, Time()));
  CHECK(link.bytes_per_second() == Approx(LinkRate::kFirstRate * 1.5).epsilon(0.001));
}

TEST_CASE("ever fewer blocks are tried while none shrinks") {
  CompressionChoice choice;
  unsigned tried = 0;
  for (unsigned block = 0; block < 20'000; ++block) {
    const Effort effort = choice.limit(Effort::kHigh);
    if (effort == Effort::kZerosOnly) continue;
    CHECK(effort == (++tried <= CompressionChoice::kMisses ? Effort::kHigh : Effort::kFast));
    choice.on_tried(false);
  }
  CHECK(tried > 20'000 / (CompressionChoice::kMaxSkipped + 1));
  CHECK(tried < 400);

  choice.on_tried(true);
  CHECK(choice.limit(Effort::kHigh) == Effort::kHigh);
}
