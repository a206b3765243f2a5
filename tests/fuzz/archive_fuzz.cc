// The input is the metadata of a fixed tree. Whatever is valid survives a round trip in a manifest.
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "content/manifest.h"
#include "content/private_entries.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using Kind = p2p::Entry::Kind;
  p2p::Manifest manifest{p2p::Manifest::Root::kFolder,
                         "tree",
                         p2p::kMinChunkBytes,
                         {{Kind::kFile, "a/file", 0, ""},
                          {Kind::kEmptyFolder, "empty", 0, ""},
                          {Kind::kFile, "file", 0, ""},
                          {Kind::kSymlink, "link", 0, "file"},
                          {Kind::kExecutable, "run", 0, ""}},
                         {}};
  auto archive = p2p::decode_archive({data, size}, manifest);
  if (!archive) return 0;
  manifest.archive = *std::move(archive);
  if (!p2p::validate_manifest(manifest)) return 0;
  P2P_CHECK(p2p::encode_archive(*manifest.archive).size() <= size);
  const p2p::Bytes encoded = p2p::encode_manifest(manifest);
  P2P_CHECK(encoded.size() == p2p::encoded_manifest_bytes(manifest));
  P2P_CHECK(*p2p::decode_manifest(encoded) == manifest);
  P2P_CHECK(p2p::private_entries(manifest).size() == manifest.entries.size());
  return 0;
}
