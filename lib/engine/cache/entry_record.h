// EntryRecord: the saved state of one cache entry.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "base/endpoint.h"
#include "base/id.h"
#include "base/result.h"
#include "content/blob.h"
#include "content/excludes.h"
#include "content/link.h"
#include "content/part.h"
#include "crypto/keys.h"
#include "engine/user.h"
#include "net/transport/bandwidth.h"
#include "storage/files/file_set.h"

namespace p2p::engine {

// The content of a link, whose data is in the store.
struct StoredContent {};

// See content/blob.h; the entry's id is its blob_id(). Versions without blobs do not serve it.
struct StoredBlob {
  Sha256 digest;
  BlobKind kind = BlobKind::kOpen;
  std::optional<ContentId> manifest = std::nullopt;  // the id of its manifest, once it is complete
  std::uint64_t edition = 0;                         // see BlobSource
  bool is_public = false;                            // the origin has served it without credentials
  // All listings of a folder share this hash of its URL and patterns. Other blobs have 0.
  std::uint64_t selection = 0;
};

// The content of a link, served from a path of this host.
struct SeededPath {
  std::string path;
  TreeOptions tree = {};
  // Set for several paths, whose common folder is `path`. Versions that ignore it look for each
  // file under its name in that folder.
  FileSet::Parts parts = {};
};

// The target of a fetch with `--copy none`. The download writes there, and the entry is served from
// there while it is intact. The agent never changes it.
struct TargetCopy {
  std::string path;  // empty until it is complete
  std::optional<StoredBlob> blob;
  // The target of an ordinary update instead. It only adds to the chunks that the update has
  // stored, and the entry falls back to these when the target changes.
  bool is_updated = false;
};

// A content may move between these places. It never becomes a blob, nor the reverse.
using EntryKind = std::variant<StoredContent, StoredBlob, SeededPath, TargetCopy>;

// The owner of the pins of `p2p pin`, `--pin` and `seed`.
inline constexpr char kOperator[] = "operator";
// Versions before 0.3.0 name no owner. Such a pin may be anyone's, so the first follower or
// publisher that pins the content adopts it, and any unpin ends it.
inline constexpr char kLegacyOwner[] = "operator (before 0.3.0)";
// The owner of the pins of `deploy` and `follow` is this, followed by the real path of their
// folder.
inline constexpr std::string_view kFolderOwner = "follower of ";
// By owner, with the release of a name that the content is, or 0.
using Pins = std::map<std::string, std::uint64_t>;

// Whether all users of the agent may see the content of a link. It is restricted until its manifest
// or its seeded path has shown otherwise, and once it is open it stays so.
enum class Exposure { kUndecided, kRestricted, kOpen };

// Why a superseded version stays: the next one of its series may be encoded against it.
struct DeltaBase {
  std::string series;         // a target, or the owner of a publisher's pins; empty: it is no base
  std::uint64_t release = 0;  // of that publisher
  bool operator==(const DeltaBase&) const = default;
};

struct EntryRecord {
  // kWanted: to be fetched, also after a restart. kPartial: given up, or never finished; what was
  // verified is kept. kComplete: all of it is here and was verified.
  enum class State { kWanted, kPartial, kComplete };

  ContentId content;
  State state = State::kWanted;
  // Whom the content is closed by: the secret of its link, or the first cluster key. That key is
  // not saved; follow_keys() puts it back.
  Secret psk;
  bool has_link_secret = true;                       // else psk is the cluster's
  std::vector<HostPort> trackers, seeders, members;  // of its link
  std::string name;              // of the content; empty until its manifest is here
  std::uint64_t bytes = 0;       // of the whole content; 0 until then
  std::uint64_t hole_bytes = 0;  // of these, in chunks of zeros that the store keeps as holes
  Pins pins;
  std::map<std::string, std::string> pin_volumes;  // by owner; see FolderPins
  std::int64_t added = 0, last_used = 0;  // seconds since 1970, as the machine's clock had it
  // By the store's own clock (engine/cache/cache.h). Older versions do not write it.
  std::optional<std::int64_t> used_at;
  std::int64_t verified_at = 0;  // when all its data was last hashed, by the same clock
  std::int64_t runs_until = 0;   // by the same clock: it is a part of an image that a pod runs
  EntryKind kind;
  // Other paths that were seeded with this content. The first takes over when `kind` has no data.
  std::vector<SeededPath> spare_paths;
  // Selections of a kPartial entry that are fetched without a client, also after a restart.
  std::vector<PartPatterns> detached_parts;
  net::BandwidthLimits detached_limits;
  // Last used under a version that may have kept no disk reserve; see Evictor::start().
  bool predates_reserve = false;
  bool is_transient = false;  // removed with its last handle and its last pin
  // Incomplete, and no selection was fetched into it: its chunks are left from an update, a failed
  // fetch or some reads. Versions up to 0.8.0 do not record this.
  bool is_leftover = false;
  Exposure exposure = Exposure::kUndecided;
  std::set<uid_t> users;  // who have brought a restricted content, or presented its link or login
  // These three: see engine/cache/superseded.h.
  std::vector<std::uint64_t> places;  // hashes of the targets that it was fetched to
  bool is_superseded = false;
  DeltaBase base;

