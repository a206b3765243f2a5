// A copy from a bucket or a hub reads only the objects that some host lacks, and so takes two runs.
// In the survey, each host compares its copy with the list of objects, as `fetch --update` does.
// `p2p cp` then downloads those that are lacking, and copies them to the hosts that differ.
#pragma once

#include <memory>

#include "copy/messages.h"
#include "storage/update/update_plan.h"

namespace p2p::copy {

// The ranges of the set bits.
EntryRanges ranges_of(const Bitfield& entries);
// Ignores what lies beyond `entries`.
void set_ranges(Bitfield& entries, const EntryRanges& ranges);

// Completes a job with the Objects that came before it. kMalformed.
Status attach_objects(FetchJob& job, const std::string& encoded);

struct ComparedObjects {
  std::shared_ptr<UrlCopy> copy;  // for the Placement
  EntryRanges lacking;
  std::shared_ptr<UpdatePlan> plan = nullptr;  // unless the step is kCopy
};

// Writes nothing at the target. kCorrupt if the content lacks an object that is needed. Blocks.
Result<ComparedObjects> compare_objects(const FetchJob& job, const engine::Target& target);

}  // namespace p2p::copy
