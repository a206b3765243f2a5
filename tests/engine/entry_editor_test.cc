#include "engine/entry_editor.h"

#include <catch2/catch.hpp>
#include <deque>
#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

using namespace p2p;
using namespace p2p::engine;

namespace {

struct Transition {
  const char* name;
  bool (*applies)(const CacheEntry&);
  void (*apply)(EntryEditor&);
};

bool always(const CacheEntry&) { return true; }
bool is_incomplete(const CacheEntry& entry) { return !entry.is_complete(); }
// A download into a target ends, or puts its data in place, before anything else happens.
bool is_settled(const CacheEntry& entry) {
  return entry.record.target() == nullptr || entry.is_complete();
}

void seed(EntryEditor& edit) {
  EntryRecord record = edit.entry().record;
  record.kind = SeededPath{"/seeded"};
  edit.seed(record, nullptr);
}

const Transition kTransitions[] = {
    {"seed", [](const CacheEntry& entry) { return !entry.record.is_blob(); }, seed},
    {"look", always, [](EntryEditor& edit) { edit.begin_look(); }},
    {"find nothing", always, [](EntryEditor& edit) { edit.on_found({.partial_bytes = 1}); }},
    {"find all", is_settled,
     [](EntryEditor& edit) {
       const auto manifest = std::make_shared<Manifest>(blob_manifest(1, "file"));
       edit.on_found({.files = FileSet::open_at(manifest, {}, "file", {}, FileSet::Mode::kRead)});
     }},
    {"repair", [](const CacheEntry& entry) { return entry.is_complete(); },
     [](EntryEditor& edit) { edit.begin_repair(); }},
    {"download", is_incomplete, [](EntryEditor& edit) { edit.begin_download(false); }},
    {"download into a target",
     [](const CacheEntry& entry) { return !entry.is_complete() && !entry.is_repairing; },
     [](EntryEditor& edit) { edit.begin_download(true); }},
    {"end the download", always, [](EntryEditor& edit) { edit.end_download(); }},
    {"have it in the store", is_settled, [](EntryEditor& edit) { edit.on_downloaded(""); }},
    {"have it at a target", is_incomplete, [](EntryEditor& edit) { edit.on_downloaded("/got"); }},
    {"update a target", is_incomplete,
     [](EntryEditor& edit) {
       edit.use_target({"/got", std::nullopt, true});
     }},
    {"seal", is_settled, [](EntryEditor& edit) { edit.seal(7); }},
    {"copy", [](const CacheEntry& entry) { return entry.record.is_seeded(); },
     [](EntryEditor& edit) { edit.move_to_store(7); }},
    {"leave",
     [](const CacheEntry& entry) {
       return !entry.record.in_store() && entry.record.spare_paths.size() < 2;
     },
     [](EntryEditor& edit) { edit.leave_place(); }},
    {"use a spare", [](const CacheEntry& entry) { return !entry.record.spare_paths.empty(); },
     [](EntryEditor& edit) { edit.use_spare_path(false); }},
    {"swap with a spare",
     [](const CacheEntry& entry) {
       return entry.record.is_seeded() && !entry.record.spare_paths.empty();
     },
     [](EntryEditor& edit) { edit.use_spare_path(true); }},
    {"want all", always, [](EntryEditor& edit) { edit.set_intent(true, {}, {}); }},
    {"want a part", always,
     [](EntryEditor& edit) {
       edit.set_intent(false, {{{"a"}, {}}}, {});
     }},
    {"pin", always, [](EntryEditor& edit) { edit.on_request(true); }},
    {"unpin", always, [](EntryEditor& edit) { edit.unpin(kOperator); }},
    {"become transient", always, [](EntryEditor& edit) { edit.set_transient(true); }},
};

// Empty if the entry is valid.
std::string_view objection(const CacheEntry& entry, bool is_blob) {
  const EntryRecord& record = entry.record;
  if (record.is_seeded() && !entry.is_complete()) return "a seeded path is incomplete";
  if (record.target() != nullptr && record.target()->path.empty() == entry.is_complete())
    return "a target has its path exactly if it is complete";
  if (entry.is_repairing && (entry.is_complete() || !record.in_store()))
    return "a repair is complete, or outside the store";
  if (entry.is_complete() && !record.detached_parts.empty()) return "a complete entry wants a part";
  return record.is_blob() == is_blob ? "" : "a blob has become a content, or the reverse";
}

std::string state_of(const CacheEntry& entry) {
  return absl::StrCat(encode_record(entry.record), entry.is_repairing,
                      entry.former_target.value_or(TargetCopy()).path, entry.record.kind.index());
}

}  // namespace

TEST_CASE("every transition from every reachable entry keeps the invariants, and is saved") {
  const bool is_blob = GENERATE(false, true);
  std::string saved;
  EntryEditor first(
      {}, is_blob ? EntryKind(StoredBlob()) : StoredContent(),
      [&](const CacheEntry& entry, const OnDone&) { saved = encode_record(entry.record); });
  std::deque<std::pair<EntryEditor, std::vector<std::string>>> open{{first, {}}};
  std::set<std::string> seen, taken;
  for (; !open.empty(); open.pop_front())
    for (const Transition& transition : kTransitions) {
      auto [edit, history] = open.front();
      if (!transition.applies(edit.entry())) continue;
      history.emplace_back(transition.name);
      taken.insert(transition.name);
      saved = encode_record(edit.entry().record);
      transition.apply(edit);
      edit.flush();
      INFO(absl::StrJoin(history, ", "));
      REQUIRE(objection(edit.entry(), is_blob) == "");
      REQUIRE(saved == encode_record(edit.entry().record));
      if (seen.insert(state_of(edit.entry())).second) open.emplace_back(edit, history);
    }
  // A blob is never seeded.
  CHECK(taken.size() == std::size(kTransitions) - (is_blob ? 4 : 0));
}

TEST_CASE("an entry is saved only if its record has changed") {
  unsigned saves = 0;
  EntryEditor edit({}, {}, [&](const CacheEntry&, const OnDone&) { ++saves; });
  edit.load({{.used_at = 9}}, false, 5);
  CHECK(edit.entry().record.used_at == 5);
  edit.set_access(edit.entry().record);
  edit.set_stored(1);
  edit.end_download();
  edit.flush();
  CHECK(saves == 0);
  edit.set_access({.trackers = {{"tracker", 1}}});
  edit.flush();
  edit.flush();
  CHECK(saves == 1);
}
