// Reads a response into memory.
#pragma once

#include <string>

#include "origin/client.h"

namespace p2p::test {

struct WholeResponse {
  origin::Answer answer;
  Bytes body;
};

// kLimit if the body is longer than `most_bytes`. `client` may be a temporary.
Result<WholeResponse> get_whole(auto&& client, const origin::Request& request,
                                std::size_t most_bytes, const std::stop_token& stop = {}) {
  WholeResponse whole;
  const auto on_body = [&](ByteView bytes) -> Status {
    if (bytes.size() > most_bytes - whole.body.size())
      return Error{ErrorCode::kLimit,
                   "the response is larger than " + std::to_string(most_bytes) + " bytes"};
    whole.body.insert(whole.body.end(), bytes.begin(), bytes.end());
    return {};
  };
  P2P_ASSIGN(whole.answer, client.perform(request, {.on_body = on_body}, stop));
  return whole;
}

}  // namespace p2p::test
