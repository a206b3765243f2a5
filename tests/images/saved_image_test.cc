#include "images/import/saved_image.h"

#include <catch2/catch.hpp>
#include <fstream>
#include <iterator>

#include "base/random.h"

using namespace p2p;
using namespace p2p::images;

namespace {

Bytes saved_sample(const char* name) {
  std::ifstream file(std::string(P2P_SOURCE_DIR "/tests/fuzz/corpus/saved_image/") + name,
                     std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

Result<Sha256> digest_of_archive(ByteView archive, std::uint64_t max_bytes = 1 << 20) {
  P2P_ASSIGN(SpooledTar tar, SpooledTar::read(SpooledTar::input_of(archive),
                                              std::filesystem::temp_directory_path(), max_bytes));
  P2P_ASSIGN(const SavedImage image, find_saved_image(tar));
  return image.blobs.front().digest;
}

}  // namespace

TEST_CASE("a damaged archive is refused, or still has the same image") {
  const Bytes archive = saved_sample(GENERATE("docker", "docker-zstd", "layout"));
  const Sha256 digest = digest_of_archive(archive).value();
  Random random(1);
  int refused = 0;
  for (int round = 0; round < 300; ++round) {
    Bytes damaged = archive;
    damaged[random.below(damaged.size())] ^= static_cast<std::uint8_t>(1 + random.below(255));
    if (random.chance(0.2)) damaged.resize(random.below(damaged.size()));
    const auto found = digest_of_archive(damaged);
    refused += !found;
    if (found) REQUIRE(*found == digest);
  }
  CHECK(refused > 50);
}

TEST_CASE("the size of an archive and of each decompressed layer is limited") {
  CHECK_THAT(digest_of_archive(saved_sample("layout"), 500).error().message,
             Catch::Contains("it is larger"));
  CHECK_THAT(digest_of_archive(saved_sample("layout"), 5000).error().message,
             Catch::Contains("a layer is larger"));
}
