#include "images/route.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "base/text.h"
#include "crypto/sha256.h"
#include "http/message.h"

namespace p2p::images {
namespace {

constexpr std::string_view kBase = "/v2/";
constexpr std::string_view kPortMark = "__";

// Returns the value of ns, and appends the other parameters to `others`.
std::optional<std::string> take_ns(std::string_view query, std::string& others) {
  std::optional<std::string> ns;
  while (!query.empty()) {
    const std::string_view item = take_until(query, '&');
    if (!item.starts_with("ns="))
      others.append(others.empty() ? "" : "&").append(item);
    else if (!ns)
      ns = http::decode_url(item.substr(3)).value_or("");
  }
  return ns;
}

// A tag, or a digest of any algorithm.
bool is_reference(std::string_view text) {
  constexpr std::size_t kMaxBytes = 255;
  const auto is_allowed = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           std::string_view("_.:+=-").find(c) != std::string_view::npos;
  };
  return !text.empty() && text.size() <= kMaxBytes && text.front() != '.' &&
         std::ranges::all_of(text, is_allowed);
}

// Cuts the last part off.
std::string_view take_last(std::string_view& path) {
  const std::size_t slash = path.rfind('/');
  if (slash == std::string_view::npos) return {};
  const std::string_view last = path.substr(slash + 1);
  path = path.substr(0, slash);
  return last;
}

// The registry that the first part of a path names; empty where that is a part of a repository. No
// name at Docker Hub begins with a part that has underscores.
std::string registry_of(std::string_view first_part) {
  const std::size_t mark = first_part.rfind(kPortMark);
  if (mark != std::string_view::npos) {
    const std::string_view port = first_part.substr(mark + kPortMark.size());
    if (!port.empty() && port.find_first_not_of("0123456789") == std::string_view::npos)
      return std::string(first_part.substr(0, mark)) + ":" + std::string(port);
  }
  return looks_like_registry(first_part) ? std::string(first_part) : "";
}

}  // namespace

std::string path_of_registry(std::string_view registry) {
  std::string path(registry);
  const std::size_t colon = path.rfind(':');
  if (colon != std::string::npos && !path.ends_with(']')) path.replace(colon, 1, kPortMark);
  return path;
}

bool is_registry_check(std::string_view path) { return path == kBase || path == "/v2"; }

std::optional<Route> parse_route(std::string_view path, std::string_view query) {
  if (!path.starts_with(kBase)) return std::nullopt;
  path.remove_prefix(kBase.size());
  const std::string_view reference = take_last(path);
  const std::string_view kind = take_last(path);
  const bool is_known =
      kind == "manifests" || kind == "blobs" || kind == "tags" || kind == "referrers";
  if (!is_known || !is_reference(reference)) return std::nullopt;
  Route route{Route::Kind::kOther, {}, std::string(kind) + "/" + std::string(reference)};
  const auto digest = reference.starts_with("sha256:") ? parse_sha256(reference) : std::nullopt;
  if (digest && (kind == "blobs" || kind == "manifests")) {
    route.kind = kind == "blobs" ? Route::Kind::kBlob : Route::Kind::kManifest;
    route.name.digest = digest;
  } else if (kind == "manifests" && is_tag(reference)) {
    route.kind = Route::Kind::kManifest;
    route.name.tag = reference;
  }
  if (const auto registry = take_ns(query, route.query)) {
    route.has_ns = true;
    route.name.registry = *registry;
  } else {
    const std::size_t slash = path.find('/');
    if (slash != std::string_view::npos) route.name.registry = registry_of(path.substr(0, slash));
    if (route.name.registry.empty())
      route.name.registry = kDockerHub;
    else
      path.remove_prefix(slash + 1);
  }
  route.name.repository = path;
  if (!is_registry(route.name.registry) || !is_repository(path)) return std::nullopt;
  return route;
}

}  // namespace p2p::images
