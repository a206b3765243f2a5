// The clients of agent/store_service.h. The ops that run on a loop are methods of AgentEngine.
// The functions here block, and fail with kInterrupted after SIGINT or SIGTERM.
#pragma once

#include <string>

#include "client/agent_engine.h"

namespace p2p::client {

Result<std::vector<engine::ListedContent>> list_contents(const Client& agent);
// The same with exactly the keys of the agent's version, for --json.
Result<nlohmann::json> list_contents_json(const Client& agent);
// Lists at least the pinned contents and these, which is much faster for a large store.
Result<std::vector<engine::ListedContent>> list_pinned_and(const Client& agent,
                                                           std::vector<ContentId> ids);

// In these `content` is a name or an id prefix, as `p2p list` shows them.
Result<engine::Changed> set_pinned(const Client& agent, const std::string& content,
                                   const engine::PinChange& change);
// The operator's pin. Fails unless the agent then keeps all of the content, or a selection of it.
Result<engine::Changed> pin_whole(const Client& agent, const std::string& content);
Result<engine::Changed> remove_content(const Client& agent, const std::string& content);
Result<agent::FoundContent> find_content(const Client& agent, const std::string& content);
Result<Link> link_of(const Client& agent, const std::string& content);

// Has the agent rehash a stored content, and repair it from peers. kCorrupt if it stays corrupt.
Result<agent::Verified> verify_stored(const Client& agent, const std::string& content,
                                      double timeout_seconds);

// Has the agent copy a seeded path into its store, and serve that copy.
// It does not block, and goes on if the connection is closed.
Result<std::unique_ptr<Connection>> start_copy_to_store(net::Loop& loop, const Client& agent,
                                                        const ContentId& id,
                                                        std::function<void(const Status&)> done);
// True if the store is on that device, and `bytes` will be free there once the evictions have
// finished. Blocks; for any thread.
bool request_space(const Client& client, std::uint64_t device, std::uint64_t bytes);

// Returns the evicted bytes.
Result<std::uint64_t> remove_unused(const Client& agent);

// At least the contents that are served from this absolute path, or from a folder above it.
Result<std::vector<engine::ListedContent>> list_served_from(const Client& agent,
                                                            const std::filesystem::path& path);

// See LocalEngine::on_placed(). Blocks; for any thread. A failure only delays an eviction.
void report_place(const Client& client, const ContentId& id, const std::filesystem::path& target,
                  bool replaces);

}  // namespace p2p::client
