#include "engine/url/sync/check_notes.h"

#include <catch2/catch.hpp>

#include "content/object_list.h"

namespace p2p::engine::check_notes_test {

TEST_CASE("a check note has one key for each entry, and none that stands for a digest") {
  const Digest version = FileId::key_of_version("a"), digest = FileId::of_digest(Sha256()).key;
  const bool is_verified = GENERATE(false, true);
  const Bytes bytes = CheckNote{is_verified, {version, digest}}.encode();

  const CheckNote note = CheckNote::decode(bytes, 2).value();
  CHECK(note.is_verified == is_verified);
  CHECK(note.keys == std::vector{version, Digest()});
  CHECK_FALSE(CheckNote::decode(bytes, 1));
  for (std::size_t size = 0; size < bytes.size(); ++size)
    CHECK_FALSE(CheckNote::decode(ByteView(bytes).first(size), 2));
}

}  // namespace p2p::engine::check_notes_test
