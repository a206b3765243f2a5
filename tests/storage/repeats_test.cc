// Finding identical files, and planning a fetch that copies them.
#include <algorithm>
#include <catch2/catch.hpp>
#include <set>

#include "base/random.h"
#include "storage/reuse/repeat_plan.h"
#include "tests/content/memory_content.h"

using namespace p2p;
using namespace p2p::test;

namespace {

using Files = std::vector<std::string>;

std::string random_text(Random& random, std::size_t size) {
  std::string text(size + 8, 0);
  for (std::size_t at = 0; at < size; at += 8) {
    const std::uint64_t word = random.next();
    std::memcpy(&text[at], &word, sizeof(word));
  }
  text.resize(size);
  return text;
}

struct Tree {
  explicit Tree(const Files& files) {
    std::string all;
    for (const std::string& file : files) {
      manifest.entries.push_back({Entry::Kind::kFile, "", file.size(), ""});
      all += file;
    }
    for (const std::string& file : std::set(files.begin(), files.end())) distinct += file.size();
    content = std::make_shared<MemoryContent>(std::move(all));
    count = content->layout().chunk_count();
  }
  RepeatList list() const { return find_repeats(manifest, *content); }
  RepeatPlan::Chunks nothing_here() const {
    return {Bitfield(count), Bitfield(count, true), Bitfield(count, true)};
  }

  Manifest manifest;
  std::shared_ptr<MemoryContent> content;
  ChunkIndex count = 0;
  std::uint64_t distinct = 0;
};

struct Fetched {
  std::uint64_t bytes = 0;
  std::uint32_t rounds = 0, misfits = 0;
};

// Each round gets all chunks whose sources are here. The store has only zeros in other chunks.
Fetched fetch(const Tree& tree, const RepeatList& list, RepeatPlan::Chunks chunks) {
  const Layout layout = tree.content->layout();
  const auto store = std::make_shared<MemoryContent>(std::string(layout.total_bytes, 0));
  const auto right_bytes = [&](ChunkIndex chunk) {
    return tree.content->bytes().subspan(layout.offset_of(chunk), layout.length_of(chunk));
  };
  const auto keep = [&](ChunkIndex chunk) {
    std::ranges::copy(right_bytes(chunk), &store->text()[layout.offset_of(chunk)]);
    chunks.have.set(chunk);
  };
  for (ChunkIndex chunk = 0; chunk < tree.count; ++chunk)
    if (chunks.have.test(chunk)) keep(chunk);
  const RepeatPlan plan(tree.manifest, list, chunks, store);
  Fetched fetched;
  for (; chunks.missing.has_any_not_in(chunks.have); ++fetched.rounds) {
    std::vector<ChunkIndex> ready;
    for (ChunkIndex chunk = 0; chunk < tree.count; ++chunk)
      if (chunks.missing.test(chunk) && !chunks.have.test(chunk) &&
          std::ranges::all_of(plan.sources[chunk],
                              [&](ChunkIndex source) { return chunks.have.test(source); }))
        ready.push_back(chunk);
    REQUIRE_FALSE(ready.empty());
    for (const ChunkIndex chunk : ready) {
      const ByteView right = right_bytes(chunk);
      const PartialChunk* const partial = plan.reuse->partial_of(chunk);
      if (partial != nullptr || plan.reuse->whole().test(chunk)) {
        Bytes bytes(right.size());
        for (const ByteRange& range : partial ? partial->missing : std::vector<ByteRange>()) {
          std::ranges::copy(right.subspan(range.offset, range.bytes), &bytes[range.offset]);
          fetched.bytes += range.bytes;
        }
        REQUIRE(plan.reuse->fill(chunk, bytes).has_value());
        if (std::ranges::equal(bytes, right)) continue;
        ++fetched.misfits;
      }
      fetched.bytes += right.size();
    }
    std::ranges::for_each(ready, keep);
  }
  return fetched;
}

Files half_duplicates(Random& random, std::size_t count, std::size_t most_bytes) {
  Files files;
  for (std::size_t i = 0; i < count / 2; ++i)
    files.insert(files.end(), 2, random_text(random, random.below(most_bytes)));
  random.shuffle(files);
  return files;
}

}  // namespace

