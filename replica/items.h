// Converts between the entries of an engine and the items of a request.
#pragma once

#include "engine/local_engine.h"
#include "replica/request.h"

namespace p2p::replica {

// The entry must be complete, and shared with peers.
Result<Item> item_of(const engine::LocalEngine& engine, const ContentId& content);

// Fetches the item from peers only. `folder`: the manifest of a blob that is a folder.
engine::Source source_of(const Request& request, const Item& item,
                         std::shared_ptr<const Manifest> folder);

// See Item::Blob::fingerprint. It does not depend on the blob's name, which differs between hosts.
ContentId fingerprint_of(Manifest manifest);

// Evicts the items that are neither pinned, nor seeded from a path, nor in use.
void purge_items(engine::LocalEngine& engine, const Request& request);

}  // namespace p2p::replica
