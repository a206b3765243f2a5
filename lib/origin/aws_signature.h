// AWS Signature Version 4. libcurl has its own, but version 7.88 does not sort the query, so
// servers reject its listings.
#pragma once

#include <cstdint>
#include <string>

#include "origin/caller.h"

namespace p2p::origin {

struct SigningScope {
  std::string region, service;
  std::int64_t time = 0;  // seconds since 1970
};

// Adds Host, Authorization and the x-amz-* headers of the signature. The URL's path and query must
// be encoded as by encode_path() and encode_component(). The signature covers the host, the body,
// and the Content-Type, Range and x-amz-* lines of request.headers.
Status sign_request(Request& request, const Credentials& credentials, const SigningScope& scope);

// See advice_on_credential().
std::string advice_on_credentials(const Credentials& credentials);

}  // namespace p2p::origin
