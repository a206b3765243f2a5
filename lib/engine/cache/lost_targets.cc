#include "engine/cache/lost_targets.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/hex_id.h"
#include "engine/cache/cache.h"

namespace p2p::engine {

LostTargets::LostTargets(net::Loop& loop, Cache& cache)
    : cache_(cache),
      file_(loop, cache.catalog()->folder() / "lost",
            kMaxLostTargets * (2 * ContentId::kSize + 1)) {
  file_.load([this](std::string_view text) -> Status {
    for (const absl::string_view line :
         absl::StrSplit(absl::string_view(text.data(), text.size()), '\n', absl::SkipEmpty())) {
      const auto id = id_of_hex<ContentId>(std::string(line));
      if (!id) return malformed_error("not a content id");
      ids_.push_back(*id);
    }
    return {};
  });
}

void LostTargets::add(const ContentId& id) {
  std::erase(ids_, id);
  ids_.push_back(id);
  while (ids_.size() > kMaxLostTargets) ids_.pop_front();

  std::string text;
  for (const ContentId& each : ids_) absl::StrAppend(&text, each.hex(), "\n");
  cache_.write(file_, std::move(text));
}

bool LostTargets::contains(const ContentId& id) const { return std::ranges::count(ids_, id) > 0; }

}  // namespace p2p::engine
