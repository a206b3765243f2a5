// Responds to one request for a registry's manifest, blob or list.
#pragma once

#include "images/route.h"
#include "images/source.h"

namespace p2p::images {

inline constexpr char kRegistryVersionHeader[] = "Docker-Distribution-Api-Version";
inline constexpr char kRegistryVersion[] = "registry/2.0";

// Blocks until the response is sent.
void answer_registry_call(Call& call, const Route& route, Source& source, const MirrorParts& parts);

// `code`: an error code of the distribution specification.
void send_registry_error(net::HttpReply& reply, int status, std::string_view code,
                         std::string_view message);

}  // namespace p2p::images
