// TagResolver: asks the planners what the tags of imported images stand for (replica/imports.h).
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "agent/blobs.h"
#include "base/recent.h"
#include "net/lifetime.h"
#include "replica/holder.h"

namespace p2p::engine {
class LocalEngine;
}

namespace p2p::replica {

inline constexpr std::size_t kMaxResolvedTags = 1000;
// The wait for any planner if this host knows an earlier version of the tag, and for a listing.
inline constexpr Duration kKnownTagTimeout = std::chrono::seconds(3);

class TagResolver {
 public:
  // Returns this host's holder, which may be null.
  using GetHolder = std::function<const Holder*()>;

  // The engine must outlive it. Without `operators`, those of the planners count.
  TagResolver(engine::LocalEngine& engine, Operators operators, GetHolder holder);
  ~TagResolver();

  // While no planner responds, the result is the newest version that this host has seen.
  void resolve(const std::string& name, const agent::OnImportedTag& done);
  // Fails unless a settled planner responds. The listing begins after this call.
  void list(const std::string& repository, const agent::OnImportedRepository& done);
  // The tags that this host has resolved, or stores as a holder or witness.
  std::map<std::string, Sha256> known_tags() const;

 private:
  struct Lookup;
  using ListCalls = std::multimap<std::string, agent::OnImportedRepository>;

  void start_listing();
  void on_listing_change();
  RequestPtr newest_known(const RequestId& id) const;
  void on_change(const std::string& name);
  Result<agent::ImportedTag> result_of(const std::string& name, const Lookup& lookup,
                                       const std::optional<Error>& outage);

  engine::LocalEngine& engine_;
  const bool has_own_operators_;
  Authority authority_;
  const GetHolder holder_;
  Recent<RequestId, RequestPtr> resolved_{kMaxResolvedTags};
  std::map<std::string, std::unique_ptr<Lookup>> lookups_;
  // One listing runs at a time, and serves all calls that came before it.
  std::unique_ptr<Lookup> listing_;
  ListCalls served_calls_, queued_calls_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::replica
