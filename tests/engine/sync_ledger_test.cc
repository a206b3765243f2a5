#include "engine/url/sync/sync_ledger.h"

#include <catch2/catch.hpp>

namespace p2p::engine::sync_ledger_test {
namespace {

using Ledger = SyncLedger;
using Version = std::optional<Ledger::Version>;
constexpr std::uint64_t kChunkBytes = 100, kSteadyBytes = 1000;
// The prefix has an object that does anything, a short-lived one that is new in each listing, and a
// steady one.
enum Role : std::size_t { kRestless, kBrief, kSteady };

struct History {
  Ledger ledger;
  Version last = Ledger::Version{0, 10};  // of the restless object
  unsigned named = 0, unnamed = 0;        // failures
  // These describe the current attempt.
  std::array<unsigned, 3> reads = {}, not_found = {};
  bool has_left_listing = false;
};

// Follows every sequence of listings, responses and failed downloads.
class Explorer {
 public:
  void fail(const History& before, bool is_spooled = false) {
    for (const bool is_named : {true, false}) {
      if (is_named && !before.last) continue;
      History now{before.ledger, before.last, before.named + is_named, before.unnamed + !is_named};
      now.ledger.on_changed(is_named ? std::set<std::string>{"a"} : std::set<std::string>());
      const bool goes_on = std::holds_alternative<Ledger::ListAgain>(now.ledger.next());
      REQUIRE(goes_on == (std::max(now.named, now.unnamed) < kMaxObjectAttempts));

      const std::uint64_t age = now.last ? std::min<std::uint64_t>(now.last->tag, 1) : 2;
      if (goes_on && seen_.emplace(now.named, now.unnamed, is_named, is_spooled, age).second)
        list(now);
    }
  }

  unsigned whole = 0, without_vanished = 0, failed = 0;

 private:
  void list(const History& before) {
    const Version first = Ledger::Version{0, 10}, newer = Ledger::Version{++tag_, 10},
                  steady = Ledger::Version{0, kSteadyBytes};
    for (const Version& restless :
         {Version(), before.last.value_or(*first).tag == 0 ? first : before.last, newer})
      for (const Version& brief : {Version(), Version({1, 10}), Version({1, kSteadyBytes / 2})}) {
        History now = before;
        now.ledger.on_listed({{"a", first, before.last, restless, true},
                              {"b" + std::to_string(tag_), {}, {}, brief},
                              {"c", steady, steady, steady, true}},
                             kChunkBytes);
        act(now);
      }
  }

  void act(const History& now) {
    const Ledger::Action action = now.ledger.next();
    REQUIRE_FALSE(std::holds_alternative<Ledger::ListAgain>(action));
    if (const auto* const read = std::get_if<Ledger::Read>(&action)) respond(now, read->objects);
    if (std::holds_alternative<Ledger::Commit>(action)) check(now);
    failed += std::holds_alternative<Ledger::Fail>(action);
    if (!std::holds_alternative<Ledger::Confirm>(action)) return;
    for (const bool has_left : {false, true}) {
      History next = now;
      next.has_left_listing = has_left;
      std::set<std::string> listed;
      for (const Ledger::Object& object : now.ledger.objects())
        if (!has_left) listed.insert(object.path);
      next.ledger.on_confirmed(listed);
      act(next);
    }
  }

  void respond(History now, std::vector<std::size_t> objects) {
    if (objects.empty()) return act(now);
    const std::size_t object = objects.back();
    objects.pop_back();
    REQUIRE(object != kSteady);
    REQUIRE(now.reads[object]++ == now.not_found[object]);  // only a 404 is retried
    REQUIRE(now.reads[object] <= 2);

    using enum Ledger::ReadFailure;
    for (const auto why : {kNotFound, kUnusable, kOther}) {
      History next = now;
      next.not_found[object] += why == kNotFound;
      next.ledger.on_unread(object, why);
      respond(next, objects);
    }
    now.ledger.on_read(object, *now.ledger.objects()[object].now);
    respond(now, objects);
  }

  void check(History now) {
    const std::vector<Ledger::Object>& objects = now.ledger.objects();
    bool has_skipped = false;
    for (const Role role : {kRestless, kBrief, kSteady}) {
      const Ledger::Object& object = objects[role];
      REQUIRE(object.stage != Ledger::Stage::kMissing);
      if (object.stage != Ledger::Stage::kVanished) continue;
      REQUIRE((now.not_found[role] == 2 && now.has_left_listing));
      REQUIRE(object.now->bytes < kSteadyBytes / 10);
      has_skipped = true;
    }
    ++(has_skipped ? without_vanished : whole);

    const Ledger::Object& restless = objects[kRestless];
    now.last = restless.stage == Ledger::Stage::kVanished ? Version() : restless.now;
    fail(now, restless.stage == Ledger::Stage::kSpooled);
  }

  std::uint64_t tag_ = 0;
  std::set<std::tuple<unsigned, unsigned, bool, bool, std::uint64_t>> seen_;
};

TEST_CASE("every sync ends, and leaves out only small objects that have left the listing") {
  Explorer explorer;
  explorer.fail({});
  CHECK((explorer.whole > 0 && explorer.without_vanished > 0 && explorer.failed > 0));
}

TEST_CASE("one object that stays listed fails a sync, as do too many deleted ones") {
  const auto [gone, stays_listed, commits] =
      GENERATE(table<std::size_t, bool, bool>({{1, true, false},
                                               {kMaxVanishedPercent, false, true},
                                               {kMaxVanishedPercent + 1, false, false}}));
  std::vector<Ledger::Object> objects;
  std::set<std::string> paths;
  for (const Ledger::Version version{0, 1}; objects.size() < 100;) {
    objects.push_back({std::to_string(100 + objects.size()), version, version, version});
    if (paths.size() < gone) paths.insert(objects.back().path);
  }

  Ledger ledger;
  ledger.on_changed(paths);
  ledger.on_listed(objects, kChunkBytes);
  for (const bool pauses : {false, true}) {
    const auto read = std::get<Ledger::Read>(ledger.next());
    CHECK(read.pauses_first == pauses);
    for (const std::size_t object : read.objects)
      ledger.on_unread(object, Ledger::ReadFailure::kNotFound);
  }
  CHECK(std::holds_alternative<Ledger::Confirm>(ledger.next()));
  ledger.on_confirmed(stays_listed ? paths : std::set<std::string>());
  CHECK(std::holds_alternative<Ledger::Commit>(ledger.next()) == commits);
}

}  // namespace
}  // namespace p2p::engine::sync_ledger_test
