// InPlace: the storage of an engine without a cache. Each byte is written once, beside the
// request's target or in a temporary folder, and no record is kept.
#pragma once

#include "engine/request.h"
#include "engine/storage.h"
#include "net/loop.h"

namespace p2p::engine {

Result<std::shared_ptr<Storage>> in_place_storage(net::Loop& loop, const Request& request);
// For a seeded path, which is complete already.
std::shared_ptr<Storage> in_place_storage(net::Loop& loop);

}  // namespace p2p::engine
