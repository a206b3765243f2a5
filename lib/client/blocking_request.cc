#include "client/blocking_request.h"

#include "base/exit_code.h"

namespace p2p::client {

Status run_request(
    net::Loop& loop, const Job& job, const StartEngine& start_engine,
    const std::function<void(engine::AttemptDriver&, const engine::OnDone&)>& on_open) {
  std::unique_ptr<engine::LocalEngine> own;
  const auto find_own = [&]() -> Result<engine::Engine*> {
    if (!own) P2P_SET(own, start_engine(loop, job));
    return own.get();
  };

  std::unique_ptr<engine::AttemptDriver> handle;
  Status outcome;
  const engine::OnDone end = [&](const Status& how) {
    if (!handle) return;
    outcome = how;
    handle.reset();
    own ? own->stop({}, [&] { loop.stop(); }) : loop.post([&] { loop.stop(); });
  };

  engine::Events events{.on_open = [&] { on_open(*handle, end); }, .on_failed = end};
  if (job.is_blob && job.request.reads)
    events.on_complete = [use = std::exchange(events.on_open, nullptr)](const auto&) { use(); };
  handle = job.open(loop, job.routes(loop, find_own), std::move(events));
  on_interrupt(loop, [&] { end(interrupted_error("interrupted")); });
  loop.run();
  return outcome;
}

Result<FoundManifest> fetch_manifest(Job job, const StartEngine& start_engine) {
  job.request.demand = engine::Demand::kManifest;
  FoundManifest found;
  net::Loop loop;
  P2P_TRY(run_request(loop, job, start_engine, [&](auto& handle, auto& end) {
    found = {handle.manifest(), handle.swarm(), handle.content(), handle.route()};
    end({});
  }));
  return found;
}

void on_interrupt(net::Loop& loop, std::function<void()> handler) {
  loop.on_termination([handler = std::move(handler), seen = std::make_shared<bool>(false)](int) {
    if (std::exchange(*seen, true)) std::_Exit(kInterrupted);
    handler();
  });
}

}  // namespace p2p::client
