// SeedRun: seeds one content for a command, in the agent or in this process.
//
// It owns the loop, and each step runs that loop until the step is done. So a command is a plain
// sequence: seed() or seed_from_store(), then its own steps, and last serve() or stop(). This
// process serves no peer between two steps.
#pragma once

#include "client/call.h"
#include "engine/local_engine.h"

namespace p2p::client {

class SeedRun {
 public:
  explicit SeedRun(std::optional<Client> agent);

  // These two return once peers can fetch the content. `own` is null if there is an agent.
  Status seed(std::unique_ptr<engine::LocalEngine> own, engine::SeedRequest request,
              engine::SeedEvents events);
  // For files that the agent cannot read. This process seeds `request.scan` on loopback, and the
  // agent fetches it, so the command needs no cluster key. The agent then serves the content under
  // its cluster key, unless the request's link has a secret.
  Status seed_from_store(engine::SeedRequest request);
  // Has the agent apply these limits to the seeded content, for as long as this run lasts.
  Status limit_agent(const net::BandwidthLimits& limits);

  const Callee& callee() const { return callee_; }  // for run_call()
  const std::optional<Client>& agent() const { return callee_.agent; }
  const engine::Seeded& seeded() const { return seeded_; }
  // Null after seed_from_store().
  engine::SeedHandle* handle() const { return handle_.get(); }
  // Null if the agent does not send it. Fails only if it is interrupted.
  Result<std::shared_ptr<const Manifest>> manifest() const;

  // If `why` says that the agent has dropped the content, returns the reason for that instead.
  Error explain(const Error& why);

  // Returns once the loop is stopped, or the seeding has failed.
  Status serve(std::function<void(int)> on_signal,
               std::function<void(const node::Fetcher&, bool complete)> on_fetcher_gone);
  // Says good-bye to the peers, and then stops the loop. A second call stops it at once.
  void begin_stop();
  void stop();

 private:
  net::Loop loop_;
  Callee callee_;
  std::unique_ptr<engine::Engine> engine_;
  std::unique_ptr<engine::SeedHandle> handle_;
  std::unique_ptr<engine::Handle> stored_;    // protects an import, and carries the limits
  std::shared_ptr<const Manifest> manifest_;  // if this process seeds
  engine::Seeded seeded_;
  Status status_ = interrupted_error("interrupted");  // the latest event of seed()
  bool is_transient_ = false;
  std::function<void(int)> on_signal_ = [this](int) { loop_.stop(); };
  std::function<void(const node::Fetcher&, bool complete)> on_fetcher_gone_;
};

}  // namespace p2p::client
