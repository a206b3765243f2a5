// CheckNotes: under a cluster key, a host with a complete prefix tells its peers which objects
// those bytes are, and whether they have passed their checksums. That spares a fetch its requests
// for checksums, and tells the holder of a replica, which has no listing, the keys of its files.
//
// The id of a note covers the blob's chunk hashes, so only a host with the same bytes finds it.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "content/chunk_proofs.h"
#include "engine/context.h"
#include "net/lifetime.h"

namespace p2p::engine {

class Contents;
class Notes;
class Transfer;

// Each takes a swarm. Entries that peers are reading go first, then replicas.
inline constexpr std::size_t kMaxCheckNotes = 128;

struct CheckNote {
  bool is_verified = false;  // false: its download has warned of an unverified object
  std::vector<Digest> keys;  // see FileId; one for each entry of the manifest

  Bytes encode() const;
  // Keys of digests are dropped, since a peer's claim must not stand for a hash.
  static std::optional<CheckNote> decode(ByteView bytes, std::size_t entries);
};

class CheckNotes {
 public:
  CheckNotes(Context& context, const Contents& contents, Notes& notes)
      : context_(context), contents_(contents), notes_(notes) {}

  // Whether hosts have such a note for this folder.
  bool applies_to(const EntryRecord& record, const Manifest& manifest) const;
  // Offers the notes of the entries whose lists are loaded, and withdraws the others.
  void update_offers();
  // Waits for at most kQuestionTimeout. `proofs` has all chunks.
  void ask(const ContentId& content, const ChunkProofs& proofs, std::size_t entries,
           std::function<void(std::optional<CheckNote>)> done);

 private:
  void offer(const Transfer& transfer);

  Context& context_;
  const Contents& contents_;
  Notes& notes_;
  std::set<ContentId> candidates_;          // the entries that have a note
  std::map<ContentId, ContentId> offered_;  // the ids of the notes, by content
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
