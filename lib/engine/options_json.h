// The keys of a request's options, on the agent's socket and in its records.
#pragma once

#include "absl/strings/escaping.h"
#include "base/json_fields.h"
#include "content/excludes.h"
#include "content/link.h"
#include "content/part.h"
#include "net/transport/bandwidth.h"

template <>
struct nlohmann::adl_serializer<p2p::Link> : p2p::JsonAsText<p2p::Link> {};

namespace p2p {

NLOHMANN_JSON_SERIALIZE_ENUM(PrivateEntries, {{PrivateEntries::kKeep, "keep"},
                                              {PrivateEntries::kOpen, "open"},
                                              {PrivateEntries::kRefuse, "refuse"}})

// Patterns are C-escaped, as released versions expect.
void json_fields(auto& f, TreeOptions& r) {
  std::vector<std::string> escaped;
  for (const std::string& pattern : r.excludes) escaped.push_back(absl::CEscape(pattern));
  f("exclude", escaped, Presence::kSparse);
  P2P_KEYS(kSparse, dereference, archive, cuts_at_files, records_excludes);
  f("private", r.private_entries, Presence::kSparse);
  if constexpr (kReadsJson<decltype(f)>)
    for (const std::string& text : escaped)
      if (!absl::CUnescape(text, &r.excludes.emplace_back()))
        throw InvalidJsonValue(malformed_error("invalid escape in a pattern"));
}

void json_fields(auto& f, PartPatterns& r) { P2P_KEYS(kSparse, only, except); }

// In a list of parts, earlier versions require both keys.
struct ListedPart : PartPatterns {
  friend void json_fields(auto& f, ListedPart& r) { P2P_KEYS(kRequired, only, except); }
};

void parts_field(auto& f, const char* key, std::vector<PartPatterns>& parts) {
  std::vector<ListedPart> listed;
  for (const PartPatterns& part : parts) listed.push_back({part});
  f(key, listed, Presence::kSparse);
  if constexpr (kReadsJson<decltype(f)>) parts.assign(listed.begin(), listed.end());
}

// For the addresses that a request has as the user gave them.
inline Result<std::vector<HostPort>> parse_addresses(const nlohmann::json& texts) {
  return decode_json<std::vector<HostPort>>(texts);
}

namespace net {

void json_fields(auto& f, BandwidthLimits& r) {
  P2P_KEYS(kOptional, up, down, peer_up, peer_down, origin_connections);
  if constexpr (kReadsJson<decltype(f)>)
    for (std::uint64_t* rate : {&r.up, &r.down, &r.peer_up, &r.peer_down})
      if (*rate != 0) *rate = std::max<std::uint64_t>(*rate, kLeastBytesPerSecond);
}

}  // namespace net
}  // namespace p2p
