#include "copy/listed_source.h"

#include "copy/location.h"
#include "engine/url/sync/checksum_comparison.h"
#include "storage/update/update.h"

namespace p2p::copy {

EntryRanges ranges_of(const Bitfield& entries) {
  EntryRanges ranges;
  for (ChunkIndex first = entries.next_set(0), end = 0; first < entries.size();
       first = entries.next_set(end))
    ranges.emplace_back(first, end = entries.next_clear(first));
  return ranges;
}

void set_ranges(Bitfield& entries, const EntryRanges& ranges) {
  for (const auto& [first, end] : ranges)
    for (std::size_t i = first; i < end && i < entries.size(); ++i)
      entries.set(static_cast<ChunkIndex>(i));
}

Status attach_objects(FetchJob& job, const std::string& encoded) {
  ObjectList& objects = job.listed->objects;
  P2P_SET(objects, decode_object_list(bytes_of(encoded)));
  job.part.only = job.listed->only;
  // The list has lost what the excludes match.
  for (const std::string& pattern : job.part.except)
    if (std::ranges::count(job.excludes, pattern) > 0) objects.unmatched.push_back(pattern);
  job.source.matched_excludes = job.excludes;
  sample_paths(*objects.manifest, job.source);
  return {};
}

Result<ComparedObjects> compare_objects(const FetchJob& job, const engine::Target& target) {
  const ListedSource& source = *job.listed;
  const std::shared_ptr<const Manifest>& manifest = source.objects.manifest;
  Placement placement = target.placement;
  placement.url_copy =
      std::make_shared<UrlCopy>(target.output, placement, job.part, source.weak_checksum);
  P2P_ASSIGN(Bitfield held, placement.url_copy->compare(source.objects, {}));
  ComparedObjects compared{placement.url_copy, ranges_of(Bitfield(held.size(), true) -= held)};

  if (source.step == ListedSource::Step::kCopy) {
    set_ranges(held, source.staged);
    if (held.all()) return compared;
    return changed_during_update(*target.output);
  }

  if (source.step == ListedSource::Step::kPreview) placement.max_deletes = UINT64_MAX;
  P2P_SET(compared.plan, UpdatePlan::make(manifest, *target.output, {.placement = placement}));
  engine::compare_versions(*compared.plan);
  for (std::size_t i = 0; i < manifest->entries.size(); ++i) {
    // A checksum of an upload's parts may have been impossible to compute.
    const Checksum& checksum = (*placement.url_copy->objects().ids)[i].checksum;
    const bool has_failed_checksum = checksum.is_hash() && checksum.parts == 0;
    if (compared.plan->change_of(i) == Change::kUndecided && has_failed_checksum)
      compared.plan->decide_file(i, false);
  }
  P2P_TRY(compared.plan->end_decisions());

  // The next survey then need not read the files that a checksum has confirmed.
  if (source.step == ListedSource::Step::kSurvey && compared.plan->lines().empty())
    P2P_TRY(placement.url_copy->record({}, {}, {}));
  return compared;
}

}  // namespace p2p::copy
