#include "peer/budget.h"

#include <catch2/catch.hpp>
#include <deque>
#include <memory>
#include <set>

using namespace p2p;
using namespace p2p::peer;

namespace {

constexpr std::uint32_t kBudgetFlows = 4;
constexpr Budget::Config kBudgetConfig{kBudgetFlows, 1, std::chrono::hours(1)};

PeerId budget_peer(int number) {
  PeerId peer;
  peer.bytes[0] = static_cast<std::uint8_t>(number);
  return peer;
}

// Plays a swarm.
struct Claimant {
  Claimant(Budget& budget, SwarmTag tag, std::uint64_t bytes_left,
           Priority priority = Priority::kNormal)
      : claim(budget, tag, bytes_left), rank{priority, bytes_left} {}

  // Ends its flows and asks for new ones. Returns those that it gets.
  std::set<int> use(const std::set<int>& peers, Time now = {}) {
    std::set<int> granted;
    claim.begin(rank, now);
    for (const int peer : peers)
      if (claim.acquire(budget_peer(peer), now)) granted.insert(peer);
    claim.end({static_cast<std::uint32_t>(granted.size())});
    return granted;
  }

  Budget::Claim claim;
  Budget::Rank rank;
};

// The mean scale on a link that `needed` flows fill, with more work than that.
double settled_scale(LinkProbe& probe, double needed, Time& now) {
  constexpr int kTransfers = 40'000;
  double sum = 0;
  for (int i = 0; i < kTransfers; ++i) {
    const double flows = kBudgetFlows * probe.scale();
    now += from_seconds(0.01 / std::min(flows / needed, 1.0));
    probe.on_transferred(kMinChunkBytes, static_cast<std::uint32_t>(flows), true, now);
    if (i >= kTransfers / 2) sum += probe.scale();
  }
  return 2 * sum / kTransfers;
}

}  // namespace

TEST_CASE("Budget: an urgent claim is never held back") {
  Budget budget(kBudgetConfig);
  Claimant large(budget, 1, 1000), small(budget, 2, 10);
  CHECK(large.use({1, 2, 3, 4, 5, 6}).size() == 6);
  CHECK(small.use({1, 2, 3, 4, 5, 6}).size() == 6);
  CHECK(large.use({1, 7}).empty());
}

TEST_CASE("Budget: a worse claim gets the flows and peers that the better ones leave") {
  Budget budget(kBudgetConfig);
  Claimant first(budget, 1, 900), second(budget, 2, 1000);
  first.use({1, 2});
  CHECK(second.use({1, 2, 3, 4, 5}) == std::set{3, 4});
}

TEST_CASE("Budget: claims are woken by priority, then bytes left, then tag") {
  Budget budget(kBudgetConfig);
  std::deque<Claimant> all;
  all.emplace_back(budget, 0, 1, Priority::kBlocked);
  all.emplace_back(budget, 1, 10, Priority::kBackground);
  all.emplace_back(budget, 2, 1000);
  all.emplace_back(budget, 3, 900);
  all.emplace_back(budget, 4, 900);
  all.emplace_back(budget, 5, 5000, Priority::kBlocked);
  for (Claimant& each : all) each.use({1});
  SwarmTag current = 0;
  for (const SwarmTag next : {5, 3, 4, 2, 1}) {
    CHECK_FALSE(budget.poll_woken({}));
    all[current].use({});
    REQUIRE(budget.poll_woken({}) == next);
    CHECK(all[next].use({1}) == std::set{1});
    current = next;
  }
}

TEST_CASE("Budget: a slightly better claim takes a peer over when the current flow ends") {
  Budget budget(kBudgetConfig);
  Claimant first(budget, 1, 900), second(budget, 2, 1000);
  second.use({1});
  CHECK(first.use({1}).empty());
  CHECK(second.use({1}).empty());
  CHECK(budget.poll_woken({}) == 1);
}

TEST_CASE("Budget: urgent claims have the link to themselves only briefly") {
  Budget budget({32, 1, std::chrono::hours(1)});
  Claimant large(budget, 1, 1000), small(budget, 2, 10);
  large.use({2, 3});
  for (int second = 0; second < 30; ++second) {
    const Time now = Time{} + std::chrono::seconds(second);
    small.use({1}, now);
    CHECK(large.use({2, 3}, now).size() == (second < 2 ? 0 : 2));
  }
}

TEST_CASE("Budget: a destroyed claim frees its flows") {
  Budget budget(kBudgetConfig);
  auto first = std::make_unique<Claimant>(budget, 1, 900);
  Claimant second(budget, 2, 1000);
  first->use({1});
  CHECK(second.use({1}).empty());
  first.reset();
  CHECK(budget.poll_woken({}) == 2);
}

