#pragma once

#include <memory>

#include "base/random.h"
#include "content/link.h"
#include "replica/messages.h"

namespace p2p::replica::test {

inline Request content_request(std::uint64_t number, std::uint32_t copies,
                               std::uint64_t bytes = 100, std::uint64_t version = 1) {
  Link link;
  put_u64(link.content.bytes.data(), mixed(number));
  return {.id = request_id(link.content),
          .version = version,
          .copies = copies,
          .name = "content" + std::to_string(number),
          .link = link.to_string(),
          .items = {{link.content, bytes}}};
}

inline Item layer(std::uint64_t number, std::uint64_t bytes) {
  Item::Blob blob;
  put_u64(blob.digest.bytes.data(), number);
  return {blob_id(blob.digest, blob.kind), bytes, blob};
}

inline RequestPtr shared(Request request) {
  return std::make_shared<const Request>(std::move(request));
}

inline Hello hello(std::uint64_t number, std::string zone = "", std::uint64_t space = 1000) {
  Hello made{
      {}, number, {"host" + std::to_string(number), "10.0.0.1:7947", std::move(zone)}, space};
  made.version = "test";
  made.max_replicas = kMaxReplicasOfHost;
  put_u64(made.host.bytes.data(), number);
  return made;
}

}  // namespace p2p::replica::test
