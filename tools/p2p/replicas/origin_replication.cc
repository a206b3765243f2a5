#include "tools/p2p/replicas/origin_replication.h"

#include <utility>

#include "os/temp_folder.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/operator_keys.h"

namespace p2p::cli {

Result<nlohmann::json> replicate_origin(const NetworkOptions& options,
                                        const std::optional<client::Client>& agent,
                                        replica::ReplicateOrder order, const TimeLimit& limit,
                                        const OnReplicaEvent& on_event, const StartRead& start_read,
                                        const NextOrder& next) {
  std::unique_ptr<TemporaryFolder> folder;
  net::Loop loop;
  std::unique_ptr<engine::LocalEngine> local;
  if (!agent) {
    P2P_ASSIGN(folder, TemporaryFolder::make("replicate"));
    engine::EngineConfig config{.cache = folder->path() / "store"};
    NetworkOptions own = options;
    use_joined_cluster(own);
    P2P_ASSIGN(local, start_local_engine(loop, own, {}, std::move(config)));
    order.wait = true;  // the data goes with this process
  }
  order.trackers = with_tracker_ports(options.trackers);
  P2P_TRY(set_signers(order, options));
  const client::Callee callee{loop, agent, local.get()};
  std::function<void()> interrupt_read;
  std::unique_ptr<client::Call> call;
  Result<nlohmann::json> result = Error{};
  const auto end = [&](const Result<nlohmann::json>& last) {
    result = last;
    call.reset();
    interrupt_read = nullptr;
    local ? local->stop({}, [&] { loop.stop(); }) : loop.stop();
  };
  const std::function<void()> submit = [&] {
    order.timeout_seconds = to_seconds(limit.left());
    const auto on_end = [&](const Result<nlohmann::json>& last) {
      if (next && next(order, last)) return submit();
      end(last);
    };
    call = replica::start_order(callee, order, {on_event, on_end});
  };
  const auto on_read = [&](const Status& read) { read ? submit() : end(read.error()); };
  interrupt_read = start_read({callee, order, on_read});
  net::Timer timeout(loop, [&] {
    if (interrupt_read && !call) end(limit.timed_out(order.name + " is still downloading"));
  });
  timeout.arm(limit.deadline());
  on_interrupt(loop, [&] {
    if (call) return call->interrupt();
    if (interrupt_read) interrupt_read();
  });
  loop.run();
  return result;
}

}  // namespace p2p::cli