TEST_CASE("Budget: many contents for one slow peer do not hold other peers back") {
  Budget budget(kBudgetConfig);
  std::deque<Claimant> slow;
  for (SwarmTag tag = 0; tag < 20; ++tag) {
    Claimant& each = slow.emplace_back(budget, tag, 900);
    each.claim.begin(each.rank, {});
    each.claim.add_flow(budget_peer(1));
    each.claim.end({1});
  }
  CHECK(Claimant(budget, 99, 1000).use({2, 3, 4}).size() == 3);
}

TEST_CASE("Budget: flows to slow peers do not hold back a fast one") {
  const std::uint32_t speed = GENERATE(1, 20);
  Budget budget(kBudgetConfig);
  Claimant better(budget, 1, 900), worse(budget, 2, 1000);
  better.use({1, 2, 3, 4});
  const Time start = Time{} + kBudgetTurn / 4, end = start + kBudgetTurn / 4;
  REQUIRE(worse.use({5}, start).size() == 1);
  better.claim.on_transferred(8000, end);
  worse.claim.on_transferred(speed * 1000, end);
  CHECK(worse.use({1, 5}, end) == (speed > 1 ? std::set{5} : std::set<int>{}));
}

TEST_CASE("Budget: an upload that keeps its connection busy has the peer to itself") {
  const std::uint32_t chunks = GENERATE(1, 8);
  Budget budget({12, 3, Duration::max()});
  Claimant better(budget, 1, 900), worse(budget, 2, 1000);
  better.use({1});
  better.claim.end({chunks, chunks});
  CHECK(worse.use({1}).empty() == (chunks > 1));
}

TEST_CASE("Budget: a stalled claim holds nobody back") {
  constexpr Duration kIdle = std::chrono::milliseconds(300);
  Budget budget({kBudgetFlows, 1, kIdle});
  Claimant stalled(budget, 1, 900), other(budget, 2, 1000);
  stalled.use({1, 2, 3, 4});
  CHECK(other.use({1, 2}, Time{} + kIdle / 2).empty());
  CHECK(other.use({1, 5}, Time{} + kIdle).size() == 2);
}

TEST_CASE("Budget: no claim waits longer than kMaxBudgetWait, and turns take a small share") {
  const int count = GENERATE(1, 5, 200);
  Budget budget(kBudgetConfig);
  Claimant urgent(budget, 0, 1, Priority::kBlocked);
  urgent.use({1, 2, 3, 4});
  std::deque<Claimant> waiting;
  for (int i = 0; i < count; ++i) waiting.emplace_back(budget, i + 1, 1000, Priority::kBackground);
  std::vector<Time> served_at(waiting.size());
  Duration longest{0};
  int tries = 0, grants = 0;
  for (Time now{}; now < Time{} + 5 * kMaxBudgetWait; now += kBudgetTurn) {
    for (int i = 0; i < 10; ++i)
      urgent.claim.on_transferred(kMinChunkBytes, now + i * kBudgetTurn / 10);
    for (std::size_t i = 0; i < waiting.size(); ++i, ++tries) {
      longest = std::max(longest, now - served_at[i]);
      if (waiting[i].use({1}, now).empty()) continue;
      served_at[i] = now;
      ++grants;
    }
  }
  CHECK(longest <= (count < 10 ? kBudgetWait : kMaxBudgetWait) + kBudgetTurn);
  CHECK(grants <= tries / 4);
}

TEST_CASE("Budget: a request that is withdrawn and repeated still gets its turn") {
  Budget budget(kBudgetConfig);
  Claimant first(budget, 1, 900), second(budget, 2, 1000);
  first.use({1});
  CHECK(second.use({1}).empty());
  second.use({}, Time{} + kBudgetWait / 2);
  CHECK(second.use({1}, Time{} + kBudgetWait).size() == 1);
}

TEST_CASE("LinkProbe: the budget grows until the link is full, and shrinks again") {
  LinkProbe probe;
  Time now{};
  CHECK(settled_scale(probe, 1, now) < 1.4);
  const double scale = settled_scale(probe, 20 * kBudgetFlows, now);
  CHECK(scale > 16);
  CHECK(scale < 40);
  CHECK(settled_scale(probe, 1, now) < 1.4);
}

TEST_CASE("LinkProbe: the scale stays within its limits") {
  LinkProbe probe;
  Time now{};
  CHECK(settled_scale(probe, 1e5, now) <= LinkProbe::kMaxScale);
  for (int i = 0; i < 1000; ++i) probe.on_transferred(kMinChunkBytes, 1, false, now += kBudgetTurn);
  CHECK(probe.scale() == 1);
}
