// Which bytes of an older version become the prefix of a chunk.
#include "storage/reuse/prefix_plan.h"

#include <catch2/catch.hpp>
#include <set>

#include "storage/reuse/file_pairs.h"
#include "tests/content/programs.h"

using namespace p2p;
using namespace p2p::test;

namespace {

struct PlannedUpdate {
  PlannedUpdate(const MemoryFolder::Files& old_files, const MemoryFolder::Files& new_files,
                const std::vector<ReusePlan::Known>& known = {})
      : old(old_files),
        next(new_files),
        plan({older, Bitfield(next.data->layout().chunk_count()), known, estimated_size}) {}

  // As an entropy coder would make it, roughly.
  static std::size_t estimated_size(const Bytes& data) {
    return std::set(data.begin(), data.end()).size() < 64 ? data.size() / 2 : data.size();
  }
  // Whether the chunk that has this byte of the new content has these old bytes in its prefix.
  bool offers(std::size_t offset, std::string_view old_bytes) const {
    const auto prefix = plan.load(next.data->layout().chunk_at(offset));
    return prefix && text_of(*prefix).find(old_bytes) != std::string_view::npos;
  }

  const MemoryFolder old, next;
  const std::shared_ptr<OlderFiles> older =
      std::make_shared<OlderFiles>(next.manifest, old.as_older());
  const PrefixPlan plan;
};

}  // namespace

TEST_CASE("a prefix follows a file that has grown or shrunk evenly") {
  const std::string shorter = program(4'000'000, 1);
  std::string longer;
  for (std::size_t at = 0; at < shorter.size(); at += 1000)
    longer += shorter.substr(at, 1000) + std::string(200, '.');

  const PlannedUpdate grown({{"a", shorter}}, {{"a", longer}});
  const PlannedUpdate shrunk({{"a", longer}}, {{"a", shorter}});
  for (std::size_t i = 0; i < 4000; i += 37) {
    CHECK(grown.offers(i * 1200, shorter.substr(i * 1000, 100)));
    CHECK(shrunk.offers(i * 1000, shorter.substr(i * 1000, 100)));
  }
  CHECK(bytes_of_runs(grown.plan.covered()) == longer.size());
}

TEST_CASE("common runs say where a prefix lies after an insertion or a move") {
  constexpr std::size_t kPart = 1'000'000, kRun = 20'000;
  const std::string first = program(kPart, 1), second = program(kPart, 2);
  const std::string changed = second.substr(0, kRun) + recompiled(second.substr(kRun));

  const PlannedUpdate inserted({{"a", first + second}},
                               {{"a", first + program(kPart, 3) + changed}},
                               {{0, kPart, {0, 0}}, {2 * kPart, kRun, {0, kPart}}});
  const PlannedUpdate moved({{"a", first + second}}, {{"a", changed + first}},
                            {{0, kRun, {0, kPart}}, {kPart, kPart, {0, 0}}});
  for (std::size_t at = kRun; at < kPart / 2; at += 30'000) {
    CHECK(inserted.offers(2 * kPart + at, second.substr(at, 100)));
    CHECK(moved.offers(at, second.substr(at, 100)));
  }
  CHECK(inserted.plan.find(inserted.next.data->layout().chunk_at(kPart * 3 / 2)) == nullptr);
}

TEST_CASE("short, new and incompressible files are no prefix") {
  Random random(1);
  std::string noise(200'000, '\0');
  for (char& byte : noise) byte = static_cast<char>(random.next());
  const std::string secret = program(kMinPrefixFileBytes - 1, 1),
                    source = program(kMinPrefixFileBytes, 2);

  const PlannedUpdate update(
      {{"a", secret}, {"b", source}, {"z", noise}},
      {{"a", secret}, {"b", source}, {"new", program(100'000, 3)}, {"z", recompiled(noise)}});
  REQUIRE(update.plan.chunks().size() == 1);
  CHECK(text_of(update.plan.load(0).value()) == source);
}

TEST_CASE("no prefix is read from older files that have changed, fail, or are closed") {
  const std::string text = program(100'000, 1);
  const PlannedUpdate update({{"a", text}}, {{"a", recompiled(text)}});
  REQUIRE(update.plan.load(0));
  SECTION("changed") { update.old.data->text()[5] = '!'; }
  SECTION("failing") { update.old.data->fail(); }
  SECTION("closed") { update.older->close(); }
  CHECK_FALSE(update.plan.load(0));
}

TEST_CASE("a prefix has whole blocks within its limit, whatever is known") {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    MemoryFolder::Files before, after;
    std::uint64_t old_bytes = 1, new_bytes = 0;
    for (const char* name : {"a", "b", "c", "d"}) {
      const auto size = [&] { return random.below(random.chance(0.5) ? 5000 : 600'000); };
      old_bytes += before.emplace_back(name, std::string(size(), 'x')).second.size();
      new_bytes += after.emplace_back(name, std::string(size(), 'y')).second.size();
    }
    std::vector<ReusePlan::Known> known;
    for (std::uint64_t at = random.below(99'000); at + 9000 < new_bytes;
         at += 9000 + random.below(99'000))
      known.push_back({at, 1 + random.below(9000), {0, random.below(old_bytes)}});

    const PlannedUpdate update(before, after, known);
    for (const PrefixPlan::Chunk& chunk : update.plan.chunks()) {
      REQUIRE(update.plan.load(chunk.chunk).value().size() <=
              max_prefix_bytes(update.next.data->layout()));
      for (const PrefixSpan& span : chunk.spans)
        REQUIRE(run_of_span(span, before[span.entry].second.size()).value().bytes >=
                kMinPrefixFileBytes);
    }
  }
}

TEST_CASE("a file's predecessor may have another version or hash in its path") {
  const MemoryFolder old(
      {{"js/main.3f2a9c.js", "1"}, {"lib/x-1.2/libx.so.1.2", "22"}, {"y", "333"}}),
      next({{"js/main.b07e11.js", "4444"}, {"lib/x-1.10/libx.so.1.10", "4444"}, {"z", "4444"}});
  CHECK(find_predecessors(*next.manifest, *old.manifest) ==
        std::vector<ByteRun>{{0, 1}, {1, 2}, {}});
}
