#include "engine/cache/superseded.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "engine/large_content.h"

namespace p2p::engine {
namespace {

// A record does not tell where other users keep their files.
std::uint64_t place_at(const std::string& path) {
  return get_u64(chunk_digest(bytes_of(path)).bytes.data());
}

// The update of a prefix may store only the changed objects, and leave the others to earlier
// entries.
bool lends_to(const Transfer& earlier, const Transfer& later) {
  return later.consumers().any(
      [data = earlier.data_path()](const Consumer& each) { return each.lenders.count(data) > 0; });
}

}  // namespace

void on_placed(Contents& contents, const ContentId& id, const std::string& path, bool replaces,
               const Requester& user) {
  Transfer* const placed = contents.get(id);
  if (placed == nullptr || !contents.is_visible(id, user)) return;
  const std::uint64_t place = place_at(path);
  placed->edit().add_place(place, kMaxPlaces);
  if (!replaces) return;

  const std::string series = absl::StrCat("target ", place);
  std::vector<Transfer*> replaced, bases;
  for (const auto& [other, transfer] : contents.all()) {
    const EntryRecord& record = transfer->entry().record;
    const bool is_served_there = record.target() != nullptr && record.target()->path == path;
    const bool is_there = is_served_there || std::ranges::count(record.places, place) > 0;
    if (other == id || (!is_there && record.base.series != series)) continue;
    if (contents.is_visible(other, user) && !lends_to(*transfer, *placed))
      (is_there ? replaced : bases).push_back(transfer.get());
  }
  if (replaced.empty()) return;

  for (Transfer* const base : bases) base->edit().set_base({});
  const auto* const last = std::ranges::max(
      replaced, {}, [](const Transfer* each) { return each->entry().record.added; });
  for (Transfer* const transfer : replaced) {
    transfer->edit().remove_place(place);
    if (transfer == last && transfer->entry().record.bytes < large_bytes())
      transfer->edit().set_base({series});
    transfer->supersede(path);
  }
}

void on_pinned(Contents& contents, const std::string& owner, std::uint64_t release) {
  if (release <= kListedReleases) return;
  for (const auto& [id, transfer] : contents.all())
    if (const DeltaBase& base = transfer->entry().record.base;
        base.series == owner && base.release <= release - kListedReleases)
      transfer->edit().set_base({});
}

void on_unpinned(Transfer& transfer, const std::string& owner, std::uint64_t release) {
  if (release > 0) transfer.edit().set_base({owner, release});
  if (release > 0 || owner.starts_with(kFolderOwner)) transfer.supersede();
}

}  // namespace p2p::engine
