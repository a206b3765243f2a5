#include "engine/recovery.h"

#include <catch2/catch.hpp>
#include <map>
#include <string>

#include "absl/strings/str_cat.h"

namespace {

using p2p::Cause, p2p::ErrorCode;
using p2p::engine::Recovery, p2p::engine::Situation;

constexpr bool Situation::*kSituationFlags[] = {
    &Situation::is_stopping,   &Situation::has_cache,     &Situation::is_complete,
    &Situation::has_manifest,  &Situation::has_consumers, &Situation::is_kept,
    &Situation::is_served,     &Situation::is_suspect,    &Situation::may_repair,
    &Situation::is_readable,   &Situation::is_blob,       &Situation::has_data,
    &Situation::was_cancelled, &Situation::lacks_chunks};

// Whether the error shows that the stored data is wrong, gone, or that the store cannot read it.
bool shows_damage(const Situation& now) {
  if (now.cause == Cause::kOutOfResources) return false;
  if (now.event == Situation::Event::kCheckFailed) return now.code != ErrorCode::kInterrupted;
  return now.event == Situation::Event::kLooked &&
         (now.code == ErrorCode::kCorrupt || now.code == ErrorCode::kMalformed ||
          now.cause == Cause::kNotFound);
}

// Empty if the step is safe.
std::string_view objection(const Situation& now, Recovery next) {
  if (next == Recovery::kRemove && (now.has_data || !now.is_blob)) return "it deletes data";
  if (next == Recovery::kDownload && (now.has_data || now.place != Situation::Place::kStore))
    return "it downloads over data";
  if (next == Recovery::kLeaveTarget && now.event != Situation::Event::kSealFailed &&
      now.has_data && now.cause == Cause::kOutOfResources)
    return "it gives up a target for a lack of resources";
  if (next != Recovery::kSetAside) return "";
  if (!shows_damage(now)) return "it sets data aside without evidence";
  if (now.place != Situation::Place::kStore) return "it touches the user's files";
  if (now.is_stopping) return "it begins a repair while the engine stops";
  if (now.event == Situation::Event::kCheckFailed && now.cause == Cause::kPermissionDenied &&
      now.is_kept && now.is_complete)
    return "it takes a kept copy out of service for its permissions";
  return "";
}

}  // namespace

TEST_CASE("no recovery deletes or sets aside data without evidence of damage") {
  const auto event = GENERATE(range(0, static_cast<int>(Situation::Event::kSealFailed) + 1));
  const auto place = GENERATE(range(0, static_cast<int>(Situation::Place::kTarget) + 1));
  Situation now{static_cast<Situation::Event>(event), {}, {}, static_cast<Situation::Place>(place)};
  std::map<std::string_view, std::string> objections;  // each with its first situation
  for (int code = 0; code <= static_cast<int>(ErrorCode::kIo); ++code)
    for (int cause = 0; cause <= static_cast<int>(Cause::kSourceChanged); ++cause)
      for (unsigned bits = 0; bits < 1u << std::size(kSituationFlags); ++bits) {
        now.code = static_cast<ErrorCode>(code);
        now.cause = static_cast<Cause>(cause);
        for (unsigned i = 0; i < std::size(kSituationFlags); ++i)
          now.*kSituationFlags[i] = (bits >> i & 1) != 0;
        if (const auto why = objection(now, recovery_for(now));
            !why.empty() && !objections.contains(why))
          objections[why] = absl::StrCat("code ", code, ", cause ", cause, ", flags ", bits);
      }
  for (const auto& [why, where] : objections) UNSCOPED_INFO(why << ": " << where);
  CHECK(objections.empty());
}

TEST_CASE("a stored copy that fails its hashes is repaired") {
  const Situation now{.event = Situation::Event::kCheckFailed,
                      .code = ErrorCode::kCorrupt,
                      .has_cache = true,
                      .is_complete = true,
                      .is_kept = true};
  CHECK(recovery_for(now) == Recovery::kSetAside);
}
