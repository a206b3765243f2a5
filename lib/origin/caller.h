// Caller: the credentials and settings with which a command reads an origin. The command collects
// them, and may pass them to its agent. They are never stored, logged or sent to a peer.
#pragma once

#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "base/id.h"
#include "origin/client.h"

namespace p2p::origin {

struct NetrcLogin {
  std::string user, password;
  bool operator==(const NetrcLogin&) const = default;
};

// The first entry of a netrc file, in the syntax that curl accepts, that names `host`; for an empty
// host, the default entry. If `user` is not empty, only entries of that user count. Parsing ends at
// a syntax error.
std::optional<NetrcLogin> find_netrc_login(std::string_view text, const std::string& host,
                                           const std::string& user);

// A distribution's whole bundle has about 220 KiB.
inline constexpr std::size_t kMaxCertificateBytes = std::size_t{1536} * 1024;
// All --header values together. Servers accept 8 to 64 KiB.
inline constexpr std::size_t kMaxCallerHeaderBytes = std::size_t{64} * 1024;

// For an object store. Azure's account key is a `secret`, with the account as its `key_id`. An
// OAuth token of Google or Azure is a `session_token`.
struct Credentials {
  std::string key_id, secret, session_token;
  std::string sas = {};  // Azure's shared access signature, as a query
  bool operator==(const Credentials&) const = default;
};

// Thread-safe.
class CredentialSource {
 public:
  virtual ~CredentialSource() = default;
  // Cheap, except when it renews the credentials, which it does well before they expire.
  virtual Result<Credentials> get(const std::stop_token& stop) = 0;
  // A server has refused these, so they may have expired: the next get() renews them, if it can.
  virtual void on_expired(const Credentials&) {}
  // For messages, like "AWS credentials from the profile 'dev'".
  virtual std::string name() const { return {}; }
};

struct Caller {
  Headers headers;    // of --header, and a hub's token
  std::string login;  // the Authorization value that netrc has for the URL's host
  std::shared_ptr<const std::string> certificates;  // see Request
  std::string endpoint;  // the base URL of the hub or the store; empty: the public hub, or AWS
  std::string region, addressing_style;           // of S3, as in ~/.aws/config; may be empty
  std::shared_ptr<CredentialSource> credentials;  // null: requests to a store are not signed
  // Without `login`: that of netrc's default entry. It is sent only if the URL itself gets a 401,
  // and check_default_login() allows it.
  std::string default_login;
  std::string netrc_problem;  // why its login is not used; it stays in the command
  std::string warning;        // about a setting that is ignored; the command shows it
  // For messages: where `credentials` and `headers` come from.
  std::vector<std::string> credential_names;
  // The command has a proxy that its agent lacks, and reads the URL itself if the agent cannot.
  bool has_other_route = false;
};

// "; the request had ...", for a refusal. Empty if that server got nothing of this caller's.
std::string sent_credentials(const Caller& caller, const Answer& answer);

// Whether the URL may get netrc's default login, which is meant for no server in particular: by
// HTTPS, or on loopback. The error explains a refusal.
Status check_default_login(std::string_view url);

// Equal for callers that an object store cannot tell apart. It reveals no secret.
Digest identity_of(const Caller& caller, const Credentials& keys);

// Sets the caller's certificates from SSL_CERT_FILE, for requests to `url`.
Status load_default_certificates(const std::string& url, Caller& caller);

struct CallerOptions {
  std::vector<std::string> headers;  // "Name: value", or "@FILE" with one on each line
  bool is_anonymous = false;         // --no-sign-request
};

// Reads the variables and files that the usual clients of such a URL read. It may run a credential
// process, or contact a role provider or the store, and so blocks.
Result<Caller> caller_for(const std::string& url, const CallerOptions& options);

}  // namespace p2p::origin
