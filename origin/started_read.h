// Data of a file that arrived while its length was looked up.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <utility>

#include "origin/listing.h"
#include "os/rooted.h"

namespace p2p::origin {

// The response to a plain GET, with its body unread. A second request might get another file, or
// none. Thread-safe.
class StartedRead {
 public:
  explicit StartedRead(std::unique_ptr<Response> response) : response_(std::move(response)) {}
  // Null from the second call on.
  std::unique_ptr<Response> take() {
    const std::lock_guard lock(mutex_);
    return std::move(response_);
  }

 private:
  std::mutex mutex_;
  std::unique_ptr<Response> response_;
};

// A nameless temporary copy of a file whose server states no length.
struct Spool {
  Fd file;
  std::filesystem::path folder;
  std::uint64_t bytes = 0;
};

// Downloads the listing's single file into `folder`, and sets its spool and its length. An error of
// `on_received`, which gets the size of each block, ends the download. Blocks.
Status spool_file(Client& client, Listing& listing, const std::filesystem::path& folder,
                  const std::function<Status(std::size_t)>& on_received,
                  const std::stop_token& stop);

Status read_spool(const Spool& spool, std::uint64_t first,
                  const std::function<Status(ByteView)>& on_bytes);

}  // namespace p2p::origin
