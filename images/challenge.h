// What a registry says by WWW-Authenticate (RFC 9110, 11.6.1) of how to log in.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace p2p::images {

struct Challenge {
  std::string scheme;                                           // in lower case: "bearer", "basic"
  std::vector<std::pair<std::string, std::string>> parameters;  // names in lower case

  std::string_view parameter(std::string_view name) const;  // empty where it has none
  bool operator==(const Challenge&) const = default;
};

// What cannot be read is passed over.
std::vector<Challenge> parse_challenges(std::string_view header);

// Adds the scope for pulling the repository to a header that is one bearer challenge without any.
// Clients would derive it from the name that they use, which at a mirror is another one.
std::string with_pull_scope(std::string header, const std::string& repository);

// Where a token is to be had without credentials, by the registries' token specification. Nothing
// where the challenge asks for something else, or leads from an encrypted registry to a server that
// is not.
std::optional<std::string> token_url(const Challenge& challenge, bool is_encrypted);

}  // namespace p2p::images
