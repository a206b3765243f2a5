// Names of images as people write them: "debian", "debian:12", "team/app@sha256:...",
// "registry.example.org:5000/app:v1". The grammar, and what a short name stands for, are those of
// the distribution project (github.com/distribution/reference), which the runtimes use too.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/id.h"
#include "base/result.h"
#include "content/import_registry.h"

namespace p2p::images {

inline constexpr std::size_t kMaxRegistryBytes = 255;    // a DNS name, and a port
inline constexpr std::size_t kMaxRepositoryBytes = 255;  // of the grammar, as the next one
inline constexpr std::size_t kMaxTagBytes = 128;
inline constexpr char kDockerHub[] = "docker.io";

struct ImageName {
  std::string registry;          // "docker.io", "registry.example.org:5000"
  std::string repository;        // "library/debian"
  std::string tag;               // empty where only a digest is known
  std::optional<Sha256> digest;  // counts, where there is a tag too

  // In full: "docker.io/library/debian:12".
  std::string to_string() const;
  bool operator==(const ImageName&) const = default;
};

// With the tag "latest" where neither a tag nor a digest is written. kUsage says what is wrong.
Result<ImageName> parse_image_name(std::string_view text);

// Turns the full name "REPOSITORY:TAG" into "REPOSITORY@DIGEST". Nothing if it has a digest
// already, or if `digest` is empty.
std::optional<std::string> digest_name_of_tag(const std::string& name, const std::string& digest);

// Parts of a name, each by itself.
bool is_registry(std::string_view text);    // with or without a port
bool is_repository(std::string_view text);  // "library/debian"
bool is_tag(std::string_view text);
// The beginning of a name is a registry only where it cannot be a part of a repository: it has a
// dot or a colon, or is "localhost".
bool looks_like_registry(std::string_view first_part);

// Which registries may be asked, and where each is really reached.

struct RegistryAddress {
  std::string name;              // as names of images have it: "docker.io"
  std::string url;               // "https://registry-1.docker.io", without a slash at its end
  bool serves_private = false;   // --serve-private
  bool is_from_pattern = false;  // it may be a stranger's, so no redirect leaves HTTPS

  // Repositories lie below it. That is URL/v2/, unless the URL's path has a /v2 already, as that of
  // a Harbor project does.
  std::string api() const;
  std::string api_root() const;  // up to and including /v2/
  // The repository's name at the server.
  std::string scope_of(const std::string& repository) const {
    return api().substr(api_root().size()) + repository;
  }
  bool is_encrypted() const { return url.starts_with("https://"); }
  // It stands for the imported images, and has no server.
  bool is_import() const { return name == kImportRegistry && url == "https://" + name; }
  bool operator==(const RegistryAddress&) const = default;
};

// A pattern, such as "*.pkg.dev", stands for all registries below a domain.
inline bool is_registry_pattern(std::string_view name) { return name.starts_with('*'); }
inline bool matches_pattern(std::string_view registry, std::string_view pattern) {
  return is_registry_pattern(pattern) && is_registry(registry) &&
         registry.ends_with(pattern.substr(1));
}

// The scheme, host and port of a base URL.
std::string server_of_url(const std::string& url);

// "HOST" or "HOST=URL", where URL is http:// or https://, a host and, if need be, a port and a
// path; or a pattern, which gets no URL. kUsage says what is wrong.
Result<RegistryAddress> parse_registry_address(std::string_view text);

// Those from which most public images come.
std::vector<RegistryAddress> public_registries();

// "http://HOST[:PORT]" or with https, and nothing behind it but a slash; returns it without that.
// `what` begins the message: "the hub's address".
Result<std::string> parse_base_url(std::string_view url, std::string_view what);

}  // namespace p2p::images
