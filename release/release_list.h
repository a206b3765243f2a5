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
#include "release/release_state.h"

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
  std::optional<CanaryStage> canary = {};  // set exactly in the state kCanary
  ReleaseState state = ReleaseState::kPromoted;
  // Identifies the command that published it, whatever number it gets. 0 from 95243c0.
  std::uint32_t nonce = 0;
  bool has_copies = false;  // a publisher has requested replicas of the content

  void apply(ReleaseEvent event);
  ReleaseTag tag() const;
  bool is_same_as(const Release& other) const;
  Link link(const NameLink& name) const {
    return {content, name.trackers, {}, secret, name.members};
  }
  bool operator==(const Release&) const = default;
};

struct ReleaseList {
  std::int64_t confirmed_ms = 0;  // when the publisher last signed the list; Unix time
  std::vector<Release> releases;

  // These return null if there is no such release.
  const Release* newest() const { return releases.empty() ? nullptr : &releases.back(); }
  const Release* find(std::uint64_t number) const;
  const Release* find_same(const Release& release) const;
  const Release* find_content(const ContentId& content) const;  // the newest with it
  // The newest promoted release, optionally among those with another content.
  const Release* last_good(const std::optional<ContentId>& except = std::nullopt) const;

  // Whether it is the newest release, or one of the last two good ones, which a rollback may need.
  bool is_needed(const Release& listed) const;

  // Applies the event to the release with this tag, if it is listed. If a promoted release fails,
  // so do the earlier ones with the same content.
  void apply(ReleaseTag tag, ReleaseEvent event);
  // Appends the release with the next number. Drops the oldest ones that no longer fit, but not the
  // last two good ones: the later of them may still turn out to be bad.
  void add(Release release);

  Bytes encode() const;
  static Result<ReleaseList> decode(ByteView bytes);  // errors: kMalformed
  // Nothing if the secret is wrong, or the payload needs a later version.
  static std::optional<ReleaseList> of(const SignedRecord& record, const Secret& secret);
  // Drops releases, and then notes, until the encoding fits into a record.
  void shrink_to_fit();
  bool operator==(const ReleaseList&) const = default;
};

}  // namespace p2p