TEST_CASE("many names of one file, and a doubled subtree, are one run each") {
  Random random(1);
  const Tree links(Files(20, random_text(random, 300'000)));
  CHECK(links.list() == RepeatList{{1, 19, 1}});
  CHECK(fetch(links, links.list(), links.nothing_here()).bytes == links.distinct);

  Files files;
  for (int i = 0; i < 100; ++i) files.push_back(random_text(random, i % 7 == 3 ? 0 : 9000));
  const Files once = files;
  files.insert(files.end(), once.begin(), once.end());
  const Tree doubled(files);
  CHECK(doubled.list() == RepeatList{{100, 100, 100}});
  CHECK(fetch(doubled, doubled.list(), doubled.nothing_here()).bytes <= doubled.distinct + 4096);
}

TEST_CASE("files that differ anywhere are no repeats up to the compared size") {
  Random random(2);
  Files files(5, random_text(random, kMaxComparedBytes));
  files[1][0] ^= 1;
  files[2][100'000] ^= 1;
  files[3].back() ^= 1;
  Tree tree(files);
  CHECK(tree.list() == RepeatList{{4, 1, 4}});
  tree.content->fail();
  CHECK(tree.list().empty());
}

TEST_CASE("a list keeps its largest runs within the limit") {
  Files files;
  for (std::size_t i = 0; i < kMaxRepeatRuns + 10; ++i)
    files.insert(files.end(), 2, std::to_string(i));
  const RepeatList list = Tree(files).list();
  CHECK(list.size() == kMaxRepeatRuns);
  CHECK(list.front().first == 21);
  CHECK(std::ranges::is_sorted(list, {}, &RepeatRun::first));
}

TEST_CASE("random trees cost little more than their distinct bytes, in few rounds") {
  for (std::uint64_t seed = 0; seed < 6; ++seed) {
    Random random(seed);
    const Tree tree(half_duplicates(random, 2000 >> seed, 8000 << seed));
    const Fetched fetched = fetch(tree, tree.list(), tree.nothing_here());
    CHECK(fetched.misfits == 0);
    CHECK(fetched.bytes <= tree.distinct * 11 / 10);
    CHECK(fetched.rounds <= kMaxRepeatDepth + 1);
  }
}

TEST_CASE("a chain of chunks that each need the one before is cut") {
  Random random(3);
  Files files;
  for (int i = 0; i < 200; ++i) files.insert(files.end(), 2, random_text(random, 32'768));
  files.erase(files.begin());
  const Tree tree(files);
  const Fetched fetched = fetch(tree, tree.list(), tree.nothing_here());
  CHECK(fetched.rounds <= kMaxRepeatDepth + 1);
  CHECK(fetched.bytes <= tree.distinct * 11 / 10);
}

TEST_CASE("the copy that is here, or else the first that is wanted, is the source") {
  Random random(4);
  const Tree tree(Files(3, random_text(random, std::size_t{2} * kMinChunkBytes)));
  RepeatPlan::Chunks chunks = tree.nothing_here();
  const bool is_last_here = GENERATE(false, true);
  for (const ChunkIndex chunk : is_last_here ? std::vector{4u, 5u} : std::vector{0u, 1u}) {
    chunks.missing.reset(chunk);
    chunks.open.reset(chunk);
    if (is_last_here) chunks.have.set(chunk);
  }
  CHECK(fetch(tree, tree.list(), chunks).bytes == (is_last_here ? 0 : tree.distinct));
}

TEST_CASE("any list and any selection end in a whole fetch, and a true list never misfits") {
  for (std::uint64_t seed = 0; seed < 40; ++seed) {
    Random random(seed);
    Files files = half_duplicates(random, 30, 90'000);
    for (std::string& file : files) file.resize(file.size() / 30'000 * 30'001);
    const Tree tree(files);
    RepeatPlan::Chunks chunks = tree.nothing_here();
    for (ChunkIndex chunk = 0; chunk < tree.count; ++chunk) {
      const std::uint64_t kind = random.below(8);
      if (kind == 0) chunks.have.set(chunk);
      if (kind <= 1) chunks.missing.reset(chunk);
      if (kind <= 2) chunks.open.reset(chunk);
    }
    CHECK(fetch(tree, tree.list(), chunks).misfits == 0);
    RepeatList lies;
    const auto up_to = [&](std::uint32_t most) {
      return 1 + static_cast<std::uint32_t>(random.below(most));
    };
    for (std::uint32_t first = 1; first < 40; first += lies.back().count)
      lies.push_back({first, up_to(5), up_to(first)});
    CHECK(fetch(tree, lies, chunks).bytes <=
          2 * bytes_of_chunks(tree.content->layout(), chunks.missing));
  }
}

TEST_CASE("only equal sizes in enough missing chunks are worth a list") {
  const auto candidates = [](const std::vector<std::uint64_t>& sizes, ChunkIndex missing_from = 0) {
    Manifest manifest;
    for (const std::uint64_t size : sizes)
      manifest.entries.push_back({Entry::Kind::kFile, "", size, ""});
    Bitfield missing(manifest.layout().chunk_count(), true);
    for (ChunkIndex chunk = 0; chunk < missing_from; ++chunk) missing.reset(chunk);
    return repeat_candidates(manifest, missing).chunks;
  };
  CHECK(candidates({1 << 20, (1 << 20) + 1}).none());
  CHECK(candidates({1 << 20, 1 << 20}).next_set(0) == 16);
  CHECK(candidates({1 << 20, 1 << 20}).count() == 16);
  CHECK(candidates({10'000, 10'000}).none());
  CHECK(candidates({1 << 30, 1 << 20, 1 << 20}).none());
  CHECK(candidates(std::vector<std::uint64_t>(50'000, 4096), 3100).none());
}

TEST_CASE("among very many small files, repeats are searched only if a sample has some") {
  Random random(3);
  Files files;
  for (int i = 0; i < 30'000; ++i) files.push_back(random_text(random, 16));
  files[20'000] = files[10'000];
  files[500] = files[100] = random_text(random, 10'000);
  CHECK(Tree(files).list() == RepeatList{{500, 1, 400}});

  std::copy_n(files.begin() + 1000, 500, files.begin() + 2000);
  CHECK(Tree(files).list() == RepeatList{{500, 1, 400}, {2000, 500, 1000}, {20'000, 1, 10'000}});
}
