// SwarmChoice: takes the secret and the addresses of an entry's swarm from its requests.
#pragma once

#include "engine/context.h"
#include "engine/request.h"

namespace p2p::engine {

class Transfer;

class SwarmChoice {
 public:
  SwarmChoice(Context& context, Transfer& transfer) : context_(context), transfer_(transfer) {}

  // These two return whether the download should start over.
  bool adopt(const Request& request, const std::optional<BlobSource>& blob = std::nullopt);
  bool follow_requests();
  void on_download() { has_untried_addresses_ = false; }

 private:
  bool needs_other_addresses() const;
  bool may_change_swarm() const;

  Context& context_;
  Transfer& transfer_;
  bool has_untried_addresses_ = false;  // added to the record since the download began
};

}  // namespace p2p::engine
