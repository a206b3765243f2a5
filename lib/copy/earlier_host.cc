#include "copy/earlier_host.h"

#include <algorithm>

namespace p2p::copy {
namespace {

Error unsafe_with_earlier(const std::string& fault, const char* other_way) {
  return io_error(Cause::kUnsupported, "it can run only its own p2p 0.8.0, which ", fault,
                  "; upgrade p2p there, or ", other_way);
}

bool may_replace_copies(const FetchJob& job, const Round& round) {
  return job.placement.updates || job.overwrite || round.number > 0;
}

}  // namespace

// It reports no more than that some files are open.
Status check_earlier_source(const Seeding& source, const SeedJob& seed, const FetchJob& job) {
  const Round& round = source.round;
  const bool may_replace_text = !round.open_text.empty() && may_replace_copies(job, round);
  if (seed.as_is || (round.half_saved.empty() && !may_replace_text)) return {};

  const auto& [path, bytes] = *(may_replace_text ? round.open_text : round.half_saved).begin();
  return unsafe_with_earlier(
      "cannot tell whether " + (path.empty() ? source.name : path) + " is half written",
      "pass --as-is");
}

Status check_earlier_host(const EarlierHost& host, const Seeding& source, bool is_source_earlier,
                          const FetchJob& job) {
  if (!source.round.open_files.empty() && may_replace_copies(job, source.round)) {
    const std::string& path = source.round.open_files.front().path;
    return unsafe_with_earlier("could replace a whole copy of " +
                                   (path.empty() ? source.name : path) +
                                   " by one that is still being written",
                               "pass --as-is");
  }
  if (job.same_owner) return {};

  const auto is_its_group = [&](std::uint32_t id) {
    const auto named = source.groups.find(id);
    const bool are_named =
        named != source.groups.end() && !named->second.empty() && !host.group_name.empty();
    return are_named ? named->second == host.group_name : id == host.group;
  };
  if (is_source_earlier)
    return unsafe_with_earlier("could open the copy to another group, like the p2p of the source",
                               "on the source's host");
  if (std::ranges::all_of(source.favored_groups, is_its_group)) return {};
  return unsafe_with_earlier(
      "would give the group permissions of " + source.name + " to another group",
      "run `chmod -R g=o` on the source");
}

}  // namespace p2p::copy
