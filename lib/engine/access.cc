#include "engine/access.h"

#include <algorithm>
#include <utility>

#include "content/private_entries.h"
#include "crypto/sha256.h"
#include "engine/network.h"

namespace p2p::engine {
namespace {

bool is_cluster_key(const Secret& secret, const Network& network) {
  const net::ClusterKeys& keys = network.node().transport().cluster_keys();
  return keys.is_current(secret) || keys.is_removed(secret);
}

}  // namespace

bool has_private_paths(const Manifest& manifest) {
  return manifest.archive ? std::ranges::count(private_entries(manifest), true) > 0
                          : has_private_marks(manifest);
}

Access access_of(const EntryRecord& record, const Network& network) {
  if (!record.has_link_secret)
    return network.config().cluster_keys.empty() ? Access::kNone : Access::kKey;
  if (!record.is_blob()) return Access::kLink;
  return record.psk == open_blob_key() ? Access::kPublic : Access::kNone;
}

std::string_view access_name(Access access) {
  constexpr std::string_view kNames[] = {"key", "link", "public", "none"};
  return kNames[static_cast<std::size_t>(access)];
}

bool follow_keys(EntryRecord& record, const Network& network) {
  const Keyring& keys = network.config().cluster_keys;
  if (keys.empty()) {
    if (!record.has_link_secret) record.psk = Secret::random();
    return false;
  }
  // Any peer could have supplied its bytes, and the cluster would trust them.
  if (access_of(record, network) == Access::kPublic && is_tainted(record, network.config())) {
    record.psk = Secret::random();
    return true;
  }
  // A link may carry a cluster key as its secret, which must not outlive the key.
  if (record.has_link_secret && access_of(record, network) != Access::kPublic &&
      !is_cluster_key(record.psk, network))
    return false;
  const bool was_open = std::exchange(record.has_link_secret, false);
  return std::exchange(record.psk, keys[0]) != keys[0] || was_open;
}

bool is_shared_secret(const Secret& secret, const Network& network) {
  return is_cluster_key(secret, network) || secret == open_blob_key() ||
         secret == open_tracker_key();
}

Status check_link(const Link& link, const Network& network) {
  if (link.secret && std::ranges::count(network.private_secrets, *link.secret) > 0)
    return exists_error(Cause::kInUse, "a running `p2p cp` uses the secret of this link");
  if (link.secret || !network.config().cluster_keys.empty()) return {};
  return malformed_error(
      "the link has no secret after '#'; copy the whole link, or start the agent with the "
      "--cluster-key that it was seeded with");
}

void set_access(EntryRecord& record, const Link& link, const Network& network) {
  record.has_link_secret = link.secret.has_value();
  record.psk = link.secret.value_or(network.public_psk());
  follow_keys(record, network);
}

void set_access(EntryRecord& record, const BlobSource& blob, const Network& network) {
  const bool has_key = !network.config().cluster_keys.empty();
  const bool is_alone = blob.is_alone || (blob.is_closed && !has_key);
  record.has_link_secret = is_alone || !has_key;
  record.psk = is_alone ? Secret::random() : network.public_psk();
}

bool is_same_swarm(const EntryRecord& record, const Link& link, const Network& network) {
  EntryRecord of_link;
  set_access(of_link, link, network);
  return is_same_swarm(record, of_link);
}

bool is_same_swarm(const EntryRecord& one, const EntryRecord& other) {
  return one.psk == other.psk;
}

void allow_sharing(FileSource& source, const EntryRecord& stored, const EntryRecord& wanted,
                   const Network& network) {
  const auto is_public = [](const EntryRecord& record) {
    return record.is_blob() && (record.blob()->is_public || record.blob()->kind == BlobKind::kOpen);
  };
  if (!stored.is_blob() || !wanted.is_blob()) {
    source.by_bytes = !wanted.is_blob() && (!stored.is_blob() || is_public(stored));
    return;
  }
  const auto location = [](const EntryRecord& record) {
    return record.blob()->kind <= BlobKind::kClosed ? record.content.hex()
                                                    : record.name.substr(0, record.name.find('@'));
  };
  source.by_bytes = is_public(stored) || location(stored) == location(wanted);
  source.by_digest = is_public(stored) || !is_public(wanted);
  source.by_version =
      access_of(stored, network) == access_of(wanted, network) &&
      (network.config().cluster_keys.empty() || !is_tainted(stored, network.config()));
}

bool accepts_claims(const NetworkConfig& network) {
  return network.trusts_peers || !network.cluster_keys.empty();
}

bool is_tainted(const EntryRecord& record, const NetworkConfig& network) {
  const bool was_filled_without_key = record.has_link_secret;
  return record.is_blob() && record.blob()->kind == BlobKind::kUrl && was_filled_without_key &&
         !network.trusts_peers;
}

std::string why_not_shared(const BlobSource& blob, const NetworkConfig& network) {
  if (blob.is_closed && network.cluster_keys.empty())
    return "the server requires credentials. Such files are shared only under a "
           "cluster key";
  if (!blob.has_version())
    return "the server sends no strong ETag, so other hosts may have another version. Pass "
           "--sha256 to share it";
  if (blob.blob_kind() == BlobKind::kUrl && !accepts_claims(network))
    return "data from peers cannot be verified. Pass --sha256, use a cluster key, or set "
           "--trust-peers on a trusted network";
  return "";
}

void isolate(BlobSource& blob) {
  blob.is_alone = true;
  if (blob.blob_kind() == BlobKind::kUrl) blob.digest = sha256_of(blob.digest.view());
}

}  // namespace p2p::engine
