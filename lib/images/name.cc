#include "images/name.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "crypto/sha256.h"
#include "origin/listing.h"

namespace p2p::images {
namespace {

constexpr std::string_view kOldDockerHub = "index.docker.io";
constexpr std::string_view kOfficial = "library/";
constexpr std::string_view kLatest = "latest";
constexpr std::size_t kIdDigits = 64;

bool is_lower_or_digit(char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); }

// Between two letters or digits there may be a dot, one or two underscores, or any number of
// dashes.
bool is_separator(std::string_view text) {
  const bool is_dashes = !text.empty() && text.find_first_not_of('-') == std::string_view::npos;
  return text == "." || text == "_" || text == "__" || is_dashes;
}

bool is_repository_part(std::string_view part) {
  if (part.empty() || !is_lower_or_digit(part.front()) || !is_lower_or_digit(part.back()))
    return false;
  for (auto at = part.begin(); at != part.end();) {
    const auto separator = std::find_if_not(at, part.end(), is_lower_or_digit);
    at = std::find_if(separator, part.end(), is_lower_or_digit);
    if (separator != at && !is_separator({separator, at})) return false;
  }
  return true;
}

bool is_host_part(std::string_view part) {
  return !part.empty() && part.front() != '-' && part.back() != '-' &&
         std::ranges::all_of(part, [](char c) {
           return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-';
         });
}

bool all_parts(std::string_view text, char separator, bool (*check)(std::string_view)) {
  const std::vector<std::string> parts = absl::StrSplit(std::string(text), separator);
  return std::ranges::all_of(parts, check);
}

Error wrong(std::string_view text, std::string_view why) {
  return usage_error("invalid image name '", std::string(text.substr(0, kMaxRepositoryBytes)),
                     "': ", std::string(why));
}

// Docker Hub's registry endpoint. The host in image names serves a web site instead.
constexpr char kDockerHubUrl[] = "https://registry-1.docker.io";

// The domain must be narrow and no IP address, since a pod's author chooses the rest of the name.
Result<RegistryAddress> parse_registry_pattern(std::string_view text) {
  const std::string pattern(text.substr(0, text.find('=')));
  if (pattern != text)
    return usage_error("the pattern '", pattern, "' takes no URL; its registries must use HTTPS");
  const std::string_view domain = text.starts_with("*.") ? text.substr(2) : "";
  const std::size_t dot = domain.rfind('.');
  if (!is_registry(domain) || dot == domain.npos ||
      !absl::ascii_isalpha(static_cast<unsigned char>(domain[dot + 1])))
    return usage_error("invalid pattern '", pattern,
                       "': write '*.' and a domain of at least two labels, as in '*.pkg.dev'");
  return RegistryAddress{pattern, ""};
}

}  // namespace

bool is_registry(std::string_view text) {
  if (text.empty() || text.size() > kMaxRegistryBytes) return false;
  const bool is_bracketed = text.front() == '[';
  const std::size_t end = text.find(is_bracketed ? ']' : ':');
  if (is_bracketed &&
      (end == text.npos || end == 1 || text.find_first_not_of("0123456789abcdefABCDEF:", 1) != end))
    return false;
  if (!is_bracketed && !all_parts(text.substr(0, end), '.', is_host_part)) return false;
  const std::string_view port = text.substr(std::min(end, text.size()) + is_bracketed);
  return port.empty() || (port.size() > 1 && port[0] == ':' &&
                          port.find_first_not_of("0123456789", 1) == port.npos);
}

bool is_repository(std::string_view text) {
  return text.size() <= kMaxRepositoryBytes && all_parts(text, '/', is_repository_part);
}

bool is_tag(std::string_view text) {
  if (text.empty() || text.size() > kMaxTagBytes || text.front() == '.' || text.front() == '-')
    return false;
  return std::ranges::all_of(text, [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '_' || c == '.' || c == '-';
  });
}

bool looks_like_registry(std::string_view first_part) {
  return first_part == "localhost" || first_part.find_first_of(".:") != std::string_view::npos ||
         std::ranges::any_of(first_part, absl::ascii_isupper);
}

std::optional<std::string> digest_name_of_tag(const std::string& name, const std::string& digest) {
  if (digest.empty() || name.find('@') != std::string::npos) return std::nullopt;
  return name.substr(0, name.rfind(':')) + "@" + digest;
}

std::string ImageName::to_string() const {
  std::string text = absl::StrCat(registry, "/", repository);
  if (!tag.empty()) absl::StrAppend(&text, ":", tag);
  if (digest) absl::StrAppend(&text, "@sha256:", digest->hex());
  return text;
}

