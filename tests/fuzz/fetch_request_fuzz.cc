// A fetch request that the agent accepts can be encoded again, and means the same then.
//
// Input: the request's line.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>

#include "agent/fetch_json.h"
#include "base/check.h"
#include "base/json.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace p2p;
  if (is_nested_too_deeply(text_of(ByteView(data, size)))) return 0;
  Result<engine::Request> request = Error{};
  engine::AttemptNotes notes;
  try {
    auto json = nlohmann::json::parse(data, data + size);
    clamp_fractions(json);
    request = agent::request_of(json);
    if (request) notes = json.get<agent::FetchRequest>().notes;
  } catch (const nlohmann::json::exception&) {
    return 0;
  }
  if (!request) return 0;
  P2P_CHECK(request->timeout >= Duration::zero());
  const nlohmann::json encoded = agent::FetchRequest::of(*request, notes);
  auto again = agent::request_of(encoded);
  P2P_CHECK(again.has_value());
  // The timeout is sent as a floating-point number.
  P2P_CHECK(std::chrono::abs(again->timeout - request->timeout) < std::chrono::milliseconds(1));
  again->timeout = request->timeout;
  notes = encoded.get<agent::FetchRequest>().notes;
  P2P_CHECK(nlohmann::json(agent::FetchRequest::of(*again, notes)) == encoded);
  return 0;
}
