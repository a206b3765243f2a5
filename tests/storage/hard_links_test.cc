// The names of one file are read, written and counted once.
#include "storage/files/hard_links.h"

#include <catch2/catch.hpp>

#include "tests/storage/update_support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

Sample linked_archive(const fs::path& source, bool cuts_at_files) {
  return sample_of(source, {.archive = true, .cuts_at_files = cuts_at_files});
}

void write_version(const fs::path& folder, unsigned seed) {
  write_file(folder / "large", random_text(700'001, seed));
  write_file(folder / "other", random_text(300'000, seed + 1));
  write_file(folder / "small", random_text(100, seed + 2));
}

void link_version(const fs::path& from, const fs::path& to) {
  fs::remove_all(to);
  fs::copy(from, to, fs::copy_options::recursive | fs::copy_options::create_hard_links);
}

std::uint64_t bytes_below(const fs::path& folder) {
  std::uint64_t bytes = 0;
  for (const auto& each : fs::recursive_directory_iterator(folder))
    if (each.is_regular_file()) bytes += each.file_size();
  return bytes;
}

}  // namespace

TEST_CASE("the names of a file are staged once, in any order and across a restart") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "out/target";
  write_version(source / "v1", 1);
  link_version(source / "v1", source / "v2");
  const Sample sample = linked_archive(source, GENERATE(false, true));
  fs::create_directories(GENERATE(false, true) ? target : target.parent_path());
  {
    const auto store = Store::open(sample.manifest, sample.id, target, updating()).value();
    Bitfield written(sample.count());
    for (ChunkIndex i = sample.count(); i-- > 2; written.set(i))
      succeed(store->write_chunk(i, sample.chunks[i]));
    succeed(store->checkpoint(written));
    CHECK(bytes_below(temp / "out") < bytes_below(source / "v1") * 11 / 10);

    Bytes last(sample.chunks.back().size());
    succeed(store->read(sample.count() - 1, 0, last));
    CHECK(last == sample.chunks.back());
  }

  CHECK(must_place(sample, target, updating()).fetched == 0);
  CHECK(full_snapshot(target) == full_snapshot(source));
  CHECK(status_of(target / "v1/large").st_ino == status_of(target / "v2/large").st_ino);
}

TEST_CASE("a download resumes although each name had its own staged file") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "target";
  write_version(source / "v1", 1);
  link_version(source / "v1", source / "v2");
  const Sample sample = linked_archive(source, false);
  {
    StoreOptions by_name = restoring();
    by_name.is_read_by_name = true;
    const auto store = Store::open(sample.manifest, sample.id, target, by_name).value();
    Bitfield written(sample.count());
    for (ChunkIndex i = 0; i < sample.count(); i += 2) {
      succeed(store->write_chunk(i, sample.chunks[i]));
      written.set(i);
    }
    succeed(store->checkpoint(written));
  }

  must_place(sample, target, restoring());
  CHECK(full_snapshot(target) == full_snapshot(source));
}

TEST_CASE("a part of an archive keeps the links among its own names") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "target";
  write_version(source / "v1", 1);
  for (const char* name : {"v2", "v3"}) link_version(source / "v1", source / name);
  const Sample sample = linked_archive(source, GENERATE(false, true));
  StoreOptions options = restoring();
  options.part = PartPatterns{{"/v2/large", "/v3/large"}, {}};

  must_place(sample, target, options);
  CHECK(status_of(target / "v3/large").st_nlink == 2);
  CHECK(read_file(target / "v3/large") == read_file(source / "v1/large"));
  must_place(sample, target, restoring());
  CHECK(snapshot(target) == snapshot(source));
}

TEST_CASE("a new name of a file that the target has is linked, and not fetched") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "target";
  const bool cuts_at_files = GENERATE(false, true);
  const std::string name = GENERATE("latest", "working");  // before and after the old names
  write_version(source / "v1", 1);
  write_version(source / "v2", 5);
  must_place(linked_archive(source, cuts_at_files), target, restoring());

  for (const std::string version : {"v1", "v2"}) {
    const ino_t kept = status_of(target / version / "large").st_ino;
    link_version(source / version, source / name);
    const Placed placed = must_place(linked_archive(source, cuts_at_files), target, updating());
    // Nothing tells which of two small files with equal sizes is the right one.
    CHECK(placed.fetched <= (version == "v1" ? 0 : 1));
    CHECK(full_snapshot(target) == full_snapshot(source));
    CHECK(status_of(target / version / "large").st_ino == kept);
    CHECK(status_of(target / name / "large").st_ino == kept);
  }
}

TEST_CASE("a new name is not linked to a file with other bytes") {
  const TempFolder temp;
  const fs::path source = temp / "source", target = temp / "target";
  const bool cuts_at_files = GENERATE(false, true);
  write_version(source / "v1", 1);
  must_place(linked_archive(source, cuts_at_files), target, restoring());
  link_version(source / "v1", source / GENERATE("latest", "working"));

  const fs::path damaged = target / "v1" / GENERATE("large", "small");
  const auto time = fs::last_write_time(damaged);
  std::string text = read_file(damaged);
  text[text.size() / 2] ^= 1;
  write_file(damaged, text);
  fs::last_write_time(damaged, time);

  must_place(linked_archive(source, cuts_at_files), target, updating());
  CHECK(full_snapshot(target) == full_snapshot(source));
}

TEST_CASE("the twins of an archive have the hashes of their originals") {
  const TempFolder temp;
  write_version(temp / "source/v1", 1);
  link_version(temp / "source/v1", temp / "source/v2");
  const Sample archive = linked_archive(temp / "source", true);
  const HardLinks links = hard_links_of(*archive.manifest);
  CHECK(twin_chunks(*archive.manifest, links).size() + 4 >= archive.count() / 2);
  CHECK(linked_bytes(*archive.manifest, links, Bitfield(archive.count(), true)) ==
        bytes_below(temp / "source/v2"));
  CHECK(archive.manifest->chunk_hashes ==
        sample_of(temp / "source", {.cuts_at_files = true}).manifest->chunk_hashes);
}
