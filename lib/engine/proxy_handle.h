// ProxyHandle: the base of a handle that leaves the transfer to another handle or process.
#pragma once

#include <utility>

#include "engine/engine.h"
#include "net/lifetime.h"
#include "net/loop.h"

namespace p2p::engine {

class ProxyHandle : public Handle {
 public:
  ContentId content() const final { return content_; }
  std::optional<SwarmId> swarm() const final { return swarm_; }
  std::shared_ptr<const Manifest> manifest() const final { return manifest_; }
  const Part* part() const final { return part_ ? &*part_ : nullptr; }
  std::vector<std::int64_t> object_times() const final { return object_times_; }
  void interrupt() override { check(interrupted_error("interrupted")); }

 protected:
  ProxyHandle(net::Loop& loop, Request request, Events events)
      : loop_(loop), request_(std::move(request)), events_(std::move(events)) {}

  void describe_as(const Handle& open) {
    content_ = open.content();
    swarm_ = open.swarm();
    manifest_ = open.manifest();
    object_times_ = open.object_times();
    if (open.part() != nullptr) part_ = *open.part();
  }

  // Events are posted, since their handlers may destroy this.
  template <typename Handler, typename... Arguments>
  void emit(const Handler& handler, Arguments... arguments) {
    if (handler) loop_.post(lifetime_.guard([handler, arguments...] { handler(arguments...); }));
  }

  // An error fails the request, and closes the handle.
  void check(const Status& step) {
    if (step) return;
    abandon(step.error());
    emit(std::exchange(events_, {}).on_failed, step.error());
    close();
  }
  virtual void close() = 0;

  net::Loop& loop_;
  const Request request_;
  Events events_;
  ContentId content_;
  std::optional<SwarmId> swarm_;
  std::shared_ptr<const Manifest> manifest_;
  std::optional<Part> part_;
  std::vector<std::int64_t> object_times_;

 private:
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
