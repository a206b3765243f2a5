// Data of a file that arrived while its length was looked up.
#pragma once

#include <cstddef>
#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>
#include <stop_token>
#include <utility>

#include "origin/listing.h"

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

// For a file whose server states no length: downloads the listing's single file to a nameless one
// in `folder`, and sets its length and the request's local_file. An error of `on_received`, which
// gets the size of each block, ends the download. Blocks.
Status spool_file(Client& client, Listing& listing, const std::filesystem::path& folder,
                  const std::function<Status(std::size_t)>& on_received,
                  const std::stop_token& stop);

}  // namespace p2p::origin
