// Sources that are read while somebody changes them, and how chunks lie over files.
#include "storage/files/file_set.h"

#include <malloc.h>
#include <sys/resource.h>
#include <unistd.h>

#include <catch2/catch.hpp>

#include "os/mounts.h"
#include "storage/files/open_files.h"
#include "tests/storage/disk_support.h"
#include "tests/support/child.h"
#include "tests/support/failing_stats.h"

using namespace p2p;
using namespace p2p::test;

namespace {

// A scanned tree whose 100 files are more than there are descriptors.
struct Source {
  Source() {
    for (std::size_t i = 0; i < 100; ++i) write_file(file(i), random_text(4000, i));
    auto scanned = scan_path(temp / "tree", {});
    REQUIRE(scanned.has_value());
    manifest = scanned->manifest;
    files = std::move(scanned->files);
  }
  // What is written to counts at once, and not after a while.
  void settle_at_once() const {
    auto stamps = files->take_stamps();
    REQUIRE(stamps.has_value());
    files->expect(evidence_of_looks(*stamps), FileSet::OnChange::kHash, {});
  }
  fs::path file(std::size_t i) const { return temp / "tree" / std::to_string(100 + i); }
  // The chunk that holds the start of the file, and where in it.
  Status read(std::size_t i) const {
    Bytes bytes(10);
    const std::uint64_t at = i * 4000;
    return files->read(static_cast<ChunkIndex>(at / manifest->chunk_bytes),
                       static_cast<std::uint32_t>(at % manifest->chunk_bytes), bytes);
  }

  TempFolder temp;
  std::shared_ptr<const Manifest> manifest;
  std::unique_ptr<FileSet> files;
};

// Of a chunk that is not what it was, and may not be given away.
ErrorCode code_of(const Status& status, const fs::path& path) {
  const Error error = error_of(status);
  CHECK(contains(error.message, path.string()));
  return error.code;
}

// Fewer than the source has files.
struct FewOpenFiles {
  FewOpenFiles() { set_open_file_budget(kFew); }
  ~FewOpenFiles() { set_open_file_budget(kDefaultOpenFiles); }
  static constexpr std::size_t kFew = 64;
};

std::size_t open_descriptors() {
  const fs::directory_iterator all("/proc/self/fd");
  return static_cast<std::size_t>(std::distance(begin(all), end(all)));
}

constexpr std::uint32_t kLargeChunkBytes = 1 << 20;

// Of which each chunk has to be hashed.
std::unique_ptr<FileSet> touched_file(const fs::path& path, std::string_view text,
                                      std::chrono::nanoseconds settle_time) {
  write_file(path, text);
  ScanOptions options;
  options.chunk_bytes = kLargeChunkBytes;
  auto scan = scan_path(path, options);
  REQUIRE(scan.has_value());
  scan->files->expect({FileEvidence()}, FileSet::OnChange::kHash, settle_time);
  return std::move(scan->files);
}

std::size_t used_memory() {
  const auto memory = mallinfo2();
  return memory.uordblks + memory.hblkhd;
}

}  // namespace

TEST_CASE("a file that changed while it is seeded is not served, one that is gone may come back") {
  const FewOpenFiles few;
  for (int how = 0; how < 7; ++how) {
    const Source fresh;
    fresh.settle_at_once();
    const auto harm_of = [&](std::size_t i) {
      const fs::path path = fresh.file(i);
      if (how == 0) {
        write_file(path, random_text(4000, 7));
        fs::last_write_time(path, fs::file_time_type::clock::now() + std::chrono::seconds(1));
      }
      if (how == 1) fs::resize_file(path, 100);
      if (how == 2) {
        write_file(fresh.temp / "new", random_text(4000, 7));
        fs::rename(fresh.temp / "new", path);
      }
      if (how >= 3) fs::remove(path);
      if (how == 4) fs::create_symlink(fresh.file(50), path);
      if (how == 5) REQUIRE(mkfifo(path.c_str(), 0600) == 0);
      if (how == 6) fs::create_directory(path);
    };
    const ErrorCode expected = how < 3 ? ErrorCode::kCorrupt : ErrorCode::kIo;
    succeed(fresh.read(0));  // open; the other is not
    harm_of(0);
    harm_of(40);
    CHECK(code_of(fresh.read(0), fresh.file(0)) == expected);
    CHECK(code_of(fresh.read(40), fresh.file(40)) == expected);
    succeed(fresh.read(20));  // the others are served on
    succeed(fresh.read(99));
    if (how != 3) continue;
    write_file(fresh.file(0), random_text(4000, 0));
    succeed(fresh.read(0));
  }
}

