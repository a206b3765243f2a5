#include "storage/update/plan_text.h"

namespace p2p {

const char* word_for(Change change) {
  return change == Change::kAdd         ? "add"
         : change == Change::kReplace   ? "replace"
         : change == Change::kDelete    ? "delete"
         : change == Change::kUndecided ? "unverified"
                                        : "metadata";
}

std::vector<std::string> notes_of(const UpdatePlan& plan, std::uint64_t max_deletes) {
  std::vector<std::string> notes = plan.notes();
  if (plan.surplus().all.size() > max_deletes)
    notes.emplace(notes.begin(),
                  "the update would fail, since it deletes more than --max-delete allows");
  return notes;
}

}  // namespace p2p
