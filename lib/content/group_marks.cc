#include "content/group_marks.h"

#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "content/private_entries.h"

namespace p2p {
namespace {

constexpr char kGroupMarksStart[] = "!/.p2p-group/";

// The runs alternate, and the first is the group's.
Audience audience_of_run(std::size_t run) {
  return run % 2 == 0 ? Audience::kGroup : Audience::kOwner;
}

}  // namespace

std::string encode_group_marks(const Manifest& manifest) {
  std::vector<std::uint32_t> runs = {0};
  for_each_mark(manifest, [&](Audience mark) {
    if (mark != audience_of_run(runs.size() - 1)) runs.push_back(0);
    ++runs.back();
  });

  if (runs.size() % 2 == 0) runs.pop_back();
  return runs.back() == 0 ? "" : absl::StrCat(kGroupMarksStart, absl::StrJoin(runs, "-"));
}

bool apply_group_marks(std::string_view pattern, Manifest& manifest) {
  if (!pattern.starts_with(kGroupMarksStart)) return false;
  const std::string list(pattern.substr(sizeof kGroupMarksStart - 1));
  std::vector<std::uint32_t> runs;
  for (const absl::string_view text : absl::StrSplit(list, '-'))
    if (!absl::SimpleAtoi(text, &runs.emplace_back())) return false;

  std::size_t run = 0;
  for_each_mark(manifest, [&](Audience& mark) {
    while (run < runs.size() && runs[run] == 0) ++run;
    if (run == runs.size()) return;
    --runs[run];
    mark = audience_of_run(run);
  });
  if (encode_group_marks(manifest) == pattern) return true;

  set_all_marks(manifest, Audience::kOwner);
  return false;
}

}  // namespace p2p
