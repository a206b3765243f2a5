// The formats in which container tools keep logins: containers-auth.json(5), which Docker's
// config.json shares, and the output of a credential helper. No error quotes its input.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "images/name.h"

namespace p2p::images {

// The name under which Docker keeps the login of Docker Hub.
inline constexpr char kDockerHubLoginKey[] = "https://index.docker.io/v1/";

struct Login {
  std::string authorization = {};  // a header's value: "Basic ...", or "Bearer ..."
  std::string refresh_token = {};  // Docker's identity token, which counts first
  std::string place = {};          // the file or program, for messages
};

// The entries of a file for one image.
struct LoginEntry {
  std::string helper = {};  // NAME of the program docker-credential-NAME, which counts first
  std::optional<Login> login = std::nullopt;
};

// The longest matching key wins: "quay.io/team" over "quay.io".
Result<LoginEntry> parse_login_file(std::string_view text, const ImageName& image);
// Nothing if the helper has no login.
Result<std::optional<Login>> parse_helper_output(std::string_view text);

}  // namespace p2p::images
