// ReferenceRules: which pins and replica requests a change of a name keeps or ends. It does no I/O.
#pragma once

#include <map>

#include "agent/replica_responses.h"
#include "engine/engine.h"
#include "release/publication.h"

namespace p2p::release {

struct OwnRequest {
  ContentId content;
  std::uint64_t release = 0;
  agent::RequestRow row;
  bool is_labeled = false;  // otherwise it may turn out to be another owner's
};
using OwnRequests = std::map<ContentId, OwnRequest>;

struct ReferenceRules {
  ReleaseList before;                  // the change
  std::string owner;                   // of the name's pins; those of its requests begin with it
  std::optional<ContentId> next = {};  // of the release that the change adds, once it is seeded
  bool wants_copies = false;           // for that release

  std::uint64_t next_number() const;
  std::string owner_of(std::uint64_t release) const;
  bool was_needed(const ContentId& content) const;
  OwnRequests own_requests(const std::vector<agent::ListedRequest>& listed) const;
  // The requests that may be withdrawn to free space for `added`, in the order of preference.
  std::vector<OwnRequest> spare_requests(const OwnRequests& requests, const Published& plan,
                                         const ContentId& added) const;
  std::optional<engine::PinChange> pin_change(const engine::ListedContent& content,
                                              const ReleaseList& after) const;
  // The releases of `before` that have replicas, and whose content is no longer listed.
  std::map<ContentId, const Release*> dropped_releases(const ReleaseList& after) const;
  // Call is_forgotten() only if this is true. Otherwise the requests need not be listed.
  bool may_have_forgotten() const;
  bool is_forgotten(const OwnRequest& request, const ReleaseList& after) const;
};

}  // namespace p2p::release
