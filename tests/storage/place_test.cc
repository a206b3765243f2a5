// Where a fetched content goes, and volumes, which are filled and not replaced.
#include "storage/download/place.h"

#include <catch2/catch.hpp>

#include "tests/storage/disk_support.h"
#include "tests/storage/volume.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

namespace {

Manifest named(const std::string& name, Manifest::Root root) {
  Manifest manifest;
  manifest.name = name;
  manifest.root = root;
  return manifest;
}

}  // namespace

TEST_CASE("an output that is a folder takes the content in, as other tools have it") {
  const TempFolder temp;
  fs::create_directory(temp / "there");
  fs::create_directory_symlink("there", temp / "link");
  write_file(temp / "file", "x");
  const Manifest file = named("x.iso", Manifest::Root::kFile);
  const Manifest folder = named("photos", Manifest::Root::kFolder);
  const auto place = [&](const std::string& output, const Manifest& manifest) {
    const auto found = place_of(fs::path(output), manifest);
    REQUIRE(found.has_value());
    return found->string();
  };
  const std::string root = temp.path().string();
  CHECK(place_of(std::nullopt, file).value() == "x.iso");
  CHECK(place(".", file) == "./x.iso");
  CHECK(place("..", folder) == "../photos");
  CHECK(place(root + "/.", folder) == root + "/./photos");
  CHECK(place(root + "/there/", folder) == root + "/there/photos");
  CHECK(place(root + "/there", file) == root + "/there/x.iso");
  CHECK(place(root + "/link", file) == root + "/link/x.iso");
  CHECK(place(root + "/there", folder) == root + "/there");  // what --overwrite replaces
  CHECK(place(root + "/file", file) == root + "/file");
  CHECK(place(root + "/new", file) == root + "/new");
  CHECK(place(root + "/new/er/", file) == root + "/new/er/x.iso");
  CHECK(fs::is_directory(temp / "new/er"));
  const auto under_file = place_of(temp / "file/", file);
  REQUIRE_FALSE(under_file.has_value());
  CHECK(contains(under_file.error().message, (temp / "file").string()));
}

TEST_CASE("an empty volume is filled, and keeps its folder") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "tree"));
  const Volume volume(temp / "volume");
  if (!volume) return skip("mounting a volume needs root");
  fs::create_directory(temp / "volume/lost+found");
  struct stat before {
  }, after{};
  REQUIRE(stat((temp / "volume").c_str(), &before) == 0);
  const auto store = open_store(sample, temp / "volume");
  // On the volume, where the space is.
  CHECK(is_there(temp / "volume/.volume.p2p-partial"));
  CHECK_FALSE(is_there(partial_of(temp / "volume")));
  write_missing(*store, sample);
  succeed(store->commit());
  REQUIRE(stat((temp / "volume").c_str(), &after) == 0);
  CHECK(before.st_dev == after.st_dev);
  CHECK(before.st_ino == after.st_ino);
  CHECK_FALSE(is_there(temp / "volume/.volume.p2p-partial"));
  fs::remove(temp / "volume/lost+found");
  CHECK(snapshot(temp / "volume") == snapshot(temp / "tree"));
  for (ChunkIndex i = 0; i < sample.count(); ++i) {
    Bytes bytes(sample.chunks[i].size());
    REQUIRE(store->read(i, 0, bytes).has_value());
    CHECK(bytes == sample.chunks[i]);
  }
}

TEST_CASE("a volume with anything in it is refused before anything is written") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "tree"));
  const Volume volume(temp / "volume");
  if (!volume) return skip("mounting a volume needs root");
  write_file(temp / "volume/kept", "kept");
  for (const bool overwrite : {false, true}) {
    const Error error = error_of(try_open(sample, temp / "volume", overwrite));
    CHECK(error.code == ErrorCode::kExists);
    CHECK(contains(error.message, "'kept' already exists in it"));
    CHECK_FALSE(contains(error.message, "--overwrite"));
  }
  CHECK(std::distance(fs::directory_iterator(temp / "volume"), {}) == 1);
}

TEST_CASE("what a crash left half in a volume is taken back, and put there again") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "tree"));
  const Volume volume(temp / "volume");
  if (!volume) return skip("mounting a volume needs root");
  const fs::path partial = temp / "volume/.volume.p2p-partial";
  {
    const auto store = open_store(sample, temp / "volume");
    write_missing(*store, sample);
    succeed(store->checkpoint(Bitfield(sample.count(), true)));
  }
  write_file(partial / "filling", "");
  fs::rename(partial / "data/b", temp / "volume/b");
  const auto store = open_store(sample, temp / "volume");
  CHECK(store->resumed().all());
  succeed(store->commit());
  CHECK(snapshot(temp / "volume") == snapshot(temp / "tree"));
}

TEST_CASE("a volume that is mounted inside the target during the fetch stops the swap") {
  const TempFolder temp;
  const Sample sample = sample_of(make_tree(temp / "tree"));
  write_file(temp / "app/program", "old");
  {
    const auto store = try_open(sample, temp / "app", true).value();
    write_missing(*store, sample);
    const Volume volume(temp / "app/data");
    if (!volume) return skip("mounting a volume needs root");
    write_file(temp / "app/data/rows", "rows");
    const Error error = error_of(store->commit());
    CHECK(error.code == ErrorCode::kExists);
    CHECK(contains(error.message, "app/data is a mount point"));
    CHECK(is_there(temp / "app/data/rows"));
    CHECK(is_there(temp / "app/program"));
  }
  const auto store = try_open(sample, temp / "app", true).value();
  write_missing(*store, sample);
  succeed(store->commit());
  CHECK(snapshot(temp / "app") == snapshot(temp / "tree"));
}
