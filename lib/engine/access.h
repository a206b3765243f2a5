// Decides which secret admits a peer to a content's swarm, and which data of peers is trusted.
//
// Data that is checked against a digest from the user or the origin may come from any peer. So may
// the length of such data, since a wrong length fails the same check. The bytes of a URL without a
// digest and the digest of an image tag are only claims. They are accepted under a cluster key or
// with --trust-peers.
#pragma once

#include <string>
#include <string_view>

#include "engine/cache/entry_record.h"
#include "engine/network_config.h"
#include "engine/request.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {

class Network;

// Whether other users could not read some file or folder of it at its source.
bool has_private_paths(const Manifest& manifest);

// The hosts that may fetch a content from this one.
enum class Access {
  kKey,     // hosts with a current cluster key
  kLink,    // anyone with its link
  kPublic,  // anyone who knows the blob's digest
  kNone,
};
Access access_of(const EntryRecord& record, const Network& network);
// As in `p2p list --json`.
std::string_view access_name(Access access);

// Brings a record in line with the current cluster keys. A public blob is closed by them, or is no
// longer shared if no SHA-256 proves it. A closed content on a host without keys is served to
// nobody. Returns whether the hosts that may fetch it have changed.
bool follow_keys(EntryRecord& record, const Network& network);

// Whether it is a cluster key, or one that all hosts know.
bool is_shared_secret(const Secret& secret, const Network& network);

// kMalformed for a link without a secret on an agent without a cluster key. kExists for that of a
// private transfer.
Status check_link(const Link& link, const Network& network);
void set_access(EntryRecord& record, const Link& link, const Network& network);
// A blob that must not be shared gets a secret that only this engine knows.
void set_access(EntryRecord& record, const BlobSource& blob, const Network& network);
// Whether the link leads to the swarm that the record is in.
bool is_same_swarm(const EntryRecord& record, const Link& link, const Network& network);
bool is_same_swarm(const EntryRecord& one, const EntryRecord& other);

// Sets how the files of `stored` may be found for `wanted`. A digest alone must not make a private
// file public, and the claims of peers count only among the hosts that made them.
void allow_sharing(FileSource& source, const EntryRecord& stored, const EntryRecord& wanted,
                   const Network& network);

bool accepts_claims(const NetworkConfig& network);

// Whether a stored entry may hold claims of peers that are not accepted now.
bool is_tainted(const EntryRecord& record, const NetworkConfig& network);

// For the log; empty if the blob is shared with peers.
std::string why_not_shared(const BlobSource& blob, const NetworkConfig& network);

// Keeps peers away from the blob. A URL also gets another id, so that it uses no store entry or
// partial download that peers have filled.
void isolate(BlobSource& blob);

}  // namespace p2p::engine
