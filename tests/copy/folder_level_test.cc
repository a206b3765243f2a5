#include "copy/folder_level.h"

#include <catch2/catch.hpp>
#include <vector>

using namespace p2p::copy;

namespace {

std::vector<LevelFacts> all_level_facts() {
  using enum LevelFacts::Nested;
  using enum LevelFacts::Inner;
  constexpr std::size_t kSampled = 5;
  std::vector<LevelFacts> all;
  for (std::size_t at_path = 0; at_path <= kSampled; ++at_path)
    for (std::size_t at_inner = 0; at_inner <= kSampled; ++at_inner)
      for (const auto nested : {kNone, kOnlyInSource, kAlsoAtPath})
        for (const auto inner : {kAbsent, kFolder, kOther})
          for (const bool has_name : {false, true})
            all.push_back({kSampled, at_path, at_inner, nested, inner, has_name, true});
  return all;
}

bool is_level_refused(const LevelCommand& command, const LevelFacts& facts) {
  const LevelVerdict verdict = judge_level(command, facts);
  return verdict != LevelVerdict::kProceed && verdict != LevelVerdict::kWarn;
}

}  // namespace

TEST_CASE("the guard for the folder level always leaves a way to copy") {
  using enum LevelCommand::Effect;
  const auto effect =
      GENERATE(LevelCommand::Effect::kOnlyAdds, LevelCommand::Effect::kUpdates,
               LevelCommand::Effect::kUpdatesAndDeletes, LevelCommand::Effect::kOverwrites);
  const bool has_slash = GENERATE(false, true);
  std::size_t refusals = 0;
  for (const LevelFacts& facts : all_level_facts()) {
    if (!is_level_refused({effect, false, has_slash}, facts)) continue;
    ++refusals;
    CAPTURE(facts.at_path, facts.at_inner, facts.nested, facts.inner, facts.path_has_source_name);
    CHECK_FALSE(is_level_refused({effect, true, has_slash}, facts));
    CHECK(facts.at_inner <= facts.at_path);
    CHECK((effect != kOnlyAdds || facts.path_has_source_name));
  }
  CHECK(refusals > 0);
}
