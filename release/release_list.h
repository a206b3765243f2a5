// ReleaseList: the latest releases of a name, newest last. It is the payload of the name's signed
// record (crypto/signed_record.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/link.h"
#include "crypto/keys.h"
#include "crypto/signed_record.h"
#include "release/canary.h"
#include "release/name_link.h"

namespace p2p {

inline constexpr std::size_t kMaxNoteBytes = 200;
inline constexpr std::size_t kMaxContentNameBytes = 64;
inline constexpr std::size_t kMaxReleases = 8;

struct Release {
  std::uint64_t number = 0;
  std::int64_t time = 0;  // Unix time
  ContentId content;
  std::optional<Secret> secret;  // of the content's link; none under a cluster key
  std::string note;              // the publisher's description
  // Lets a host rebuild the manifest from its own copy. Empty if the name is too long.
  std::string content_name = {};
  std::optional<CanaryStage> canary = {};  // none: released to all hosts

  // A rolled-back release is stored as a canary stage without hosts, so no follower installs it.
  void mark_rolled_back() { canary = CanaryStage{0, "", 0}; }
  bool is_rolled_back() const { return canary == CanaryStage{0, "", 0}; }
  Link link(const NameLink& name) const {
    return {content, name.trackers, {}, secret, name.members};
  }
  bool operator==(const Release&) const = default;
};

struct ReleaseList {
  std::int64_t confirmed = 0;  // when the publisher last signed the list; Unix time
  std::vector<Release> releases;

  // Null if the list is empty.
  const Release* current() const { return releases.empty() ? nullptr : &releases.back(); }
  const Release* find(std::uint64_t number) const;
  // Appends the release with the next number, and drops the oldest ones that no longer fit.
  void add(Release release);

  Bytes encode() const;
  static Result<ReleaseList> decode(ByteView bytes);  // errors: kMalformed
  // Nothing if the secret is wrong, or the payload needs a later version.
  static std::optional<ReleaseList> of(const SignedRecord& record, const Secret& secret);
  bool operator==(const ReleaseList&) const = default;
};

}  // namespace p2p
