// NameLink: the permanent link to all releases that a publisher signs under a name.
//
//   p2p://NAME@ROOT/t=HOST:PORT/j=HOST:PORT#SECRET
//
// NAME consists of letters, digits, '-', '_' and '.'. ROOT is the publisher's root key. Trackers
// and members are as in a Link.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/endpoint.h"
#include "base/result.h"
#include "crypto/signed_record.h"

namespace p2p {

inline constexpr std::size_t kMaxNameBytes = 64;

struct NameLink {
  std::string name;
  SignerId root;
  std::vector<HostPort> trackers;
  Secret secret;
  std::vector<HostPort> members = {};

  NameKey key() const { return NameKey::of(root, name, secret); }

  // Accepts pasted text (content/pasted_link.h). Errors: kMalformed.
  static Result<NameLink> parse(std::string_view text);
  std::string to_string() const;
  // kUsage for an invalid name.
  static Status check_name(std::string_view name);
};

// Distinguishes a name's link from a content's, without validating it.
bool is_meant_as_name_link(std::string_view text);

}  // namespace p2p
