#include "content/file_cuts.h"

#include <catch2/catch.hpp>

#include "absl/strings/str_format.h"
#include "base/random.h"
#include "content/byte_runs.h"
#include "content/outline.h"
#include "content/zeros.h"
#include "crypto/digest.h"
#include "tests/content/memory_content.h"
#include "tests/content/support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

Manifest with_cuts(std::vector<Entry> entries) {
  Manifest manifest = folder_of(std::move(entries));
  manifest.cuts = cut_at_files(manifest.entries, manifest.chunk_bytes);
  return with_hashes(std::move(manifest));
}

std::vector<Entry> files_of_mixed_sizes(Random& random, std::size_t count) {
  std::vector<Entry> entries(count);
  for (std::size_t i = 0; i < count; ++i)
    entries[i] =
        file(absl::StrFormat("%04u", i), random.below(std::uint64_t{1} << random.below(20)));
  return entries;
}

}  // namespace

TEST_CASE("the rule of the cuts stays, since content ids depend on it") {
  std::vector<Entry> entries = {file("a", 10), file("b", 32768), file("c", 140'000)};
  for (char name = 'd'; name < 'n'; ++name) entries.push_back(file({name}, 10'000));
  CHECK(cut_at_files(entries, kMinChunkBytes).lengths() ==
        std::vector<std::uint32_t>{10, 32768, 65536, 65536, 8928, 30000, 20000, 50000});
}

TEST_CASE("a layout with cuts finds the chunks of any bytes") {
  Random random(5);
  for (int round = 0; round < 50; ++round) {
    const Layout layout = with_cuts(files_of_mixed_sizes(random, 60)).layout();
    REQUIRE(layout.has_valid_cuts());
    const auto border =
        layout.offset_of(static_cast<ChunkIndex>(random.below(layout.chunk_count())));
    const std::uint64_t from = random.chance(0.5) ? border : random.below(layout.total_bytes);
    const std::uint64_t to = from + 1 + random.below(layout.total_bytes - from);

    const auto touching = layout.chunks_touching(from, to), within = layout.chunks_within(from, to);
    for (ChunkIndex i = 0; i < layout.chunk_count(); ++i) {
      const std::uint64_t first = layout.offset_of(i), end = layout.end_of(i);
      REQUIRE((layout.chunk_at(first) == i && layout.chunk_at(end - 1) == i));
      REQUIRE((i >= touching.first && i < touching.second) == (first < to && end > from));
      REQUIRE((i >= within.first && i < within.second) == (first >= from && end <= to));
    }
  }
}

TEST_CASE("a folder that fits with equal chunks fits with cuts") {
  Random random(6);
  const Manifest manifest = folder_of(files_of_mixed_sizes(random, 500));
  const std::size_t equal = manifest.layout().chunk_count();
  REQUIRE(cut_at_files(manifest.entries, kMinChunkBytes).lengths().size() > equal + 30);
  for (const std::size_t limit : {equal, equal + 30}) {
    Layout layout = manifest.layout();
    layout.cuts = cut_at_files(manifest.entries, kMinChunkBytes, limit);
    CHECK((layout.has_valid_cuts() && layout.chunk_count() <= limit));
  }
}

TEST_CASE("chunk lengths must fit the content") {
  Manifest manifest = folder_of({file("a", kMinChunkBytes + 1)});
  const auto accepts = [&](const std::vector<std::uint32_t>& lengths) {
    manifest.cuts.emplace(lengths);
    return decode_manifest(encode_manifest(with_hashes(manifest))).has_value();
  };
  CHECK(accepts({1, kMinChunkBytes}));
  CHECK_FALSE(accepts({kMinChunkBytes + 1}));
  CHECK_FALSE(accepts({1, 0, kMinChunkBytes}));
  CHECK_FALSE(accepts({2, kMinChunkBytes}));
  CHECK_FALSE(accepts({kMinChunkBytes}));
  manifest = single_file("a", 2);
  CHECK_FALSE(accepts({1, 1}));
}

TEST_CASE("version 4 takes any Linux name, but none that leaves the target") {
  using namespace std::string_literals;
  for (const char* name : {"caf\xe9", "Icon\r", "a\nb/\x1b[2J", "C:"}) {
    const Manifest manifest = with_cuts({symlink_to(name, name)});
    CHECK((version_of(manifest) == 4 &&
           decode_manifest(encode_manifest(manifest)).value() == manifest));
    CHECK(first_colliding_paths(manifest).first.empty());
    CHECK_FALSE(may_have_private_entries(encode_manifest(manifest)));
    CHECK_FALSE(validate_manifest(folder_of(manifest.entries)));
  }
  for (const std::string& path : {".."s, "a/../b"s, "/a"s, "a//b"s, "."s, "..\0a"s, ""s})
    CHECK_FALSE(validate_manifest(with_cuts({file(path, 1)})));
  CHECK_FALSE(validate_manifest(with_cuts({symlink_to("a", "b\0"s)})));
  CHECK_FALSE(validate_manifest(with_cuts({symlink_to("\xff", "/"), file("\xff/a", 1)})));
}

TEST_CASE("chunks of zeros are recognised at any length") {
  Random random(7);
  Manifest manifest = with_cuts(files_of_mixed_sizes(random, 60));
  Bitfield zeros(manifest.layout().chunk_count());
  for (ChunkIndex i = 0; i < zeros.size(); i += 2) {
    manifest.chunk_hashes[i] = zero_chunk_digest(manifest.layout().length_of(i));
    zeros.set(i);
  }
  CHECK((zero_chunks(manifest) == zeros));
}

TEST_CASE("runs are limited by closing the shortest gaps, and by leaving out the end") {
  const ByteRuns runs = {{0, 10}, {30, 10}, {45, 5}, {100, 10}};
  CHECK((limited_runs(runs, 4, 100) == runs));
  CHECK((limited_runs(runs, 3, 100) == ByteRuns{{0, 10}, {30, 20}, {100, 10}}));
  CHECK((limited_runs(runs, 4, 15) == ByteRuns{{0, 10}, {30, 5}}));
  CHECK((runs_outside({{45, 5}, {0, 10}, {5, 35}}, 60) == ByteRuns{{40, 5}, {50, 10}}));
}

TEST_CASE("an outline of ranges has only their groups, and may be answered by the whole") {
  Random random(8);
  std::string text(1'000'000, ' ');
  for (char& byte : text) byte = static_cast<char>(random.below(256));
  const MemoryContent content(text);
  const ByteRuns ranges = {{7, 200'000}, {600'000, 100'000}};

  const Outline made = make_outline(content.layout(), content, {}, ranges).value();
  const Outline read = decode_outline(encode_outline(made), text.size(), ranges).value();
  CHECK((read.starts == made.starts && read.scope == outline_scope(ranges)));
  for (std::size_t i = 0; i < read.groups.size(); ++i)
    CHECK(segment_hash(bytes_of(text).subspan(read.starts[i], read.groups[i].bytes)) ==
          read.groups[i].hash);

  const Bytes whole = encode_outline(make_outline(content.layout(), content, {}).value());
  CHECK(decode_outline(whole, text.size(), ranges)->scope == 0);
  CHECK_FALSE(decode_outline(encode_outline(made), text.size()));
  CHECK_FALSE(
      decode_outline(encode_outline(made), text.size(), {{7, 199'999}, {600'000, 100'001}}));
}
