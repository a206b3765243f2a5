#include "origin/started_read.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>

#include "origin/read_file.h"

namespace p2p::origin {

Status spool_file(Client& client, Listing& listing, const std::filesystem::path& folder,
                  const std::function<Status(std::size_t)>& on_received,
                  const std::stop_token& stop) {
  // Not every file system has O_TMPFILE.
  std::string name = folder / ".p2p-spool-XXXXXX";
  Spool spool{Fd(mkostemp(name.data(), O_CLOEXEC)), folder};
  if (!spool.file) return system_error("make a temporary file in", folder, errno);
  unlink(name.c_str());
  const auto append = [&](ByteView bytes) -> Status {
    P2P_TRY(on_received(bytes.size()));
    const auto offset = static_cast<off_t>(std::exchange(spool.bytes, spool.bytes + bytes.size()));
    return write_all(spool.file.get(), bytes.data(), bytes.size(), offset, folder);
  };
  P2P_TRY(read_file(client, listing.request, listing.objects.front().state, 0, append, stop, {},
                    {listing.started ? listing.started->take() : nullptr}));
  listing.spool = std::make_shared<const Spool>(std::move(spool));
  return {};
}

Status read_spool(const Spool& spool, std::uint64_t first,
                  const std::function<Status(ByteView)>& on_bytes) {
  constexpr std::uint64_t kBlockBytes = std::uint64_t{256} * 1024;
  for (Bytes block; first < spool.bytes; first += block.size()) {
    block.resize(std::min(kBlockBytes, spool.bytes - first));
    P2P_TRY(read_all(spool.file.get(), block.data(), block.size(), static_cast<off_t>(first),
                     spool.folder));
    P2P_TRY(on_bytes(block));
  }
  return {};
}

}  // namespace p2p::origin
