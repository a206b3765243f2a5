// Publisher: changes the release list of a name, signs it and sends it to the name's owners.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>

#include "release/name_owners.h"
#include "release/publisher_key.h"

namespace p2p::release {

class Publisher {
 public:
  // Reads the name's state from its owners and from `records`, the folder in which this machine
  // keeps what it has signed. kRefused if the root has appointed a newer key.
  static Result<Publisher> open(PublisherKey key, NameOwners owners,
                                const std::optional<std::filesystem::path>& records);

  const NameLink& link() const { return owners_.link(); }
  const NameState& state() const { return state_; }

  // These block until an owner has the new record. They set the release's number and time.
  Status publish(Release release);
  // Publishes the last promoted release before the current one again. `release` gives the note and
  // the canary stage.
  Status roll_back(Release release);
  // Signs the unchanged list with the present time.
  Status confirm();

  // Call it after publishing. While the result lives, owners that restart or join get the record,
  // and the progress of the canary stage is logged.
  std::shared_ptr<void> watch(net::Loop& loop, const OpenSession& open_session) const;

 private:
  Publisher(PublisherKey key, NameOwners owners);
  void promote_if_healthy();

  PublisherKey key_;
  NameOwners owners_;
  std::optional<std::filesystem::path> record_file_;
  NameState state_;
};

}  // namespace p2p::release
