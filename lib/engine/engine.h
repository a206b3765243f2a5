// Engine: fetches and serves contents for every command. LocalEngine does the work in this process,
// and client::AgentEngine forwards it to the host's agent.
//
// The events of a handle come in this order:
//
//   on_open, then on_complete; on_progress and on_waiting at any time before on_complete
//
// on_failed may come at any point, and is the last event. After on_complete it means that the
// content is no longer held or served, as when the agent stops. All calls and events happen on the
// loop's thread. An event never comes from within open(), and its handler may destroy the handle.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "content/byte_source.h"
#include "content/manifest.h"
#include "engine/fetch_progress.h"
#include "engine/request.h"
#include "engine/seed/seed.h"

namespace p2p::engine {

// One user's hold on a content. While it exists, the content is served to peers and is not evicted.
// Destroying it cancels whatever no other handle needs; verified chunks are kept for a later
// request.
class Handle {
 public:
  virtual ~Handle() = default;

  // These are valid from on_open on.
  virtual ContentId content() const = 0;
  virtual std::optional<SwarmId> swarm() const = 0;
  virtual std::shared_ptr<const Manifest> manifest() const = 0;
  // The selected files, less those that the target is known to have. Null without patterns.
  virtual const Part* part() const { return nullptr; }
  // Needs Request::reads. For a bucket, the modification time of each entry of the manifest, as
  // Unix time or 0. Empty for other contents.
  virtual std::vector<std::int64_t> object_times() const { return {}; }
  // Needs Request::reads. A read waits for its chunks and raises their priority. Reads fail with
  // kInterrupted once the handle is gone.
  virtual std::shared_ptr<ByteSource> bytes() = 0;

  // The user gives up: on_failed follows, and says what is kept. If the data is already being moved
  // to its target, on_complete follows instead.
  virtual void interrupt() = 0;

  // Before it is destroyed: the user has failed by itself, which an agent logs and counts.
  virtual void abandon(const Error&) {}
};

// Each may be null.
struct Events {
  std::function<void()> on_open = nullptr;  // not for a detached request
  std::function<void(const FetchProgress&)> on_progress = nullptr;
  std::function<void(const FetchWait&)> on_waiting = nullptr;  // while no data arrives
  // The selected files are verified, synced and at their target. `path` says where.
  std::function<void(const FetchProgress&)> on_complete = nullptr;
  std::function<void(const Error&)> on_failed = nullptr;
  // For the user. Without a handler the engine logs it.
  std::function<void(const std::string&)> on_warning = nullptr;
};

// A row of `p2p list`, with the keys and values of docs/json.md.
struct ListedContent {
  std::string id, swarm, name, source, state, activity, access, problem, problem_kind;
  std::uint64_t bytes = 0, bytes_verified = 0, bytes_older = 0, peers = 0;
  std::int64_t added = 0, last_used = 0, idle_seconds = 0;
  double bytes_per_second = 0;
  bool open = false, pinned = false, in_use = false, replica = false;
  std::vector<std::string> owners = {};
  std::map<std::string, std::uint64_t> pins = {};
};
using OnListed = std::function<void(const Result<std::vector<ListedContent>>&)>;

struct Changed {
  std::string id;            // in hex; the first, if the name stands for several contents
  std::string pinned_title;  // of one of them that was pinned before the change, if any
  std::vector<std::string> owners = {};  // that keep them now; for remove(), that did
};

// An owner adds and removes only its own pin.
struct PinChange {
  bool pinned = true;
  std::string owner = {};  // empty: the operator
  std::uint64_t release = 0;
  bool keeps_operator = false;  // otherwise the last image's pin ends the operator's too
};
using OnDone = std::function<void(const Status&)>;
using OnChanged = std::function<void(const Result<Changed>&)>;

// Callbacks run on the loop, never within the call, and not after the engine is destroyed.
class Engine {
 public:
  // All handles must be destroyed first.
  virtual ~Engine() = default;

  std::unique_ptr<Handle> open(Request request, Events events) {
    return attempt(std::move(request), {}, std::move(events));
  }
  virtual std::unique_ptr<Handle> attempt(Request request, AttemptNotes notes, Events events) = 0;
  // Serves paths of this host in place. An agent hashes only the files that have changed since it
  // last seeded them.
  virtual std::unique_ptr<SeedHandle> seed(SeedRequest request, SeedEvents events) = 0;

  // Call it before the process exits, and run the loop until `done`. Peers that fetch from this
  // process are served for at most `drain`. Open handles may get on_failed.
  virtual void stop(Duration drain, std::function<void()> done) = 0;
};

}  // namespace p2p::engine
