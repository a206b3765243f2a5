// Decides whether a folder would be copied one level too deep or too high. No I/O.
//
// `cp model/ HOST:PATH` writes PATH/model, the inner place. rsync writes PATH, as `cp -T` does.
#pragma once

#include <cstddef>

namespace p2p::copy {

struct LevelCommand {
  enum class Effect { kOnlyAdds, kUpdates, kUpdatesAndDeletes, kOverwrites };
  Effect effect = Effect::kOnlyAdds;
  bool is_copy_itself = false;  // -T
  bool has_slash = false;       // after the source
};

struct LevelFacts {
  // The size of a sample of the source's paths, and how many of them exist in each place.
  std::size_t sampled = 0, at_path = 0, at_inner = 0;
  // The source may have a subfolder with its own name, which a copy at PATH has at the inner place.
  enum class Nested { kNone, kOnlyInSource, kAlsoAtPath };
  Nested nested = Nested::kNone;
  enum class Inner { kAbsent, kFolder, kOther };
  Inner inner = Inner::kAbsent;
  bool path_has_source_name = false;
  bool path_has_entries = false;
};

enum class LevelVerdict {
  kProceed,
  kWarn,            // PATH has files of the same names, which stay as they are
  kTooHigh,         // refused: omit -T
  kTooDeep,         // refused: pass -T
  kAmbiguousSlash,  // refused: pass -T, or omit the slash
};

// If a command is refused, the same command with -T added or removed is not.
LevelVerdict judge_level(const LevelCommand& command, const LevelFacts& facts);

}  // namespace p2p::copy
