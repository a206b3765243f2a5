// A publisher's key files (crypto/signed_record.h). They are text, with these lines:
//
//   publisher.key        "p2p publisher 1", "root HEX", "serial N", "appointed HEX", "signer KEY",
//                        "names SECRET", and "id own" if it replaces another key
//   publisher.key.root   "p2p publisher root 1", "key KEY", "names SECRET"
//
// The root is needed only to appoint a new signing key, and should be kept offline.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "base/endpoint.h"
#include "base/result.h"
#include "release/name_link.h"

namespace p2p::release {

class PublisherKey {
 public:
  // Writes a signing key appointed by the root in the file `root`. If that is empty, a new root is
  // written beside the key. kExists if `path` exists.
  static Status make(const std::filesystem::path& path, const std::string& root);
  static Result<PublisherKey> read(const std::filesystem::path& path);
  // `path` names the text in errors.
  static Result<PublisherKey> parse(const std::string& text, const std::filesystem::path& path);

  // The same arguments always give the same link.
  NameLink link_of(const std::string& name, std::vector<HostPort> trackers,
                   std::vector<HostPort> members) const;
  SignedRecord sign(const NameLink& link, std::uint64_t number, ByteView text) const;
  const Appointment& appointment() const { return appointment_; }
  // The seed of the key that signs replica requests. It stays the same when the signing key is
  // replaced, and cannot sign a release, so the agent may have it.
  Secret replica_signer() const;
  // A replacement has a second such key, which the keys before it lack.
  const std::optional<Secret>& own_signer() const { return own_signer_; }
  SignerId operator_id() const {
    return Signer::from_seed(own_signer_.value_or(replica_signer())).id();
  }

 private:
  PublisherKey(Appointment appointment, const Secret& signer, const Secret& names)
      : appointment_(appointment), signer_(Signer::from_seed(signer)), names_(names) {}

  Appointment appointment_;
  Signer signer_;
  Secret names_;  // each name's secret is derived from it
  std::optional<Secret> own_signer_;
};

}  // namespace p2p::release
