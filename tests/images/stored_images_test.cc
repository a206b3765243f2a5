#include "images/stored_images.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::images;

TEST_CASE("an earlier version does not stand in for the manifest that a tag has moved to") {
  const std::string name = "r.test/app:v1";
  const Sha256 earlier = sha256_of(bytes_of("earlier")), later = sha256_of(bytes_of("later"));
  const ImageBlob stored{.id = "a", .digest = earlier, .name = name, .manifest = ImageManifest()};
  CHECK(group_images({stored}, {{name, earlier}}, {}).at(0).missing.empty());

  const StoredImage moved = group_images({stored}, {{name, later}}, {}).at(0);
  CHECK(moved.missing == std::vector<std::string>{"the manifest"});
  CHECK(moved.digest == "sha256:" + later.hex());
  CHECK(moved.blobs == std::vector<std::string>{"a"});
}

TEST_CASE("an earlier version that is selected by its digest is no part of its tag") {
  const std::string name = "r.test/app:v1";
  const Sha256 earlier = sha256_of(bytes_of("earlier")), later = sha256_of(bytes_of("later"));
  const std::vector<ImageBlob> blobs = {
      {.id = "a", .digest = earlier, .name = name, .manifest = ImageManifest()},
      {.id = "b", .digest = later, .name = name, .manifest = ImageManifest()}};
  CHECK(group_images(blobs, {{name, later}}, {}).at(0).blobs.size() == 2);

  const auto images =
      group_images(blobs, {{name, later}, {"r.test/app@sha256:" + earlier.hex(), earlier}}, {});
  CHECK(images.at(0).blobs == std::vector<std::string>{"b"});
  CHECK(images.at(1).blobs == std::vector<std::string>{"a"});
}
