// SignedRecord: what a publisher says of a name, as whoever passes it on sees it. Anybody can check
// who said it and which record is the newer; only holders of the name's link can read it.
//
// A publisher has a root key, which stays offline, and appoints the key that signs. A later
// appointment takes the place of all before: records of a key that was lost or stolen count no
// more, whatever their number.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "crypto/keys.h"
#include "crypto/signature.h"

namespace p2p {

inline constexpr std::size_t kMaxSignedRecordBytes = 1536;
// What is left of that for what the publisher says.
inline constexpr std::size_t kMaxSaidBytes = 1200;

// "This key signs for me."
struct Appointment {
  SignerId root, signer;
  std::uint64_t serial = 0;  // the highest counts
  Signature signature;       // of the root

  static Appointment make(const Signer& root, const SignerId& signer, std::uint64_t serial);
  bool is_genuine() const;
  bool operator==(const Appointment&) const = default;
};

// What a name is known by. Its text tells nobody anything who has not the secret of its link.
struct NameKey {
  SignerId root;
  Digest label;

  static NameKey of(const SignerId& root, std::string_view name, const Secret& secret);
  // The swarm id under which owners store this name's record.
  SwarmId swarm() const;
  bool operator==(const NameKey&) const = default;
};

// Of the links of a publisher's names each has its own, made of the one secret that it keeps.
Secret name_secret(const Secret& of_publisher, std::string_view name);

struct SignedRecord {
  Appointment appointment;
  Digest label;
  std::uint64_t number = 0;
  Bytes sealed;
  Signature signature;  // of the appointed key

  static SignedRecord sign(const Appointment& appointment, const Signer& signer,
                           const NameKey& name, std::uint64_t number, const Secret& secret,
                           ByteView text);
  // Checks both signatures.
  bool is_genuine() const;
  SwarmId swarm() const { return NameKey{appointment.root, label}.swarm(); }
  // A record supersedes any record of the same name with a lower rank.
  std::pair<std::uint64_t, std::uint64_t> rank() const { return {appointment.serial, number}; }
  // Nothing where the secret is not that of the name.
  std::optional<Bytes> read(const Secret& secret) const;

  Bytes encode() const;
  static Result<SignedRecord> decode(ByteView bytes);  // errors: kMalformed, kLimit
  bool operator==(const SignedRecord&) const = default;
};

}  // namespace p2p
