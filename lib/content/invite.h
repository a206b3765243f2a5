// Invite: the text that `p2p init` prints, and `p2p join` takes.
#pragma once

#include "content/link.h"

namespace p2p {

struct Invite {
  ContentId operator_id;
  std::vector<HostPort> trackers;
  Secret key;  // the cluster key, or with `expires` that of crypto/invite_key.h
  bool expires = false;
  // If a tracker is in several networks: its entry of `trackers`, and then its other addresses.
  std::vector<HostPort> alternatives = {};

  // Finds it in pasted text. Errors: kMalformed.
  static Result<Invite> parse(std::string_view text);
  std::string to_string() const;
  // Replaces the cluster key by one that is valid until this Unix time.
  void expire_at(std::int64_t time);
  bool is_for(const Secret& cluster_key) const;
  bool operator==(const Invite&) const = default;
};

}  // namespace p2p
