// The response for a file that never changes under its ETag: all of it, a range, or nothing if the
// request's conditions say so.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "images/output.h"

namespace p2p::images {

struct FileAnswer {
  std::string type;            // Content-Type
  std::string etag;            // with its quotes; empty where there is none
  net::HttpHeaders more = {};  // other headers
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
