// Holding: what an agent remembers of one content, from one start to the next.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/endpoint.h"
#include "base/id.h"
#include "base/result.h"
#include "content/blob.h"
#include "content/link.h"
#include "content/part.h"
#include "content/tree_options.h"
#include "crypto/keys.h"

namespace p2p::engine {

struct Holding {
  // kWanted: to be fetched, also after a restart. kPartial: given up, or never finished; what was
  // verified is kept. kComplete: all of it is here and was verified.
  enum class State { kWanted, kPartial, kComplete };

  ContentId content;
  State state = State::kWanted;
  // Whom the content is closed by: the secret of its link, or the first cluster key. A saved
  // cluster key is only for released versions: follow_keys() replaces it.
  Secret psk;
  bool has_link_secret = true;                       // else psk is the cluster's
  std::vector<HostPort> trackers, seeders, members;  // of its link
  std::string name;              // of the content; empty until its manifest is here
  std::uint64_t bytes = 0;       // of the whole content; 0 until then
  std::uint64_t hole_bytes = 0;  // of these, in chunks of zeros that the store keeps as holes
  bool pinned = false;
  std::int64_t added = 0, last_used = 0;  // seconds since 1970, as the machine's clock had it
  // By the store's own clock (engine/cache/store_clock.h). Older versions do not write it.
  std::optional<std::int64_t> used_at;
  // A path of this host that is served from where it lies; empty for what the store holds itself.
  std::string source;
  TreeOptions tree;  // that `source` was seeded with; the defaults without a source

  // Of a blob (content/blob.h): `content` is its blob_id(). Versions that know no blobs take its
  // manifest for damaged, and do not serve it.
  struct Blob {
    Sha256 digest;
    BlobKind kind = BlobKind::kOpen;
    std::optional<ContentId> manifest;  // the id of its manifest, once it is complete
  };
  std::optional<Blob> blob;

  // Selections of a kPartial entry that are fetched without a client, also after a restart.
  std::vector<PartPatterns> detached_parts;
  bool is_transient = false;  // removed with its last handle

  bool in_store() const { return source.empty(); }
  std::uint64_t stored_bytes() const { return bytes - hole_bytes; }
};

std::string_view state_name(Holding::State state);

// As text (JSON), for the agent alone: it holds the secret. A reader passes over fields that it
// does not know, so a version may add some without a new number. Errors: kMalformed.
std::string encode_holding(const Holding& holding);
Result<Holding> decode_holding(std::string_view text, const ContentId& content);
// Of a record that decode_holding() refuses, what can be made out: what it is called, how large it
// is, where it lies, and whether it is pinned, which it is where that cannot be made out. kPartial,
// without a secret.
Holding salvage_holding(std::string_view text, const ContentId& content);

}  // namespace p2p::engine
