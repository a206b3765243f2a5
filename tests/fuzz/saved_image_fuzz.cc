// The archives that `p2p images import` reads.
#include <cstddef>
#include <cstdint>
#include <filesystem>

#include "base/check.h"
#include "images/import/saved_image.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace p2p;
  constexpr std::size_t kMaxBytes = 1 << 20;
  auto tar = images::SpooledTar::read(images::SpooledTar::input_of({data, size}),
                                      std::filesystem::temp_directory_path(), kMaxBytes);
  const auto image = tar ? images::find_saved_image(*tar) : tar.error();
  if (!image) return 0;

  P2P_CHECK(image->blobs.size() >= 2);
  for (const images::SpooledFile& blob : image->blobs)
    P2P_CHECK(sha256_of(bytes_of(tar->text_of(blob, kMaxBytes).value())) == blob.digest);
  return 0;
}
