// The known differences between servers, by their Server header.
#pragma once

#include <string_view>

#include "origin/client.h"

namespace p2p::origin {

// The defaults are those of an unknown server.
struct ServerTraits {
  std::string_view name;
  // When an ETag in the form of an MD5 is known to be one.
  bool has_md5_etags = false, has_md5_of_parts = false, has_md5_under_sse_s3 = false;
  // It always asks for a minute or two, also while it starts, which would end the retries.
  bool overstates_retry_after = false;
  bool sends_499_at_shutdown = false;
  const char* advice_on_wrong_md5 = "";
};

inline constexpr ServerTraits kUnknownServer;
inline constexpr ServerTraits kKnownServers[] = {
    {.name = "AmazonS3",
     .has_md5_etags = true,
     .has_md5_of_parts = true,
     .has_md5_under_sse_s3 = true},
    {.name = "MinIO",
     .has_md5_etags = true,
     .overstates_retry_after = true,
     .sends_499_at_shutdown = true,
     .advice_on_wrong_md5 = ". With MinIO --no-compat, upload a CRC"}};

inline const ServerTraits& traits_of(const Answer& answer) {
  for (const ServerTraits& server : kKnownServers)
    if (server.name == answer.header("server")) return server;
  return kUnknownServer;
}

}  // namespace p2p::origin
