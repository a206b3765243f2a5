// Enumerates what a host may find at its target, and checks what must hold for every command.
#include "copy/target_decision.h"

#include <catch2/catch.hpp>
#include <functional>

#include "os/disk_space.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;
using Action = TargetChoice::Action;

struct Situation {
  FetchJob job;
  TargetFacts facts{.path = "/data", .place = "/data/run", .absolute_place = "/data/run"};

  bool is_surely_source() const {
    const bool has_same_inode = facts.location.inode == job.source.inode;
    return facts.has_shown_marker || (has_same_inode && facts.location.disk == job.source.disk);
  }
};

// Each digit of `number` makes one choice. False after the last combination.
bool draw(unsigned number, Situation& drawn) {
  const auto digit = [&](unsigned base) { return std::exchange(number, number / base) % base; };
  FetchJob& job = drawn.job;
  TargetFacts& facts = drawn.facts;
  job.source = {.name = "run", .is_folder = digit(2) == 1, .path = "/src", .inode = 7, .disk = "a"};
  job.source.round.kind = static_cast<Round::Kind>(digit(4));
  if (job.source.round.kind != Round::Kind::kWhole) job.source.round.skipped = {{0, 1}};
  const unsigned flags = digit(4);
  job.placement.updates = flags == 1 || flags == 2;
  job.placement.deletes = flags == 2;
  job.overwrite = flags == 3;
  job.has_written = digit(2) == 1;
  job.dereferences = digit(2) == 1;

  using enum fs::file_type;
  facts.found = fs::file_status(std::array{not_found, regular, directory, symlink}[digit(4)]);
  const bool variant = digit(2) == 1;
  facts.leads_to_folder = fs::is_directory(facts.found) || (fs::is_symlink(facts.found) && variant);
  facts.is_empty_folder = fs::is_directory(facts.found) && variant;
  facts.is_inside = digit(2) == 1;
  facts.has_shown_marker = digit(2) == 1 && fs::exists(facts.found);
  facts.location.path = facts.place;
  facts.location.inode = digit(2) == 1 && fs::exists(facts.found) ? 7 : 8;
  facts.location.disk = std::array<std::string, 3>{"a", "b", std::string(kSharedDisk)}[digit(3)];
  return number == 0;
}

// Fails unless the rule has applied to some situation.
void for_each_choice(const std::function<bool(const Situation&)>& applies,
                     const std::function<bool(const Situation&, const TargetChoice&)>& holds) {
  std::size_t checked = 0;
  for (unsigned number = 0;; ++number) {
    Situation situation;
    if (!draw(number, situation)) break;
    const auto choice = decide_target(situation.job, situation.facts);
    if (!choice || !applies(situation)) continue;
    ++checked;
    if (!holds(situation, *choice)) FAIL("situation " << number);
  }
  CHECK(checked > 0);
}

bool only_reads(const TargetChoice& choice) {
  return choice.action == Action::kCompare || choice.action == Action::kNothing;
}

}  // namespace

TEST_CASE("the source itself is never written") {
  for_each_choice(
      [](const Situation& at) { return at.is_surely_source() && !fs::is_symlink(at.facts.found); },
      [](const Situation&, const TargetChoice& choice) {
        return choice.identity == TargetChoice::Identity::kSource && only_reads(choice) &&
               !choice.target.placement.deletes;
      });
}

TEST_CASE("a target on a shared disk is marked before it may be replaced") {
  for_each_choice(
      [](const Situation& at) {
        const auto type =
            at.job.source.is_folder ? fs::file_type::directory : fs::file_type::regular;
        return at.facts.location.disk == kSharedDisk && at.facts.found.type() == type &&
               (at.job.placement.updates || at.job.overwrite);
      },
      [](const Situation&, const TargetChoice& choice) { return !choice.to_mark.empty(); });
}

TEST_CASE("data that was there before is only compared, unless it is updated") {
  for_each_choice(
      [](const Situation& at) {
        return fs::exists(at.facts.found) && !at.facts.is_empty_folder &&
               !at.job.placement.updates && !at.job.has_written;
      },
      [](const Situation&, const TargetChoice& choice) { return only_reads(choice); });
}

TEST_CASE("no update follows a symlink that the user has not named") {
  for_each_choice(
      [](const Situation& at) {
        return fs::is_symlink(at.facts.found) && at.facts.is_inside && at.job.source.is_folder;
      },
      [](const Situation&, const TargetChoice& choice) { return only_reads(choice); });
}

TEST_CASE("a target is written with deletions only if asked, and never in a partial round") {
  for_each_choice(
      [](const Situation& at) {
        return !at.job.placement.deletes || at.job.source.round.kind == Round::Kind::kPartial;
      },
      [](const Situation&, const TargetChoice& choice) {
        return only_reads(choice) || !choice.target.placement.deletes;
      });
}

TEST_CASE("a missing target is written by each round that has files") {
  for_each_choice(
      [](const Situation& at) {
        return !fs::exists(at.facts.found) && at.job.source.round.has_files();
      },
      [](const Situation&, const TargetChoice& choice) { return choice.action == Action::kWrite; });
}

TEST_CASE("a round that 0.9.0 relays from a source of 0.8.0 deletes nothing") {
  Situation given;
  given.job.source = {.name = "run", .is_folder = true, .path = "/src", .inode = 7, .disk = "a"};
  Round& round = given.job.source.round;
  round = {.kind = Round::Kind::kDeletions, .spared_extensions = {".csv", ""}};
  CHECK(decide_target(given.job, given.facts).has_value());

  round.spared_extensions = {"/*/*.csv"};
  CHECK(decide_target(given.job, given.facts).error().cause == Cause::kUnsupported);
}

TEST_CASE("a seed job has the key without which a source of 0.9.0 reports no open files") {
  CHECK(nlohmann::json(SeedJob{"a"}).at("relays_copies") == true);
}

TEST_CASE("no file replaces a folder") {
  Situation at;
  at.job.overwrite = true;
  at.facts.found = fs::file_status(fs::file_type::directory);
  at.facts.leads_to_folder = true;
  CHECK(decide_target(at.job, at.facts).error().code == ErrorCode::kExists);
}

}  // namespace p2p::copy
