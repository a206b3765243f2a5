// Stream: copies one file of a content to a sink, in order and while it is fetched.
#pragma once

#include <functional>
#include <memory>

#include "engine/engine.h"
#include "net/inbox.h"

namespace p2p::engine {

// Its destructor does not wait for the sink. The copying ends with the handle.
class Stream {
 public:
  // Called on a thread of its own, and may block for ever: it must own all that it uses.
  using Sink = std::function<Status(ByteView)>;

  // The handle is open, with Request::reads. kUsage unless it selects exactly one file. `done` runs
  // on the loop. The bytes of a blob are checked only when the handle completes.
  static Result<std::unique_ptr<Stream>> start(net::Loop& loop, Handle& handle, Sink sink,
                                               std::function<void(const Status&)> done);
  explicit Stream(net::Loop& loop) : inbox_(loop) {}

 private:
  net::Inbox inbox_;
};

}  // namespace p2p::engine
