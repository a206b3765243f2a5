// Output: a response that a thread writes at the pace of its client.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>

#include "http/server.h"
#include "images/counts.h"

namespace p2p::images {

// A client's request, on a thread that may block.
struct Call {
  const http::HttpRequest request;
  http::HttpReply reply;
  const std::stop_token stop = reply.stop_token();
};

struct ResponseHead {
  int status = 0;
  http::HttpHeaders headers = {};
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

// The response for a file that never changes under its ETag: all of it, a range, or nothing if the
// request's conditions say so.
struct FileAnswer {
  std::string type;             // Content-Type
  std::string etag;             // with its quotes; empty where there is none
  http::HttpHeaders more = {};  // other headers
  // Clients may hold a wrong prefix, so a request to resume ("bytes=N-") gets the whole file.
  bool forbids_resume = false;
};

struct FilePart {
  ResponseHead head;  // with a length above 0
  std::uint64_t first = 0;
};

// The part of the file to send. If the response needs no byte of the file, this sends it.
std::optional<FilePart> begin_file(Call& call, FileAnswer file, std::uint64_t bytes,
                                   Counter& counter);

void send_file(Call& call, FileAnswer file, std::string_view text, Counter& counter);

}  // namespace p2p::images
