// The netrc file, in the syntax that curl accepts.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace p2p::origin {

struct NetrcLogin {
  std::string user, password;
  bool operator==(const NetrcLogin&) const = default;
};

// The first entry for `host`, or the default entry if it comes first. If `user` is not empty, only
// entries of that user count. Parsing ends at a syntax error.
std::optional<NetrcLogin> find_netrc_login(std::string_view text, const std::string& host,
                                           const std::string& user);

}  // namespace p2p::origin