TEST_CASE(
    "what was touched, or copied over itself, is served on as soon as it has its bytes again") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 300'000);
  const fs::path path = temp / "source-1";
  const std::string text = read_file(path);
  auto scan = scan_path(path, {});
  REQUIRE(scan.has_value());
  const FileSet& files = *scan->files;
  fs::last_write_time(path, fs::file_time_type::clock::now());
  CHECK(reads_all(files, sample));
  CHECK(reads_all(files, sample));
  write_file(path, text + "more");
  CHECK(reads_all(files, sample));
  // In the middle of a copy: what is not there yet is not lost.
  write_file(path, text.substr(0, 100'000));
  Bytes bytes(100);
  succeed(files.read(0, 0, bytes));
  CHECK(error_of(files.read(4, 0, bytes)).code == ErrorCode::kIo);
  write_file(path, text);
  CHECK(reads_all(files, sample));
}

TEST_CASE("no byte that was not hashed is given away of a file that changed, block by block") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 2 * kMinChunkBytes);
  const fs::path path = temp / "source-1";
  auto scan = scan_path(path, {});
  REQUIRE(scan.has_value());
  fs::last_write_time(path, fs::file_time_type::clock::now());
  Bytes first(1000), rest(kMinChunkBytes - 1000);
  succeed(scan->files->read(0, 0, first));
  write_file(path, random_text(2 * kMinChunkBytes, 9));  // between two blocks of a chunk
  succeed(scan->files->read(0, 1000, rest));
  first.insert(first.end(), rest.begin(), rest.end());
  CHECK(first == sample.chunks[0]);
  CHECK_FALSE(scan->files->read(0, 0, first).has_value());
}

