// The pins and replica requests by which a name keeps its releases. They are the name's own, so
// that no other name, and no command of the operator, ends them.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "release/publisher.h"
#include "release/reference_rules.h"
#include "tools/p2p/transfer/seed_command.h"

namespace p2p::cli {

class NameReferences {
 public:
  // The publisher and the options must outlive this. `stall_timeout`: for a search among peers.
  NameReferences(release::Publisher& publisher, const SeedOptions& options,
                 std::optional<client::Client> agent, Duration stall_timeout);

  // Requests the replicas of the release that `change` is about to publish, and withdraws older
  // ones if their space is needed. Then stops the seeding.
  Status replicate(const Seeding& seeding, const ListChange& change);
  // Call it once that release is seeded. Unless it has replicas, the agent pins it.
  Status keep_next(const ContentId& content);

  // Call one of these two at the end. They log their failures.
  // After the name was changed: ends the references of releases that are no longer needed.
  void update() const;
  // Otherwise: puts the requests back as they were, and names the releases that are lost.
  void undo() const;

 private:
  using OwnRequest = release::OwnRequest;
  using Requests = release::OwnRequests;

  Link link_of(const ContentId& content) const;
  void renumber(const ReleaseList& after) const;
  void update_pins(const ReleaseList& after) const;
  Status free_space(ListChange change, const ContentId& next, std::uint64_t bytes,
                    const Error& shortage);
  Result<bool> give_up(const OwnRequest& request, const ReleaseList& releases);
  bool request_again(const OwnRequest& request) const;
  bool is_lost(const ContentId& content) const;
  std::optional<Requests> requests() const;
  Result<bool> withdraw(const Link& link, std::uint64_t number, const char* why) const;
  Status withdraw_unowned(const Link& link) const;

  release::Publisher& publisher_;
  const NameLink link_;
  const std::string owner_key_ = link_.key().swarm().hex();
  const SeedOptions& options_;
  const std::optional<client::Client> agent_;
  const Duration stall_timeout_;
  release::ReferenceRules rules_;
  std::vector<OwnRequest> given_up_;    // for space
  std::optional<OwnRequest> replaced_;  // of an earlier release with the bytes of the next
  bool was_requested_ = false;          // the next content, by this name
  bool has_unowned_request_ = false;    // for the next content
};

}  // namespace p2p::cli
