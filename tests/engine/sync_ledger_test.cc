#include "engine/sync/sync_ledger.h"

#include <catch2/catch.hpp>

#include "storage/update/sync_rule.h"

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
  bool has_found_others = false;
};

// Follows every sequence of listings, responses and failed downloads.
class Explorer {
 public:
  explicit Explorer(Ledger::Skips skips) : skips_(skips) {}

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

  unsigned deleting = 0, sparing = 0, deleting_despite_404 = 0;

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
                             kChunkBytes, skips_);
        act(now);
      }
  }

  void act(const History& now) {
    const Ledger::Action action = now.ledger.next();
    REQUIRE_FALSE(std::holds_alternative<Ledger::ListAgain>(action));
    if (const auto* const read = std::get_if<Ledger::Read>(&action)) respond(now, read->objects);
    if (const auto* const commit = std::get_if<Ledger::Commit>(&action)) check(now, *commit);
    if (!std::holds_alternative<Ledger::Probe>(action)) return;
    for (const bool has_found : {false, true}) {
      History next = now;
      next.has_found_others = has_found;
      next.ledger.on_probed(has_found);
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

  void check(History now, const Ledger::Commit& commit) {
    const std::vector<Ledger::Object>& objects = now.ledger.objects();
    std::vector<std::string> skipped;
    bool are_negligible = now.named + now.unnamed >= kMaxObjectAttempts;
    for (const Role role : {kRestless, kBrief, kSteady}) {
      const Ledger::Object& object = objects[role];
      if (object.stage != Ledger::Stage::kMissing) continue;
      REQUIRE((now.not_found[role] == 2 && now.has_found_others));
      skipped.push_back(object.path);
      are_negligible &= role == kBrief && object.now->bytes < kSteadyBytes / 10;
    }
    REQUIRE(commit.missing == (are_negligible ? std::vector<std::string>() : skipped));
    ++(skipped.empty() ? deleting : are_negligible ? deleting_despite_404 : sparing);

    const Ledger::Object& restless = objects[kRestless];
    now.last = restless.stage == Ledger::Stage::kMissing ? Version() : restless.now;
    fail(now, restless.stage == Ledger::Stage::kSpooled);
  }

  const Ledger::Skips skips_;
  std::uint64_t tag_ = 0;
  std::set<std::tuple<unsigned, unsigned, bool, bool, std::uint64_t>> seen_;
};

TEST_CASE("every sync ends, and deletes only by its rule") {
  const auto skips = GENERATE(Ledger::Skips::kNone, Ledger::Skips::kChanged, Ledger::Skips::kAny);
  Explorer explorer(skips);
  explorer.fail({});
  CHECK(explorer.deleting > 0);
  CHECK((explorer.sparing > 0) == (skips != Ledger::Skips::kNone));
  CHECK((explorer.deleting_despite_404 > 0) == (skips != Ledger::Skips::kNone));
}

TEST_CASE("a sync skips only a few objects that stay listed") {
  const auto [count, gone, commits] =
      GENERATE(table<std::size_t, std::size_t, bool>({{5, kMaxSkippedObjects, true},
                                                      {9, kMaxSkippedObjects + 1, false},
                                                      {100, kMaxSkippedPercent, true},
                                                      {100, kMaxSkippedPercent + 1, false},
                                                      {3, 2, false}}));
  std::vector<Ledger::Object> objects;
  std::set<std::string> paths;
  for (const Ledger::Version version{0, 1}; objects.size() < count;) {
    objects.push_back({std::to_string(100 + objects.size()), version, version, version});
    if (paths.size() < gone) paths.insert(objects.back().path);
  }

  Ledger ledger;
  ledger.on_changed(paths);
  ledger.on_listed(objects, kChunkBytes, Ledger::Skips::kAny);
  for (const bool pauses : {false, true}) {
    const auto read = std::get<Ledger::Read>(ledger.next());
    CHECK(read.pauses_first == pauses);
    for (const std::size_t object : read.objects)
      ledger.on_unread(object, Ledger::ReadFailure::kNotFound);
  }
  CHECK(std::get<Ledger::Probe>(ledger.next()).objects.size() <= kMaxServerProbes);
  ledger.on_probed(true);
  CHECK(std::holds_alternative<Ledger::Commit>(ledger.next()) == commits);
}

TEST_CASE(
    "no target loses a file to a missing object, or to an empty prefix without --allow-empty") {
  using enum SyncSituation::Target;
  for (const auto target : {kPassedOn, kOverwritten, kOther})
    for (unsigned bits = 0; bits < 32; ++bits) {
      const auto bit = [&](int number) { return (bits >> number & 1) != 0; };
      const SyncSituation now{target, bit(0), bit(1), bit(2), bit(3), bit(4)};
      const SyncVerdict verdict = sync_verdict_for(now);
      const bool empties = !now.has_data && (target != kOther || now.would_delete_files);
      const bool is_safe = !now.has_missing && (!empties || now.allows_empty);
      CHECK((verdict == SyncVerdict::kCommit) == is_safe);
      if (verdict == SyncVerdict::kCommitWithoutDeletions)
        CHECK((target == kOther && !now.has_deleted));
    }
}

}  // namespace
}  // namespace p2p::engine::sync_ledger_test
