// PrivateEngine: moves a command's own contents through the host's agent, which neither stores nor
// lists them; see engine/private_transfers.h. This process reads and writes all files.
//
// An error has Side::kAgent if the same request may succeed without the agent. Its message then
// calls the agent "it". The target is unlocked by the time of on_failed.
#pragma once

#include "agent/private_service.h"
#include "client/client.h"
#include "engine/engine.h"

namespace p2p::client {

class PrivateEngine : public engine::Engine {
 public:
  // `up_limit` is for all of its contents together.
  PrivateEngine(net::Loop& loop, Client agent, std::uint64_t up_limit)
      : loop_(loop), agent_(std::move(agent)), common_{{}, random_seed(), up_limit} {}

  // Later fetches give this address to their seeder.
  void advertise(HostPort address) { common_.advertised = {std::move(address)}; }

  // Needs a link with a secret, and a target. It also takes the request's patterns, and no more.
  std::unique_ptr<engine::Handle> attempt(engine::Request request, engine::AttemptNotes notes,
                                          engine::Events events) override;
  // Needs a link with a secret, and a scan with its encoded manifest. Another engine may take that
  // scan once the handle is gone. kCorrupt follows if its files no longer match their hashes.
  std::unique_ptr<engine::SeedHandle> seed(engine::SeedRequest request,
                                           engine::SeedEvents events) override;
  void stop(Duration, std::function<void()> done) override { loop_.post(std::move(done)); }

 private:
  net::Loop& loop_;
  const Client agent_;
  agent::PrivateTransferRequest common_;
};

// Rewords an error of Client::at() or of a connection, as described above.
Error as_agent_failure(const Error& why);

}  // namespace p2p::client
