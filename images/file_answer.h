// How a file is answered with that never changes under its ETag: whole, a part of it, or nothing
// where the conditions of the request say so.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "http/server.h"

namespace p2p::images {

struct FileAnswer {
  std::string type;            // Content-Type
  std::string etag;            // with its quotes; empty where there is none
  std::uint64_t bytes = 0;     // of the whole file
  net::HttpHeaders more = {};  // other headers
  // So many bytes from `first` on. Not called for HEAD.
  std::function<std::shared_ptr<net::HttpBody>(std::uint64_t first, std::uint64_t length)> body;
  // Clients may hold a wrong prefix, so a request to resume ("bytes=N-") gets the whole file.
  bool forbids_resume = false;
};

void send_file(const net::HttpRequest& request, net::HttpReply reply, FileAnswer file);

// A part of a text, as the body of an answer.
std::shared_ptr<net::HttpBody> text_body(std::shared_ptr<const std::string> text,
                                         std::uint64_t first, std::uint64_t length);

}  // namespace p2p::images
