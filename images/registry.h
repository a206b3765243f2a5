// Registry: what one registry says of its images, and whether everybody may have them. Calls block.
//
// Registries want a token even for public images. So a repository is public where a token that is
// given without credentials opens it; that is found out once, and holds for some minutes. The
// caller's own credentials are used for the others alone, at each request anew, and are never kept.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/id.h"
#include "images/address.h"
#include "images/recent.h"
#include "images/upstream.h"
#include "origin/client.h"

namespace p2p::images {

// What has been found out about a repository holds for so long; less where its token does.
inline constexpr Duration kAccessTime = std::chrono::minutes(5);
// A registry that did not answer is not asked again for so long: an image has many layers, and each
// would wait in vain.
inline constexpr Duration kAwayTime = std::chrono::seconds(5);
// Cached anonymous tokens of one registry: those of some thousand repositories.
inline constexpr std::size_t kMaxAccessBytes = std::size_t{16} * 1024 * 1024;
inline constexpr std::size_t kMaxTokenBytes = 64 * 1024;  // an answer with a token

// What is asked for.
struct Item {
  enum class Kind { kManifest, kBlob };
  Kind kind;
  std::string repository;  // "library/debian"
  std::string reference;   // "sha256:...", or a tag
};

struct Told {
  enum class What {
    kHere,
    kAbsent,    // or it is not for this caller, and no login would help
    kLogin,     // see `challenges`
    kNoAnswer,  // the registry cannot be reached, or is too busy
  };
  What what;
  std::string why = {};                      // for people; empty where it is there
  std::vector<std::string> challenges = {};  // WWW-Authenticate, a header each
  bool is_silent = false;                    // not a word came: it is not asked again for a while
  // Of what is there:
  bool is_closed = false;             // not for everybody
  std::optional<Sha256> digest = {};  // of a manifest
  std::optional<std::uint64_t> bytes = {};
  origin::Request request = {};  // by which it is read, with credentials
};

class Registry {
 public:
  Registry(RegistryAddress address, std::shared_ptr<origin::Client> client)
      : address_(std::move(address)), client_(std::move(client)) {}

  const RegistryAddress& address() const { return address_; }
  UpstreamReport health() const { return upstream_.report(); }

  // `authorization`: the caller's, or empty. Thread-safe, as all of this.
  Told ask(const Item& item, const std::string& authorization, const std::stop_token& stop);
  // How it is read, where its repository is known to be public; without asking anybody.
  std::optional<origin::Request> public_request(const Item& item) const;

 private:
  struct Access {
    bool is_public = false;
    std::string authorization;  // that opens it to everybody; may be empty
    Time until{};
  };
  struct Reply {
    Result<origin::Answer> answer;
    std::vector<std::string> challenges = {};
  };

  // Without credentials, or with a token that is given without.
  Told ask_as_anybody(const Item& item, const std::stop_token& stop);
  Told ask_server(const Item& item, const std::string& authorization, const std::stop_token& stop);
  origin::Request request(const Item& item, const std::string& authorization) const;
  Reply head(const Item& item, const std::string& authorization, const std::stop_token& stop) const;
  // With a token for everybody. kRefused: there is none; else its server does not answer.
  Result<Access> anonymous(const std::vector<std::string>& challenges,
                           const std::stop_token& stop) const;
  Told no_answer(const Error& why) const;
  Told told(const Item& item, const Reply& reply, bool is_closed, const std::string& authorization,
            const std::stop_token& stop) const;
  std::optional<Access> access(const std::string& repository) const;
  void set_access(const std::string& repository, Access access);

  const RegistryAddress address_;
  const std::shared_ptr<origin::Client> client_;
  Upstream upstream_{"registry", address_.name};
  mutable std::mutex mutex_;
  // Guarded by mutex_.
  Recent<std::string, Access> access_{kMaxAccessBytes};  // by repository
  Time away_until_{};
};

}  // namespace p2p::images
