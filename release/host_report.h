// HostReport: the state of one follower. The host signs it with its own key and encrypts it with
// the name's secret, so trackers relay it without being able to read it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "crypto/keys.h"
#include "crypto/signature.h"
#include "tracker/follower_state.h"

namespace p2p {

inline constexpr std::size_t kMaxHostNameBytes = 64;
inline constexpr std::size_t kMaxWhyBytes = 100;

struct HostReport {
  using State = FollowerState;

  SignerId host;
  std::string name;          // host name
  std::uint64_t number = 0;  // of the release
  State state = State::kFetching;
  std::int64_t since = 0;  // when the state began; Unix time
  std::string why;         // reason for kFailed or kWaiting
  std::uint64_t runs = 0;  // the host's current release; 0: none, or no longer listed

  // `host` is taken from `key`. Texts over their limits are truncated.
  Bytes seal(const Signer& key, const Secret& name_secret) const;
  // Nothing if the report is for another name, was altered, or is not signed by its host.
  static std::optional<HostReport> open(ByteView sealed, const Secret& name_secret);
  bool operator==(const HostReport&) const = default;
};

}  // namespace p2p
