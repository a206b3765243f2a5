// Output: a response that a thread writes at the pace of its client.
#pragma once

#include <memory>
#include <optional>
#include <stop_token>

#include "http/server.h"
#include "images/counts.h"

namespace p2p::images {

// A client's request, on a thread that may block.
struct Call {
  const net::HttpRequest request;
  net::HttpReply reply;
  const std::stop_token stop = reply.stop_token();
};

struct ResponseHead {
  int status = 0;
  net::HttpHeaders headers = {};
  std::optional<std::uint64_t> length = std::nullopt;
};

// The head is sent with the first byte. Until then the call can still get another response.
class Output {
 public:
  Output(Call& call, ResponseHead head, Counter& counter);
  // Cuts the connection if the response has begun and was not finished.
  ~Output();
  Output(const Output&) = delete;

  // Waits while the client is behind. kInterrupted if it has gone.
  Status write(ByteView bytes);
  void finish();
  bool has_begun() const { return has_begun_; }

 private:
  class Pipe;
  void begin();

  Call& call_;
  ResponseHead head_;
  Counter& counter_;
  const std::shared_ptr<Pipe> pipe_;
  bool has_begun_ = false;
};

// Sends a whole response. A HEAD request gets no body.
void send_whole(Call& call, ResponseHead head, std::string_view body, Counter& counter);

}  // namespace p2p::images
