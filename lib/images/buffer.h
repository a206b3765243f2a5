// Buffer: a body that is held in memory whole. All buffers of the process share one limit, so the
// number of parallel requests does not multiply it. A body that does not fit is streamed.
#pragma once

#include <algorithm>
#include <atomic>
#include <memory>
#include <stop_token>
#include <string>

#include "origin/client.h"

namespace p2p::images {

inline constexpr std::size_t kMaxBufferedBytes = std::size_t{64} * 1024 * 1024;

using SharedText = std::shared_ptr<const std::string>;

class Buffer {
 public:
  explicit Buffer(std::size_t max_bytes) : max_bytes_(max_bytes) {}

  // False, and nothing is appended, if that would pass a limit.
  bool append(ByteView bytes) {
    if (bytes.size() > max_bytes_ - held_->text.size()) return false;
    if (total_.fetch_add(bytes.size()) + bytes.size() > kMaxBufferedBytes) {
      total_ -= bytes.size();
      return false;
    }
    held_->text.append(text_of(bytes));
    return true;
  }
  // Counts towards the limit for as long as it is kept.
  SharedText text() const { return {held_, &held_->text}; }

 private:
  struct Held {
    ~Held() { total_ -= text.size(); }
    std::string text;
  };
  static inline std::atomic<std::size_t> total_ = 0;
  const std::size_t max_bytes_;
  const std::shared_ptr<Held> held_ = std::make_shared<Held>();
};

inline origin::Request memory_request(const SharedText& text) {
  const auto read = [text](std::uint64_t offset, MutableBytes out) {
    std::copy_n(bytes_of(*text).subspan(offset).begin(), out.size(), out.begin());
    return Status();
  };
  return {.url = "memory:",
          .local_file = std::make_shared<origin::LocalFile>(origin::LocalFile{text->size(), read})};
}

// Null if the body breaks off or passes a limit.
inline SharedText read_body(origin::Response& response, std::size_t max_bytes,
                            const std::stop_token& stop) {
  Buffer buffer(max_bytes);
  const auto append = [&](ByteView bytes) {
    return buffer.append(bytes) ? Status() : limit_error("the body is too long");
  };
  return response.read(append, stop) ? buffer.text() : nullptr;
}

}  // namespace p2p::images
