#include "doctor/host_probes.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <system_error>

#include "absl/strings/match.h"
#include "mount/mount_point.h"
#include "mount/tree_mount.h"
#include "origin/client.h"
#include "origin/environment.h"
#include "origin/url.h"
#include "os/disk_space.h"
#include "os/state_file.h"

namespace p2p::doctor {
namespace {

// The CA bundles that libcurl reads on Debian, Red Hat, SUSE and Alpine.
constexpr const char* kCaBundles[] = {"/etc/ssl/certs/ca-certificates.crt",
                                      "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
                                      "/etc/ssl/cert.pem"};
// A bundle's first certificate begins within so many bytes.
constexpr std::size_t kCaPrefixBytes = 64 * kKiB;

bool has_certificate(const std::string& file) {
  std::error_code ignored;
  if (!std::filesystem::is_regular_file(file, ignored)) return false;  // a FIFO would block
  std::string start(kCaPrefixBytes, '\0');
  std::ifstream(file).read(start.data(), std::ssize(start));
  return absl::StrContains(start, "CERTIFICATE-----");
}

std::string unusable_state_file(const std::filesystem::path& store) {
  for (const char* name :
       {"revoked", "replicas", "replica-extras", "published", "detached", "names", "clock"})
    if (const auto file = read_replaceable_file(store / name, 0); !file)
      return file.error().message;
  const std::filesystem::path corrupt = store / "revoked.corrupt";
  return may_exist(corrupt) ? "the list of revoked grants is corrupt: " + corrupt.string() : "";
}

}  // namespace

KeyFacts probe_key(const std::string& file, const Result<Keyring>& keys) {
  KeyFacts facts{file};
  if (!keys) {
    facts.failure = keys.error().message;
    facts.is_forbidden = access(file.c_str(), R_OK) != 0 && errno == EACCES;
  }
  for (std::size_t i = 0; keys && i < keys->size(); ++i)
    facts.hints.push_back(hint_text(keys->hint(i)));
  return facts;
}

std::uint64_t probe_disk(const std::filesystem::path& path, DiskFacts& facts) {
  facts.path = path.string();
  if (access(path.c_str(), W_OK) != 0) facts.failure = std::generic_category().message(errno);
  const std::filesystem::path contents = path / "contents";
  if (facts.is_store && facts.failure.empty() && access(contents.c_str(), W_OK) != 0) {
    const int failure = errno;
    facts.failure = contents.string() + ": " + std::generic_category().message(failure);
  }
  if (facts.is_store) facts.unusable = unusable_state_file(path);
  const auto space = disk_space_at(path);
  if (!space) return 0;
  facts.free_bytes = space->free_bytes;
  facts.free_inodes = space->free_inodes;
  return space->total_bytes;
}

HttpFacts probe_http(const std::string& user, bool is_needed, const std::string& mirror,
                     Duration timeout, const std::stop_token& stop) {
  HttpFacts facts{is_needed, user};
  origin::Client client({.connect_time = timeout, .stall_time = timeout, .uses_proxies = false});
  if (const Status loaded = client.load(); !loaded) facts.library_failure = loaded.error().message;
  // A response of any status shows that the server is there.
  const auto failure_of = [&](const std::string& url) {
    if (!is_needed || !facts.library_failure.empty()) return std::string();
    const auto response = client.open({.url = url, .head = true, .follows_redirects = false}, stop);
    return response ? std::string() : response.error().message;
  };

  facts.ca_file = origin::first_variable({"SSL_CERT_FILE"});
  facts.is_ca_from_variable = !facts.ca_file.empty();
  for (const char* bundle : kCaBundles)
    if (facts.ca_file.empty() && has_certificate(bundle)) facts.ca_file = bundle;
  facts.has_certificates = has_certificate(facts.ca_file);

  for (const char* variable : origin::kProxyVariables) {
    const std::string value = origin::first_variable({variable});
    if (value.empty()) continue;
    const std::string url =
        origin::shown_url(absl::StrContains(value, "://") ? value : "http://" + value);
    if (std::ranges::count(facts.proxies, url, &HttpFacts::Proxy::url) > 0) continue;
    // Without a port, a proxy is at 1080, where a request for this URL would not go.
    const bool can_probe = url.starts_with("http://") && url.rfind(':') > url.find("//");
    facts.proxies.push_back({variable, url, can_probe ? failure_of(url) : ""});
  }
  facts.mirror = mirror;
  if (!mirror.empty()) facts.mirror_failure = failure_of("http://" + mirror + "/v2/");
  return facts;
}

std::string probe_route(const std::string& server, bool only_by_proxy, Duration timeout,
                        const std::stop_token& stop) {
  if (only_by_proxy && !origin::has_proxy_variable()) return "";
  origin::Client client({.connect_time = timeout, .stall_time = timeout});
  const auto response =
      client.open({.url = server, .head = true, .follows_redirects = false}, stop);
  // A fetch brings its caller's certificates, so a rejected one still shows that the route works.
  return response || response.error().code == ErrorCode::kRefused ? "" : response.error().message;
}

FuseFacts probe_fuse() {
  FuseFacts facts;
  if (const Status usable = mount::TreeMount::check_host({}); !usable)
    facts.failure = usable.error().message;
  for (const std::filesystem::path& folder : mount::mounted_folders())
    if (mount::look_at(folder) == mount::Standing::kDead)
      facts.dead_mounts.push_back(folder.string());
  return facts;
}

}  // namespace p2p::doctor
