// A request at the grant port is refused, or only reads the granted content from the agent's peers.
//
// Input: the request's line. The link "GRANT" stands for a valid grant.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>

#include "agent/fetch_json.h"
#include "agent/grant.h"
#include "base/check.h"
#include "base/json.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace p2p;
  static const Keyring kKeys = *Keyring::of({Secret()});
  static const std::string kGrant = agent::make_grant(Link(), kKeys)->to_string();
  if (is_nested_too_deeply(text_of(ByteView(data, size)))) return 0;
  auto json = nlohmann::json::parse(data, data + size, nullptr, false);
  clamp_fractions(json);
  const bool has_grant = json.contains("link") && json["link"] == "GRANT";
  if (has_grant) json["link"] = kGrant;
  const auto granted = agent::granted_request(json, kKeys);
  P2P_CHECK(granted.has_value() == has_grant);
  if (!granted) return 0;
  try {
    const auto request = agent::request_of(*granted);
    if (!request) return 0;
    P2P_CHECK(std::get<engine::LinkSource>(request->source).to_string() == Link().to_string());
    P2P_CHECK(request->trackers.empty() && !request->pin && !request->detach &&
              !request->is_replica && !request->link()->local_copy);
  } catch (const nlohmann::json::exception&) {
  }
  return 0;
}
