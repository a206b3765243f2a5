// A range of a content as the body of an HTTP response.
#pragma once

#include "engine/reader.h"
#include "http/server.h"

namespace p2p::engine {

std::shared_ptr<http::HttpBody> http_body(std::shared_ptr<Reader> reader, std::uint64_t first,
                                          std::uint64_t length);

}  // namespace p2p::engine
