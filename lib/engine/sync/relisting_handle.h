// A handle that lists a bucket again when an object changes during its fetch.
#pragma once

#include <functional>
#include <memory>

#include "engine/engine.h"

namespace p2p::engine {

// Selects the side that decides whether another attempt follows.
enum class Relisting {
  kByEngine,  // see UrlSource::retry_key
  kByCount,   // for an agent of 0.4.0, which does not count the attempts of each object
  kNever,     // an earlier agent would download all objects again
};
inline constexpr unsigned kMaxListingAttempts = 5;  // for Relisting::kByCount

// As Engine::open(), but on_open may come once for each attempt. `on_relist` precedes each further
// attempt. A request that reads or detaches has only one.
std::unique_ptr<Handle> open_relisting(Engine& engine, Request request, Events events,
                                       Relisting relisting = Relisting::kByEngine,
                                       std::function<void()> on_relist = nullptr);

}  // namespace p2p::engine
