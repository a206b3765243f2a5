#include "tools/p2p/transfer/store_import.h"

#include <utility>

#include "base/units.h"
#include "client/agent_engine.h"
#include "client/store_client.h"
#include "crypto/digest.h"
#include "engine/local_engine.h"
#include "engine/network.h"
#include "net/lifetime.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "storage/records/hash_cache.h"
#include "storage/scan/scan.h"
#include "tools/p2p/engine_choice.h"

namespace p2p::cli {
namespace {

constexpr double kRepairSeconds = 30;

Result<std::unique_ptr<engine::Handle>> fetch_into_store(net::Loop& loop,
                                                         const client::Client& agent,
                                                         const Link& link) {
  Status outcome;
  net::Lifetime waiting;  // the handle outlives this call
  const std::function<void(const Status&)> end = waiting.guard([&](const Status& how) {
    outcome = how;
    loop.stop();
  });

  auto handle =
      client::AgentEngine(loop, agent)
          .open({link},
                {.on_complete = [end](const auto&) { end({}); },
                 .on_failed = [end](const Error& why) { end(client::as_lost_agent(why)); }});
  on_interrupt(loop, [end] { end(interrupted_error("interrupted")); });
  loop.run();

  P2P_TRY(outcome);
  return handle;
}

// A refused fetch leaves an empty entry, which would be listed as open to anyone with its link.
void remove_if_empty(const client::Client& agent, const ContentId& content) {
  for (const engine::ListedContent& each : client::list_pinned_and(agent, {content}).value_or({}))
    if (each.id == content.hex() && each.bytes_verified == 0 && !each.pinned)
      (void)client::remove_content(agent, each.id);
}

}  // namespace

Result<std::unique_ptr<engine::Handle>> import_into_store(net::Loop& loop,
                                                          const client::Client& agent,
                                                          engine::SeedRequest request) {
  const std::optional<Secret> given = request.link ? request.link->secret : std::nullopt;
  const std::uint64_t bytes = request.scan->manifest->layout().total_bytes;
  const Link closed{content_id_of(encode_manifest(*request.scan->manifest)),
                    std::exchange(request.trackers, {})};
  request.link = Link{.content = closed.content, .secret = given.value_or(Secret::random())};

  engine::EngineConfig config;
  config.network.listen = Endpoint{*IpAddress::parse("127.0.0.1"), 0};
  config.network.answers_announces = true;
  engine::LocalEngine local(loop, std::move(config));
  P2P_TRY(local.start());
  const auto seeding = local.seed(request, {});

  Link open = *request.link;
  open.trackers = closed.trackers;
  open.seeders = local.network().addresses();
  auto stored = fetch_into_store(loop, agent, open);
  // A copy that the store had already may be the very thing that the agent cannot read.
  if (stored && seeding->uploads().sent_bytes == 0)
    if (const auto intact = client::verify_stored(agent, closed.content.hex(), kRepairSeconds);
        !intact)
      stored = intact.error();
  // An agent puts a stored content under its key when it is requested without a secret.
  if (stored && !given && !agent.status().key_hints().empty())
    stored = fetch_into_store(loop, agent, closed);

  local.stop(Duration::zero(), [&] { loop.stop(); });
  loop.run();
  if (stored || !engine::is_store_full(stored.error())) return stored;

  remove_if_empty(agent, closed.content);
  return stored.error().reworded(
      "it has no space for ", format_bytes(bytes),
      ". Move the files to a folder that the agent can read, which needs no copy. Or enlarge the "
      "store: see `p2p status`, the agent's --max-size and `p2p set-store`");
}

Result<std::vector<std::string>> record_pinned_version(const client::Client& agent,
                                                       const std::vector<std::string>& paths,
                                                       const ContentId& content) {
  Hasher hasher;
  for (const std::string& path : paths) {
    P2P_ASSIGN(const Digest key, HashCache::key_of(path, 0));
    hasher.update(key.view());
  }
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder("pinned-seeds"));
  const std::string prefix = folder / (hasher.finish().hex() + ".");
  P2P_TRY(write_private_file(prefix + content.hex(), "", Replace::kYes));

  std::vector<std::string> earlier;
  P2P_ASSIGN(const auto listed, client::list_pinned_and(agent, {}));
  for (const engine::ListedContent& each : listed) {
    if (each.id == content.hex() || !each.pins.contains(engine::kOperator)) continue;
    P2P_ASSIGN(const bool is_version, path_exists(prefix + each.id));
    if (is_version) earlier.push_back(each.id.substr(0, content.short_hex().size()));
  }
  return earlier;
}

}  // namespace p2p::cli
