// Downloads of a part of a content, and what is added to them later.
#include <catch2/catch.hpp>

#include "content/part.h"
#include "storage/download/part_record.h"
#include "storage/download/store.h"
#include "tests/storage/disk_support.h"
#include "tests/storage/volume.h"
#include "tests/support/failing_stats.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

namespace {

Result<std::unique_ptr<Store>> try_open_part(const Sample& sample, const fs::path& target,
                                             std::optional<PartPatterns> part,
                                             bool overwrite = false) {
  StoreOptions options;
  options.part = std::move(part);
  options.overwrite = overwrite;
  return Store::open(sample.manifest, sample.id, target, options);
}

// Writes `most` of the chunks that are wanted and not there; all, and the store is done.
void fetch(const Sample& sample, const fs::path& target, std::optional<PartPatterns> part,
           ChunkIndex most = UINT32_MAX, bool overwrite = false) {
  auto store = try_open_part(sample, target, std::move(part), overwrite);
  INFO((store ? "" : store.error().message));
  REQUIRE(store);
  Bitfield wanted(sample.count(), true);
  if (const Part* chosen = (*store)->part()) wanted = chosen->chunks(*sample.manifest);
  ChunkIndex written = 0;
  for (ChunkIndex i = wanted.next_set(0); i < wanted.size(); i = wanted.next_set(i + 1)) {
    if ((*store)->resumed().test(i)) continue;
    if (written++ == most) return;
    succeed((*store)->write_chunk(i, sample.chunks[i]));
  }
  succeed((*store)->commit());
}

// By what its record tells. The chunks that it has whole match; do the others' ends?
bool has_its_ends(const Sample& sample, const fs::path& target) {
  const auto record = PartRecord::find(target);
  REQUIRE(record);
  const auto files = FileSet::open(sample.manifest, target, FileSet::Mode::kRead);
  REQUIRE(files);
  const std::vector<Part> parts = record->parts_of(*sample.manifest);
  bool matches = true;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const auto ends = hash_ends(*sample.manifest, parts[i], **files);
    matches &= ends && *ends == record->fetches[i].ends;
  }
  return matches;
}

// Of the files that match, the links and the empty folders, with the folders that lead there.
Snapshot part_of(const fs::path& source, const Sample& sample,
                 const std::vector<PartPatterns>& parts) {
  const Snapshot all = snapshot(source);
  Snapshot part{{"", "folder"}};
  for (const PartPatterns& patterns : parts) {
    const auto chosen = choose_part(*sample.manifest, patterns);
    if (!chosen) continue;
    for (std::size_t i = 0; i < chosen->chosen.size(); ++i) {
      if (!chosen->chosen[i]) continue;
      for (fs::path path = sample.manifest->entries[i].path; !path.empty();
           path = path.parent_path())
        part[path.string()] = all.at(path.string());
    }
  }
  return part;
}

