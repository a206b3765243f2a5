#include "engine/siblings/heard_tables.h"

#include <algorithm>
#include <utility>

namespace p2p::engine {
namespace {

// Either side may be far longer than the other, so both advance by searching.
std::map<std::size_t, std::uint64_t> offsets_in(const ObjectTable& table,
                                                const WantedObjects& wanted) {
  std::map<std::size_t, std::uint64_t> found;
  auto listed = table.offsets.begin();
  for (auto object = wanted.begin(); object != wanted.end() && listed != table.offsets.end();) {
    if (object->first < listed->first)
      object = wanted.lower_bound(listed->first);
    else if (listed->first < object->first)
      listed =
          std::lower_bound(listed, table.offsets.end(), std::pair(object->first, std::uint64_t{0}));
    else
      found.emplace(object++->second, listed->second);
  }
  return found;
}

}  // namespace

void HeardTables::add(ObjectTable table, const Endpoint& sender, Time now) {
  if (table.offsets.empty()) return;
  const ContentId blob = table.content();

  // Some hosts of a blob may have finished it, or have had more space in their notes.
  if (const auto known = tables_.find(blob); known != tables_.end()) {
    const ObjectTable& earlier = *known->second.table;
    if (earlier.edition == table.edition && earlier.started <= table.started &&
        earlier.offsets.size() >= table.offsets.size()) {
      if (earlier.started == table.started) known->second = {known->second.table, sender, now};
      return;
    }
  }

  forget(blob);
  if (objects_ + table.offsets.size() > kMaxHeardObjects) *this = {};
  objects_ += table.offsets.size();
  std::ranges::sort(table.offsets);
  tables_[blob] = {std::make_shared<const ObjectTable>(std::move(table)), sender, now};
}

void HeardTables::forget(const ContentId& blob) {
  if (const auto known = tables_.extract(blob)) objects_ -= known.mapped().table->offsets.size();
}

void HeardTables::forget_before(Time time) {
  std::erase_if(tables_, [&](const auto& each) {
    if (each.second.heard_at >= time) return false;
    objects_ -= each.second.table->offsets.size();
    return true;
  });
}

std::vector<TableMatch> HeardTables::find(const WantedObjects& wanted, Time since) const {
  std::vector<TableMatch> matches;
  for (const auto& [blob, heard] : tables_) {
    if (heard.heard_at < since) continue;
    if (auto offsets = offsets_in(*heard.table, wanted); !offsets.empty())
      matches.push_back({heard, std::move(offsets)});
  }
  return matches;
}

}  // namespace p2p::engine
