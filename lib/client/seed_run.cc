#include "client/seed_run.h"

#include "base/units.h"
#include "client/agent_engine.h"
#include "client/dry_run.h"
#include "client/store_client.h"
#include "crypto/digest.h"
#include "engine/network.h"
#include "engine/path_access.h"
#include "storage/scan/scan.h"

namespace p2p::client {
namespace {

constexpr double kRepairSeconds = 30;

Result<std::unique_ptr<engine::Handle>> fetch_into_store(net::Loop& loop, const Client& agent,
                                                         engine::Request request,
                                                         engine::AttemptNotes notes = {}) {
  Status outcome;
  net::Lifetime waiting;  // the handle outlives this call
  const std::function<void(const Status&)> end = waiting.guard([&](const Status& how) {
    outcome = how;
    loop.stop();
  });

  const engine::Events events{.on_complete = [end](const auto&) { end({}); },
                              .on_failed = [end](const Error& why) { end(as_lost_agent(why)); }};
  auto handle = AgentEngine(loop, agent).attempt(std::move(request), std::move(notes), events);
  on_interrupt(loop, [end] { end(interrupted_error("interrupted")); });
  loop.run();

  P2P_TRY(outcome);
  return handle;
}

// A refused fetch leaves an empty entry, which would be listed as open to anyone with its link.
void remove_if_empty(const Client& agent, const ContentId& content) {
  for (const engine::ListedContent& each : list_pinned_and(agent, {content}).value_or({}))
    if (each.id == content.hex() && each.bytes_verified == 0 && !each.pinned)
      (void)remove_content(agent, each.id);
}

}  // namespace

SeedRun::SeedRun(std::optional<Client> agent) : callee_{loop_, std::move(agent)} {
  if (callee_.agent) engine_ = std::make_unique<AgentEngine>(loop_, *callee_.agent);
}

Status SeedRun::seed(std::unique_ptr<engine::LocalEngine> own, engine::SeedRequest request,
                     engine::SeedEvents events) {
  callee_.local = own.get();
  if (own) engine_ = std::move(own);
  if (request.scan) manifest_ = request.scan->manifest;
  is_transient_ = request.is_transient;

  events.on_seeded = [this](const Result<engine::Seeded>& outcome) {
    if (outcome) seeded_ = *outcome;
    status_ = outcome ? Status() : outcome.error();
    loop_.stop();
  };
  events.on_fetcher_gone = [this](const node::Fetcher& fetcher, bool complete) {
    if (on_fetcher_gone_) on_fetcher_gone_(fetcher, complete);
  };
  handle_ = engine_->seed(std::move(request), std::move(events));

  loop_.on_termination([this](int signal) { on_signal_(signal); });
  loop_.run();
  return status_;
}

Status SeedRun::seed_from_store(engine::SeedRequest request) {
  const Client& agent = *callee_.agent;
  const std::optional<Secret> given = request.link ? request.link->secret : std::nullopt;
  const std::uint64_t bytes = request.scan->manifest->layout().total_bytes;
  const Link closed{content_id_of(encode_manifest(*request.scan->manifest)),
                    std::exchange(request.trackers, {})};
  request.link = Link{.content = closed.content, .secret = given.value_or(Secret::random())};

  engine::EngineConfig config;
  config.network.listen = Endpoint{*IpAddress::parse("127.0.0.1"), 0};
  config.network.answers_announces = true;
  engine::LocalEngine local(loop_, std::move(config));
  P2P_TRY(local.start());
  const auto seeding = local.seed(request, {});

  Link open = *request.link;
  open.trackers = closed.trackers;
  open.seeders = local.network().addresses();
  auto stored = fetch_into_store(
      loop_, agent, {open}, {.has_closed_source = engine::lies_in_closed_folder(request.paths)});
  // A copy that the store had already may be the very thing that the agent cannot read.
  if (stored && seeding->uploads().sent_bytes == 0)
    if (const auto intact = verify_stored(agent, closed.content.hex(), kRepairSeconds); !intact)
      stored = intact.error();
  // An agent puts a stored content under its key when it is requested without a secret.
  if (stored && !given && !agent.status().key_hints.empty())
    stored = fetch_into_store(loop_, agent, {closed});

  local.stop(Duration::zero(), [&] { loop_.stop(); });
  loop_.run();
  if (!stored && engine::is_store_full(stored.error())) {
    remove_if_empty(agent, closed.content);
    return stored.error().reworded(
        "it has no space for ", format_bytes(bytes),
        ". Move the files to a folder that the agent can read, which needs no copy. Or enlarge the "
        "store: see `p2p status`, the agent's --max-size and `p2p set-store`");
  }
  P2P_ASSIGN(stored_, std::move(stored));
  P2P_ASSIGN(const Link link, link_of(agent, closed.content.hex()));
  seeded_ = {link, true};
  status_ = {};
  return {};
}

// A request's limits apply while it is open, also after it is complete.
Status SeedRun::limit_agent(const net::BandwidthLimits& limits) {
  engine::Request request{.source = engine::StoredSource{seeded_.link.content.hex()}};
  request.limits = limits;
  P2P_ASSIGN(stored_, fetch_into_store(loop_, *callee_.agent, std::move(request)));
  loop_.on_termination([this](int signal) { on_signal_(signal); });
  return status_;
}

// By its id, since the agent would search the peers of a link for a content that it has dropped.
Result<std::shared_ptr<const Manifest>> SeedRun::manifest() const {
  const engine::Request request{.source = engine::StoredSource{seeded_.link.content.hex()},
                                .demand = engine::Demand::kManifest};
  if (!agent()) return manifest_;

  const auto found = fetch_manifest({request, agent()}, nullptr);
  if (!found && found.error().code == ErrorCode::kInterrupted) return found.error();
  return found ? found->manifest : nullptr;
}

// The agent reports the failure only of a transient seeding.
Error SeedRun::explain(const Error& why) {
  const bool is_dropped = why.code == ErrorCode::kUsage && why.cause == Cause::kNotFound;
  if (!is_dropped || !is_transient_) return why;
  loop_.run();
  return status_ ? why : status_.error();
}

Status SeedRun::serve(std::function<void(int)> on_signal,
                      std::function<void(const node::Fetcher&, bool)> on_fetcher_gone) {
  on_signal_ = std::move(on_signal);
  on_fetcher_gone_ = std::move(on_fetcher_gone);
  loop_.run();
  on_fetcher_gone_ = nullptr;

  if (status_ || status_.error().code != ErrorCode::kInterrupted) return status_;
  // The agent was interrupted, not this command.
  return unreachable_error(Cause::kConnectionLost, status_.error().message);
}

void SeedRun::begin_stop() {
  if (callee_.local != nullptr && callee_.local->stopping()) return loop_.stop();
  engine_->stop(Duration::zero(), [this] { loop_.stop(); });
}

void SeedRun::stop() {
  on_signal_ = [](int) {};  // one may be left from an earlier step
  begin_stop();
  loop_.run();
}

}  // namespace p2p::client