fs::path make_models(const TempFolder& temp) {
  const fs::path source = temp / "models";
  write_file(source / "config.json", "{}");
  write_file(source / "deep/er/tokens.json", random_text(70'000, 1));
  write_file(source / "deep/weights-1", random_text(200'000, 2));
  write_file(source / "deep/weights-2", random_text(200'001, 3), true);
  write_file(source / "none.json", "");
  fs::create_directories(source / "empty/folder");
  fs::create_symlink("weights-1", source / "deep/latest");
  return source;
}

}  // namespace

TEST_CASE("a part has what matches and nothing else, and is remembered beside it") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns json{{"*.json"}, {}};
  fetch(sample, temp / "out", json);
  CHECK(snapshot(temp / "out") == part_of(source, sample, {json}));
  CHECK_FALSE(is_there(partial_of(temp / "out")));
  const auto record = PartRecord::find(temp / "out");
  REQUIRE(record);
  CHECK(record->content == sample.id);
  REQUIRE(record->fetches.size() == 1);
  CHECK(record->fetches[0].patterns == json);
  // The same again has nothing to do.
  fetch(sample, temp / "out", json, 0);
  CHECK(snapshot(temp / "out") == part_of(source, sample, {json}));
}

TEST_CASE("an I/O error does not leave the fragment of an unselected file in a part") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns json{{"*.json"}, {}};
  {
    const auto store = try_open_part(sample, temp / "out", json);
    REQUIRE(store);
    write_missing(**store, sample);
    const FailingStats failing("weights-1");
    CHECK_THAT(error_of((*store)->commit()).message, Catch::Contains("Input/output error"));
    CHECK_FALSE(is_there(temp / "out"));
  }
  fetch(sample, temp / "out", json);
  CHECK(snapshot(temp / "out") == part_of(source, sample, {json}));
}

TEST_CASE("more patterns add to a part, and everything makes it whole") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns json{{"*.json"}, {}}, first{{"weights*", "latest"}, {"*-2"}};
  fetch(sample, temp / "out", json);
  write_file(temp / "out/own notes", "kept");
  fetch(sample, temp / "out", first);
  Snapshot expected = part_of(source, sample, {json, first});
  expected["own notes"] = describe(temp / "out/own notes");
  CHECK(snapshot(temp / "out") == expected);
  CHECK(PartRecord::find(temp / "out")->fetches.size() == 2);
  CHECK(has_its_ends(sample, temp / "out"));
  const bool by_patterns = GENERATE(false, true);
  fetch(sample, temp / "out", by_patterns ? std::optional(PartPatterns{{"*"}, {}}) : std::nullopt);
  expected = snapshot(source);
  expected["own notes"] = describe(temp / "out/own notes");
  CHECK(snapshot(temp / "out") == expected);
  CHECK_FALSE(PartRecord::find(temp / "out"));
}

TEST_CASE("what was removed from a part comes back, and what was changed stays") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns json{{"*.json"}, {}};
  fetch(sample, temp / "out", json);
  fs::remove(temp / "out/config.json");
  fetch(sample, temp / "out", json);
  CHECK(snapshot(temp / "out") == part_of(source, sample, {json}));
  write_file(temp / "out/config.json", "{\"mine\": true}");
  const Error changed = error_of(try_open_part(sample, temp / "out", json));
  CHECK(changed.code == ErrorCode::kExists);
  CHECK(contains(changed.message, "config.json has changed since it was fetched; move it away"));
  write_file(temp / "out/deep/weights-1", "mine");
  const Error in_the_way =
      error_of(try_open_part(sample, temp / "out", PartPatterns{{"weights-1"}, {}}));
  CHECK(in_the_way.code == ErrorCode::kExists);
  CHECK(contains(in_the_way.message, "deep/weights-1 already exists"));
  CHECK(read_file(temp / "out/deep/weights-1") == "mine");
}

TEST_CASE("a folder that no part was fetched to is refused, and so is one of another content") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns json{{"*.json"}, {}};
  write_file(temp / "out/mine", "mine");
  CHECK(error_of(try_open_part(sample, temp / "out", json)).code == ErrorCode::kExists);
  write_file(source / "config.json", "{\"new\": 1}");
  const Sample next = sample_of(source);
  fetch(sample, temp / "part", json);
  CHECK(error_of(try_open_part(next, temp / "part", json)).code == ErrorCode::kExists);
  // Replaced, it is the next one's.
  fetch(next, temp / "part", json, UINT32_MAX, true);
  CHECK(snapshot(temp / "part") == part_of(source, next, {json}));
  CHECK(PartRecord::find(temp / "part")->content == next.id);
  fetch(next, temp / "part", std::nullopt, UINT32_MAX, true);
  CHECK(snapshot(temp / "part") == snapshot(source));
  CHECK_FALSE(PartRecord::find(temp / "part"));
}

TEST_CASE("a part that was interrupted goes on, and leaves out what a whole fetch had begun") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns weights{{"weights-*"}, {}};
  fetch(sample, temp / "out", std::nullopt, 5);
  fetch(sample, temp / "out", weights, 1);
  fetch(sample, temp / "out", weights);
  CHECK(snapshot(temp / "out") == part_of(source, sample, {weights}));
}

