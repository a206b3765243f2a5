#include "engine/recovery.h"

#include "os/state_file.h"

namespace p2p::engine {
namespace {

using enum Recovery;
using Place = Situation::Place;

Recovery after_look(const Situation& now) {
  const bool is_lost = proves_loss({now.code, "", now.cause});
  const bool is_in_doubt =
      now.has_data && (now.cause == Cause::kOutOfResources || (!now.has_manifest && !is_lost));
  if (now.is_stopping) return kStop;
  if (!now.is_complete && !now.has_consumers) return kRest;
  if (is_in_doubt) return kWait;
  if (now.place == Place::kTarget) return is_lost || now.has_consumers ? kLeaveTarget : kWait;
  if (now.has_manifest && now.has_data) return kCheck;
  if (now.place == Place::kSeededPath)
    return now.has_manifest || now.has_consumers ? kLeavePath : kFail;
  if (!now.has_data) return kDownload;
  // Complete data without its manifest is given up only for a new request.
  return now.has_consumers ? kSetAside : kFail;
}

Recovery after_check(const Situation& now) {
  if (now.is_stopping) return kStop;
  // These say nothing about the stored data.
  if (now.cause == Cause::kOutOfResources || now.code == ErrorCode::kInterrupted)
    return now.is_served ? kServeOn : kWait;
  if (now.place != Place::kStore) return now.place == Place::kTarget ? kLeaveTarget : kLeavePath;
  // A pin or replica may be the last copy, and its repair would take it out of service.
  return now.cause == Cause::kPermissionDenied && now.is_kept && now.is_complete ? kWait
                                                                                 : kSetAside;
}

bool may_repair_in_store(const Situation& now) {
  return now.has_cache && now.place == Place::kStore && now.may_repair;
}

Recovery after_download(const Situation& now) {
  // A new blob finds data in its place if a backup was restored into the running store.
  const bool is_store_fault = now.is_readable ? now.is_suspect || now.code == ErrorCode::kCorrupt ||
                                                    now.code == ErrorCode::kIo
                                              : now.is_blob && now.code == ErrorCode::kExists;
  if (!is_store_fault || now.cause == Cause::kSourceChanged) return kFail;

  const bool is_still_wanted = !now.was_cancelled && now.has_consumers;
  return is_still_wanted && may_repair_in_store(now) ? kLook : kFail;
}

Recovery after_download_end(const Situation& now) {
  const bool may_go_on = now.was_cancelled || now.place == Place::kTarget || now.lacks_chunks;
  if (now.has_consumers && may_go_on && !now.is_stopping) return kLook;
  // The origin of a blob is not saved, so an empty entry is of no use.
  return now.is_blob && now.has_cache && !now.has_data ? kRemove : kFail;
}

Recovery after_seal(const Situation& now) {
  if (now.place == Place::kTarget) return kLeaveTarget;
  if (now.is_stopping) return kFail;
  // A file of the store may have been deleted since its last chunk was written.
  if (now.code == ErrorCode::kCorrupt || (now.code == ErrorCode::kIo && may_repair_in_store(now)))
    return kCheck;
  // A failed write of the file stamps is no reason to stop serving data that has passed its check.
  if (!now.has_cache || !now.is_complete) return kFail;
  return now.is_served && !now.is_suspect ? kServeOn : kLook;
}

}  // namespace

Recovery recovery_for(const Situation& now) {
  constexpr Recovery (*kByEvent[])(const Situation&) = {after_look, after_check, after_download,
                                                        after_download_end, after_seal};
  return kByEvent[static_cast<int>(now.event)](now);
}

}  // namespace p2p::engine