TEST_CASE("once all of a changed file is known to be good it is read as it lies there") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 300'000);
  auto files = FileSet::open(sample.manifest, temp / "source-1", FileSet::Mode::kRead);
  REQUIRE(files.has_value());
  (*files)->expect_anything();
  CHECK(reads_all(**files, sample));
  (*files)->expect({FileEvidence()}, FileSet::OnChange::kHash, {});
  CHECK(reads_all(**files, sample));
  // The same look, other bytes: nobody hashes them now.
  const fs::file_time_type time = fs::last_write_time(temp / "source-1");
  write_file(temp / "source-1", random_text(300'000, 9));
  fs::last_write_time(temp / "source-1", time);
  CHECK_FALSE(reads_all(**files, sample));
  Bytes bytes(100);
  succeed((*files)->read(0, 0, bytes));
}

TEST_CASE("what was hashed of a touched file does not stay in memory") {
  const TempFolder temp;
  const std::string text = random_text(6 * kLargeChunkBytes, 1);
  const auto files = touched_file(temp / "source", text, {});
  Bytes block(1 << 16);
  const std::size_t before = used_memory();
  for (std::size_t at = 0; at < text.size(); at += block.size()) {
    succeed(files->read(static_cast<ChunkIndex>(at / kLargeChunkBytes),
                        static_cast<std::uint32_t>(at % kLargeChunkBytes), block));
    REQUIRE(text_of(block) == std::string_view(text).substr(at, block.size()));
  }
  CHECK(used_memory() < before + kLargeChunkBytes / 2);
}

TEST_CASE("who leaves in the middle of chunks of many touched files leaves little in memory") {
  const TempFolder temp;
  const std::string text = random_text(4 * kLargeChunkBytes, 1);
  std::vector<std::unique_ptr<FileSet>> all;
  all.reserve(8);
  for (int i = 0; i < 8; ++i)
    all.push_back(touched_file(temp / std::to_string(i), text, std::chrono::hours(1)));
  Bytes block(1000);
  const std::size_t before = used_memory();
  for (const auto& files : all)
    for (ChunkIndex chunk = 0; chunk < 4; ++chunk) succeed(files->read(chunk, 0, block));
  CHECK(used_memory() < before + 10 * kLargeChunkBytes);
  all.clear();
  CHECK(used_memory() < before + kLargeChunkBytes / 2);
}

TEST_CASE("all that is read shares one budget of descriptors, folders too") {
  const TempFolder temp;
  set_open_file_budget(10);
  mount_of(temp / "");  // the table of mounts stays open
  const std::size_t before = open_descriptors();
  std::vector<std::unique_ptr<FileSet>> all;
  std::vector<Sample> samples;
  for (std::uint64_t i = 1; i <= 50; ++i) {
    samples.push_back(file_sample(temp, 1000, i));
    auto files = FileSet::open(samples.back().manifest, temp / ("source-" + std::to_string(i)),
                               FileSet::Mode::kRead);
    REQUIRE(files.has_value());
    all.push_back(*std::move(files));
  }
  for (std::size_t i = 0; i < all.size(); ++i) CHECK(reads_all(*all[i], samples[i]));
  CHECK(open_descriptors() <= before + 10);
  set_open_file_budget(0);
  CHECK(open_descriptors() <= before);
  CHECK(reads_all(*all[0], samples[0]));
  set_open_file_budget(kDefaultOpenFiles);
}

TEST_CASE("a folder swapped for a link to its twin is not followed") {
  const TempFolder temp;
  const fs::path tree = make_tree(temp / "tree");
  auto scanned = scan_path(tree, {});
  REQUIRE(scanned.has_value());
  fs::rename(tree / "b", temp / "twin");
  fs::create_directory_symlink(temp / "twin", tree / "b");
  Bytes bytes(10);
  auto fresh = FileSet::open(scanned->manifest, tree, FileSet::Mode::kRead);
  REQUIRE(fresh.has_value());
  CHECK(contains(error_of((*fresh)->read(2, 0, bytes)).message, "found a symlink instead"));
}

TEST_CASE("a file that grew or was touched without being scanned is read as it is") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 100'000);
  auto files = FileSet::open(sample.manifest, temp / "source-1", FileSet::Mode::kRead);
  REQUIRE(files.has_value());
  fs::last_write_time(temp / "source-1", fs::file_time_type::clock::now());
  CHECK(reads_all(**files, sample));
  fs::resize_file(temp / "source-1", 99'999);
  Bytes bytes(sample.chunks[1].size());
  const Error error = error_of((*files)->read(1, 0, bytes));
  CHECK(error.code == ErrorCode::kCorrupt);
  CHECK(contains(error.message, "source-1 is shorter than expected"));
}

TEST_CASE("a source may be reached through links, what is written may not") {
  const TempFolder temp;
  const Sample file = file_sample(temp, 1000), tree = sample_of(make_tree(temp / "tree"));
  fs::create_symlink(temp / "source-1", temp / "to-file");
  fs::create_directory_symlink(temp / "tree", temp / "to-tree");
  const auto through_file = FileSet::open(file.manifest, temp / "to-file", FileSet::Mode::kRead);
  const auto through_tree = FileSet::open(tree.manifest, temp / "to-tree", FileSet::Mode::kRead);
  CHECK(reads_all(**through_file, file));
  CHECK(reads_all(**through_tree, tree));
  CHECK_FALSE(FileSet::open(tree.manifest, temp / "to-tree", FileSet::Mode::kWrite).has_value());
  auto to_file = FileSet::open(file.manifest, temp / "to-file", FileSet::Mode::kWrite);
  REQUIRE(to_file.has_value());
  CHECK_FALSE((*to_file)->write(0, file.chunks[0]).has_value());
  CHECK(
      contains(error_of(FileSet::open(tree.manifest, temp / "none", FileSet::Mode::kRead)).message,
               "cannot find " + (temp / "none").string()));
}

TEST_CASE("a lack of descriptors does not pass for a changed or missing file") {
  const TempFolder temp;
  fs::create_directories(temp / "tree/deep");
  fs::create_directories(temp / "out/deep");
  write_file(temp / "tree/deep/file", random_text(1000, 1));
  const Sample tree = sample_of(temp / "tree");
  const auto files = FileSet::open(tree.manifest, temp / "out", FileSet::Mode::kWrite);
  REQUIRE(files.has_value());
  REQUIRE((*files)->write(0, tree.chunks[0]).has_value());
  REQUIRE((*files)->check_written_stamps().has_value());
  rlimit before{};
  REQUIRE(getrlimit(RLIMIT_NOFILE, &before) == 0);
  const rlimit none{0, before.rlim_max};
  const int failure = setrlimit(RLIMIT_NOFILE, &none);
  const Status stamps = (*files)->check_written_stamps(), shared = (*files)->keep_shared("spare");
  setrlimit(RLIMIT_NOFILE, &before);
  REQUIRE(failure == 0);
  CHECK(error_of(stamps).cause == Cause::kOutOfResources);
  CHECK(error_of(shared).cause == Cause::kOutOfResources);
}

TEST_CASE("an I/O error does not pass for a file that is absent, and so not shared") {
  const TempFolder temp;
  write_file(temp / "tree/linked", random_text(1000, 1));
  fs::create_directories(temp / "out");
  fs::create_hard_link(temp / "tree/linked", temp / "out/linked");
  const auto files =
      FileSet::open(sample_of(temp / "tree").manifest, temp / "out", FileSet::Mode::kWrite);
  REQUIRE(files.has_value());
  const FailingStats failing("linked");
  CHECK_THAT(error_of((*files)->keep_shared("spare")).message,
             Catch::Contains("out/linked: Input/output error"));
}

TEST_CASE("a write does not hide that its file was truncated") {
  const TempFolder temp;
  const Sample file = file_sample(temp, 200'000);
  const auto files = FileSet::open(file.manifest, temp / "out", FileSet::Mode::kWrite);
  succeed((*files)->write(1, file.chunks.at(1)));
  succeed((*files)->write(0, file.chunks.at(0)));
  fs::resize_file(temp / "out", GENERATE(0, 100'000));
  CHECK(error_of((*files)->write(2, file.chunks.at(2))).code == ErrorCode::kCorrupt);
}

TEST_CASE("reading makes no files, writing makes what it writes") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "tree"));
  fs::create_directory(temp / "out");
  auto files = FileSet::open(sample.manifest, temp / "out", FileSet::Mode::kWrite);
  REQUIRE(files.has_value());
  Bytes bytes(10);
  CHECK_FALSE((*files)->read(0, 0, bytes).has_value());
  CHECK(fs::is_empty(temp / "out"));
  succeed((*files)->write(0, sample.chunks[0]));
  CHECK(read_file(temp / "out/a/small") == "small");
  CHECK_FALSE(is_there(temp / "out/empty"));
}

TEST_CASE(
    "chunks lie over the files in their order, whatever sizes and empty files come together") {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    INFO("seed " << seed);
    Random random(seed);
    const TempFolder temp;
    std::string all;
    fs::create_directory(temp / "tree");
    const std::uint64_t sizes[] = {0, 0, 1, 100, 65'535, 65'536, 65'537, 200'000};
    for (std::uint64_t i = 0, count = 1 + random.below(20); i < count; ++i) {
      const std::string text = random_text(sizes[random.below(std::size(sizes))], seed * 100 + i);
      write_file(temp / "tree" / std::to_string(100 + i), text);
      all += text;
    }
    const auto scan = scan_path(temp / "tree", {});
    REQUIRE(scan.has_value());
    const Layout layout = scan->manifest->layout();
    REQUIRE(layout.total_bytes == all.size());
    for (ChunkIndex c = 0; c < layout.chunk_count(); ++c) {
      const std::uint32_t from = static_cast<std::uint32_t>(random.below(layout.length_of(c)));
      Bytes bytes(random.below(layout.length_of(c) - from + 1));
      succeed(scan->files->read(c, from, bytes));
      CHECK(text_of(bytes) ==
            std::string_view(all).substr(layout.offset_of(c) + from, bytes.size()));
    }
  }
}

TEST_CASE("what is on disk is told chunk by chunk: any data, and whole files") {
  const TempFolder temp;
  const Sample sample = file_sample(temp, 5 * kMinChunkBytes);
  auto files = FileSet::open(sample.manifest, temp / "out", FileSet::Mode::kWrite);
  REQUIRE(files.has_value());
  const auto look = [&] {
    auto found = (*files)->look_at_disk();
    REQUIRE(found.has_value());
    return std::move(*found);
  };
  CHECK(look().any.none());
  CHECK(look().whole.none());
  succeed((*files)->write(3, sample.chunks[3]));
  const FileSet::OnDisk found = look();
  CHECK(found.any.count() == 1);
  CHECK(found.any.test(3));
  CHECK(found.whole.count() == 4);
  CHECK_FALSE(found.whole.test(4));
}

TEST_CASE("a chunk names the file that it begins in") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "tree"));
  auto files = FileSet::open(sample.manifest, temp / "tree", FileSet::Mode::kRead);
  REQUIRE(files.has_value());
  CHECK((*files)->path_of(0) == temp / "tree/a/other");
  CHECK((*files)->path_of(2) == temp / "tree/b/large");
}