  // A blob is restricted unless its origin has served it without a login.
  bool is_restricted() const {
    return is_blob() ? blob()->kind != BlobKind::kOpen && !blob()->is_public
                     : exposure != Exposure::kOpen;
  }
  bool admits(const Requester& user) const {
    return !user || !is_restricted() || users.contains(user->id);
  }
  bool expires() const { return is_superseded && base.series.empty(); }
  bool is_pinned() const { return !pins.empty(); }
  bool is_complete() const { return state == State::kComplete; }
  bool is_seeded() const { return std::holds_alternative<SeededPath>(kind); }
  const TargetCopy* target() const { return std::get_if<TargetCopy>(&kind); }
  bool has_updated_target() const { return target() != nullptr && target()->is_updated; }
  bool in_store() const { return !is_seeded() && target() == nullptr; }
  bool is_blob() const { return blob() != nullptr; }
  const StoredBlob* blob() const {
    return target() != nullptr && target()->blob ? &*target()->blob
                                                 : std::get_if<StoredBlob>(&kind);
  }
  StoredBlob* blob() { return const_cast<StoredBlob*>(std::as_const(*this).blob()); }
  // These two keep the blob.
  void move_to_target(std::string path, bool is_updated = false) {
    kind =
        TargetCopy{std::move(path), is_blob() ? std::optional(*blob()) : std::nullopt, is_updated};
  }
  void move_to_store() { kind = is_blob() ? EntryKind(*blob()) : StoredContent(); }
  // These three are empty unless it is a SeededPath.
  std::string source() const { return is_seeded() ? std::get<SeededPath>(kind).path : ""; }
  TreeOptions tree() const { return is_seeded() ? std::get<SeededPath>(kind).tree : TreeOptions(); }
  FileSet::Parts parts() const {
    return is_seeded() ? std::get<SeededPath>(kind).parts : FileSet::Parts();
  }
  std::uint64_t stored_bytes() const { return target() != nullptr ? 0 : bytes - hole_bytes; }
  // For the log: "model (f96c01ab)".
  std::string title() const {
    return (name.empty() ? "content" : name) + " (" + content.short_hex() + ")";
  }
};

// The owners of its pins and seeded paths, for people.
std::vector<std::string> owners_of(const EntryRecord& record);
// Followed by the path.
inline constexpr const char* kSeedOwner = "seed of ";
// Followed by the name of an image. On each of its blobs, this records why the operator has pinned
// it, and ends with that pin.
inline constexpr const char* kImageOwner = "operator, for the image ";
// An agent sends only an owner's text, so its kind follows from that.
enum class OwnerKind { kOperatorsPin, kOperatorsReplica, kSeed, kOther };
OwnerKind kind_of_owner(std::string_view owner);
// For the owner of a replica.
bool is_owned_by_release(std::string_view owner);

std::string_view state_name(EntryRecord::State state);

// The record as it is saved: with a random placeholder, which opens nothing, for a cluster key.
EntryRecord without_cluster_key(EntryRecord record);
// Whether a record that was just read has a real key, as versions up to 0.8.0 save it.
bool has_cluster_key(const EntryRecord& saved);

// JSON that includes the secret. Readers skip unknown fields, so new ones need no new version.
std::string encode_record(EntryRecord record);
// Errors: kMalformed.
Result<EntryRecord> decode_record(std::string_view text, const ContentId& content);
// Recovers the name, size, path and pin of a record that decode_record() refuses. The result is
// kPartial, has no secret, and is pinned if in doubt.
EntryRecord salvage_record(std::string_view text, const ContentId& content);

}  // namespace p2p::engine
