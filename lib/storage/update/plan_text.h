// How a preview words an UpdatePlan.
#pragma once

#include "storage/update/update_plan.h"

namespace p2p {

// "add", "replace", "delete", "metadata" or "unverified".
const char* word_for(Change change);
// The warnings of a dry run.
std::vector<std::string> notes_of(const UpdatePlan& plan, std::uint64_t max_deletes);

}  // namespace p2p
