// HubFile: what a hub's response says about a file.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/id.h"
#include "http/message.h"
#include "images/buffer.h"
#include "images/file_answer.h"

namespace p2p::images {

// The Python client refuses a longer file unless it may use the Xet protocol.
inline constexpr std::uint64_t kMaxPlainHubFileBytes = 50'000'000'000;

struct HubFile {
  net::HttpHeaders headers;  // the hub's, with names in lower case
  std::uint64_t bytes = 0;
  std::optional<Sha256> digest = std::nullopt;  // of a large file
  std::string location =
      {};  // where redirects lead: a large file's CDN, a small file's URL at the hub
  SharedText body = nullptr;  // of a small file, if it was read whole

  std::string header(std::string_view name) const;
  // The headers for a client that gets the file from the mirror.
  FileAnswer answer() const;
};

// A hub describes a large file by X-Linked-ETag and X-Linked-Size, mostly in a redirect to its CDN.
std::optional<HubFile> large_hub_file(const origin::Answer& answer, net::HttpHeaders headers);

// Sends each request to the presigned `location`, without credentials. Once that has expired,
// requests go to the hub again.
std::shared_ptr<origin::Authorizer> location_authorizer(std::string location);

}  // namespace p2p::images