Result<ImageName> parse_image_name(std::string_view text) {
  if (text.empty()) return wrong(text, "it is empty");
  if (text.size() == kIdDigits && std::ranges::all_of(text, absl::ascii_isxdigit))
    return wrong(text, "this is an image id, which does not identify a registry or repository");
  ImageName name;
  std::string_view rest = text;
  const std::size_t slash = text.find('/');
  if (slash != std::string_view::npos && looks_like_registry(text.substr(0, slash))) {
    name.registry = text.substr(0, slash);
    rest.remove_prefix(slash + 1);
    if (!is_registry(name.registry))
      return wrong(text, absl::StrCat("'", name.registry, "' is not a valid registry name"));
  }
  if (name.registry.empty() || name.registry == kOldDockerHub) name.registry = kDockerHub;

  if (const std::size_t at = rest.find('@'); at != std::string_view::npos) {
    const std::string_view digest = rest.substr(at + 1);
    constexpr std::string_view kPrefix = "sha256:";
    if (digest.starts_with(kPrefix)) name.digest = parse_sha256(digest);
    if (!name.digest)
      return wrong(text,
                   "'@' must be followed by sha256: and 64 hexadecimal digits; other digests are "
                   "not supported");
    rest = rest.substr(0, at);
  }
  if (const std::size_t colon = rest.find(':'); colon != std::string_view::npos) {
    name.tag = rest.substr(colon + 1);
    if (!is_tag(name.tag))
      return wrong(text, absl::StrCat("a tag must have 1 to ", kMaxTagBytes,
                                      " letters, digits, dots, dashes and underscores, and must "
                                      "not begin with a dot or dash"));
    rest = rest.substr(0, colon);
  }
  name.repository = rest;
  if (name.registry == kDockerHub && rest.find('/') == std::string_view::npos)
    name.repository.insert(0, kOfficial);
  if (name.repository.size() > kMaxRepositoryBytes)
    return wrong(text, absl::StrCat("it is longer than ", kMaxRepositoryBytes, " characters"));
  if (!is_repository(name.repository))
    return wrong(text,
                 "it must have only lowercase letters and digits, with single dots, underscores or "
                 "dashes between them, as in registry.example.org/team/app:v1");
  if (name.tag.empty() && !name.digest) name.tag = kLatest;
  return name;
}

Result<std::string> parse_base_url(std::string_view url, std::string_view what) {
  std::string_view host = url;
  for (const std::string_view scheme : {"http://", "https://"})
    if (url.starts_with(scheme)) host.remove_prefix(scheme.size());
  const bool has_scheme = host.size() < url.size();
  while (host.ends_with('/')) host.remove_suffix(1);
  const std::string_view path = host.substr(std::min(host.find('/'), host.size()));
  const bool is_plain_path = origin::encode_path(path) == path && path.find("/.") == path.npos &&
                             path.find("//") == path.npos;
  if (!has_scheme || !is_registry(host.substr(0, host.find('/'))) || !is_plain_path)
    return usage_error(std::string(what),
                       " must have the form http://HOST[:PORT][/PATH] or "
                       "https://HOST[:PORT][/PATH], as in http://10.0.0.5:5000");
  return std::string(url.substr(0, url.find("://") + 3)) + std::string(host);
}

std::string server_of_url(const std::string& url) {
  return url.substr(0, url.find('/', url.find("://") + 3));
}

std::string RegistryAddress::api() const {
  return url + ((url + "/").find("/v2/", server_of_url(url).size()) == url.npos ? "/v2/" : "/");
}

std::string RegistryAddress::api_root() const {
  return api().substr(0, api().find("/v2/", server_of_url(url).size())) + "/v2/";
}

Result<RegistryAddress> parse_registry_address(std::string_view text) {
  const std::size_t sign = text.find('=');
  if (text.find('*') < sign) return parse_registry_pattern(text);
  RegistryAddress address;
  address.name = text.substr(0, sign);
  if (!is_registry(address.name))
    return usage_error("'", address.name,
                       "' is not a valid registry name; write HOST, HOST:PORT or HOST=URL, "
                       "as in registry.example.org or docker.io=http://10.0.0.5:5000");
  if (sign == std::string_view::npos) {
    address.url = address.name == kDockerHub ? kDockerHubUrl : "https://" + address.name;
    return address;
  }
  P2P_ASSIGN(address.url, parse_base_url(text.substr(sign + 1), "the URL of " + address.name));
  return address;
}

std::vector<RegistryAddress> public_registries() {
  std::vector<RegistryAddress> addresses;
  for (const char* name : {kDockerHub, "quay.io", "ghcr.io", "gcr.io", "registry.k8s.io",
                           "public.ecr.aws", "mcr.microsoft.com", "registry.gitlab.com", "nvcr.io",
                           "registry.access.redhat.com", "lscr.io", "cgr.dev"})
    addresses.push_back(*parse_registry_address(name));
  return addresses;
}

}  // namespace p2p::images