TEST_CASE("random parts, one after another and interrupted, are what all their patterns choose") {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    INFO("seed " << seed);
    Random random(seed);
    const TempFolder temp;
    const fs::path source = temp / "source";
    for (std::size_t i = 0; i < 12; ++i) {
      std::string path;
      for (std::size_t depth = 1 + random.below(3); depth > 0; --depth)
        path += std::string(1, static_cast<char>('a' + random.below(3))) + (depth > 1 ? "/" : "");
      path += std::to_string(i) + ".f";
      write_file(source / path, random_text(random.below(4) * 40'000, seed * 100 + i));
    }
    const Sample sample = sample_of(source);
    std::vector<PartPatterns> parts;
    for (int round = 0; round < 4; ++round) {
      PartPatterns part{{std::to_string(random.below(10)) + "*",
                         "/" + std::string(1, static_cast<char>('a' + random.below(3)))},
                        {}};
      if (random.below(2) == 0) part.except = {"*" + std::to_string(random.below(10)) + ".f"};
      if (!choose_part(*sample.manifest, part)) continue;
      for (std::size_t interruptions = random.below(3); interruptions > 0; --interruptions)
        fetch(sample, temp / "out", part, static_cast<ChunkIndex>(random.below(3)));
      fetch(sample, temp / "out", part);
      parts.push_back(part);
      REQUIRE(snapshot(temp / "out") == part_of(source, sample, parts));
      if (PartRecord::find(temp / "out")) REQUIRE(has_its_ends(sample, temp / "out"));
    }
  }
}

TEST_CASE("a part record that is not whole, or not ours, is none") {
  const PartRecord record{ContentId{{7}},
                          {{{{"a b*", "-x"}, {"c"}}, Digest{{1}}}, {{{}, {"d"}}, Digest{{2}}}, {}}};
  const std::string text = record.encode();
  const auto read = PartRecord::decode(text);
  REQUIRE(read);
  CHECK(read->content == record.content);
  CHECK(read->fetches == record.fetches);
  CHECK_FALSE(PartRecord::decode(""));
  CHECK_FALSE(PartRecord::decode(text.substr(0, text.size() - 1)));
  CHECK_FALSE(PartRecord::decode("p2p part 2" + text.substr(10)));
  CHECK_FALSE(PartRecord::decode(text + "also this\n"));
  Random random(5);
  for (int i = 0; i < 2000; ++i) {
    std::string harmed = text;
    harmed[random.below(harmed.size())] = static_cast<char>(random.below(256));
    harmed.resize(harmed.size() - random.below(3));
    if (const auto other = PartRecord::decode(harmed)) CHECK(other->encode() == harmed);
  }
}

TEST_CASE("a part goes into a volume, and more of it later") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const Volume volume(temp / "volume");
  if (!volume) return skip("no file system can be mounted here");
  const PartPatterns json{{"*.json"}, {}}, links{{"latest"}, {}};
  fetch(sample, temp / "volume", json);
  fetch(sample, temp / "volume", links);
  Snapshot found = snapshot(temp / "volume");
  CHECK(found.erase(".volume.p2p-part") == 1);
  CHECK(found == part_of(source, sample, {json, links}));
  fetch(sample, temp / "volume", std::nullopt);
  CHECK(snapshot(temp / "volume") == snapshot(source));
}

TEST_CASE("from its end on a part gives the chunks that hold nothing else") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  auto store = try_open_part(sample, temp / "out", PartPatterns{{"weights-1"}, {}});
  REQUIRE(store);
  const Bitfield wanted = (*store)->part()->chunks(*sample.manifest), dropped = (*store)->dropped();
  for (ChunkIndex i = wanted.next_set(0); i < wanted.size(); i = wanted.next_set(i + 1))
    succeed((*store)->write_chunk(i, sample.chunks[i]));
  succeed((*store)->commit());
  std::size_t kept = 0;
  for (ChunkIndex i = wanted.next_set(0); i < wanted.size(); i = wanted.next_set(i + 1)) {
    Bytes bytes(sample.chunks[i].size());
    const bool reads = (*store)->read(i, 0, bytes) && bytes == sample.chunks[i];
    CHECK(reads != dropped.test(i));
    kept += reads;
  }
  CHECK(kept >= 2);
}

TEST_CASE("each byte of a part is in a chunk that it has whole, or in its ends") {
  const TempFolder temp;
  const fs::path source = make_models(temp);
  const Sample sample = sample_of(source);
  const PartPatterns some{{"*.json", "weights-1"}, {"config.json"}};
  fetch(sample, temp / "out", some);
  const Part part = PartRecord::find(temp / "out")->part_of(*sample.manifest);
  const Bitfield whole = whole_chunks(*sample.manifest, part);
  CHECK(whole.count() > 0);
  CHECK(files_with_ends(*sample.manifest, part) ==
        std::vector<std::string>{"deep/er/tokens.json", "deep/weights-1"});
  Random random(3);
  for (int i = 0; i < 40; ++i) {
    const fs::path file = temp / "out" / (i % 2 == 0 ? "deep/weights-1" : "deep/er/tokens.json");
    const std::string good = read_file(file);
    std::string harmed = good;
    harmed[i < 4 ? (i < 2 ? 0 : good.size() - 1) : random.below(good.size())] ^= 1;
    write_file(file, harmed);
    const auto files = FileSet::open(sample.manifest, temp / "out", FileSet::Mode::kRead);
    REQUIRE(files);
    const auto right = check_chunks(*sample.manifest, **files, whole, {});
    REQUIRE(right);
    CHECK((*right == whole) != has_its_ends(sample, temp / "out"));
    write_file(file, good);
  }
}
