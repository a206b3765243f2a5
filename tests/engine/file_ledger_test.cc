#include "engine/cache/file_ledger.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::engine;

TEST_CASE("shared files count once, and an eviction frees what it has promised") {
  Random random(1);
  FileLedger ledger(4096);
  std::map<ContentId, std::set<std::uint64_t>> model;  // file n has n * 1000 bytes
  const auto disk_bytes = [&](std::uint64_t block = 1) {
    std::set<std::uint64_t> files;
    std::uint64_t bytes = 0;
    for (const auto& [id, own] : model)
      for (const std::uint64_t file : own)
        bytes += files.insert(file).second ? (file * 1000 + block - 1) / block * block : 0;
    return bytes;
  };
  for (int step = 0; step < 2000; ++step) {
    ContentId changed;
    changed.bytes[0] = static_cast<std::uint8_t>(random.below(8));
    const auto index = std::make_shared<FileIndex>();
    model[changed].clear();
    for (std::uint64_t file = 1; file < 10; ++file)
      if (random.chance(0.3)) {
        model[changed].insert(file);
        index->push_back({file, file * 1000});
      }
    ledger.set(changed, index);
    if (random.chance(0.5)) ledger.unload(changed);
    for (const std::uint64_t file : model[changed])
      REQUIRE(
          std::cmp_equal(ledger.names_of(file), std::ranges::count_if(model, [&](const auto& each) {
                           return each.second.contains(file);
                         })));

    std::vector<Kept> kept;
    std::uint64_t sum = 0;
    for (const auto& [id, own] : model) {
      Kept one{id, 0, 0, static_cast<std::int64_t>(random.below(5)), 0, random.chance(0.2)};
      for (const std::uint64_t file : own) one.disk_bytes = one.bytes += file * 1000;
      sum += kept.emplace_back(one).bytes;
    }
    const std::uint64_t before = disk_bytes(), needed = random.below(3) * 1000;
    REQUIRE(sum - ledger.saved_bytes() == before);
    REQUIRE(before + ledger.padding_bytes() == disk_bytes(4096));
    count_shared_once(kept, ledger.groups());
    const auto victims = free_space(kept, {}, {.missing_bytes = needed, .free_bytes = 0});
    if (!victims) continue;
    for (const ContentId& id : *victims) {
      model.erase(id);
      ledger.set(id, nullptr);
    }
    REQUIRE(before - disk_bytes() >= needed);
  }
}

TEST_CASE("a search skips old versions, but no other folder of their name") {
  const bool is_mostly_shared = GENERATE(true, false);
  FileLedger ledger;
  RecentVersions recent;
  for (std::uint8_t number = 0; number < 2 * kMaxSearchedVersions; ++number) {
    ContentId id;
    id.bytes[0] = number;
    const IndexedFile common{100, is_mostly_shared ? 1'000'000u : 1u}, own{101u + number, 1000};
    ledger.set(id, std::make_shared<FileIndex>(FileIndex{common, own}));
    CHECK(recent.admits(ledger, id, "dist") ==
          (!is_mostly_shared || number < kMaxSearchedVersions));
  }
}
