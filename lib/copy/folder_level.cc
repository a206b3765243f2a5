#include "copy/folder_level.h"

namespace p2p::copy {
namespace {

using Effect = LevelCommand::Effect;

bool may_delete(Effect effect) {
  return effect == Effect::kUpdatesAndDeletes || effect == Effect::kOverwrites;
}

bool copy_seems_inner(const LevelFacts& facts) {
  if (facts.at_inner > 2 * facts.at_path) return true;

  // All files of the source may have new names, as checkpoints do.
  const bool has_namesake =
      facts.inner == LevelFacts::Inner::kFolder && facts.nested == LevelFacts::Nested::kNone;
  return has_namesake && facts.sampled > 0 && facts.at_path == 0;
}

bool slash_seems_to_mean_path(Effect effect, const LevelFacts& facts) {
  if (may_delete(effect) && facts.nested == LevelFacts::Nested::kAlsoAtPath) return true;

  const bool updates = effect == Effect::kUpdates || effect == Effect::kUpdatesAndDeletes;
  const bool path_seems_copy = facts.path_has_source_name && facts.path_has_entries;
  return updates && path_seems_copy && facts.inner == LevelFacts::Inner::kAbsent;
}

}  // namespace

LevelVerdict judge_level(const LevelCommand& command, const LevelFacts& facts) {
  using enum LevelVerdict;
  if (command.is_copy_itself)
    return may_delete(command.effect) && copy_seems_inner(facts) ? kTooHigh : kProceed;

  if (!command.has_slash && !facts.path_has_source_name) return kProceed;
  const LevelVerdict accepted = facts.at_path > 0 ? kWarn : kProceed;
  if (facts.at_inner > facts.at_path) return accepted;
  if (command.effect == Effect::kOnlyAdds && !facts.path_has_source_name) return accepted;

  if (command.has_slash && slash_seems_to_mean_path(command.effect, facts)) return kAmbiguousSlash;
  const bool path_seems_copy = facts.path_has_source_name || 2 * facts.at_path >= facts.sampled;
  return facts.at_path > facts.at_inner && path_seems_copy ? kTooDeep : accepted;
}

}  // namespace p2p::copy
