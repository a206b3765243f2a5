// p2p list, pin, unpin, rm, gc, link and status: what the agent of this host has.
#include <unistd.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "agent/replica_responses.h"
#include "base/exit_code.h"
#include "base/transformed.h"
#include "base/units.h"
#include "client/store_client.h"
#include "content/pasted_link.h"
#include "engine/cache/folder_pins.h"
#include "images/image_service.h"
#include "images/store_scan.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "os/state_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/service_text.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/store/image_references.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct StoreFlags {
  AgentOptions agent;
  std::vector<std::string> contents;
  bool json = false;
};

using Contents = std::vector<engine::ListedContent>;

// Where two states meet, what a person wants to know first.
std::string shown_state(const engine::ListedContent& content) {
  if (content.activity == "fetching")
    return content.bytes == 0
               ? "searching"
               : absl::StrFormat("%.0f %%", 100 * static_cast<double>(content.bytes_verified) /
                                                static_cast<double>(content.bytes));
  if (content.activity == "checking") return content.activity;
  // Of a fetch that ended the state says enough.
  if (content.problem.empty() || content.problem_kind == "not-fetched") return content.state;
  return content.problem_kind;
}

std::string kept_text(const engine::ListedContent& content) {
  std::vector<std::string> reasons;
  for (const std::string& owner : content.owners) {
    using enum engine::OwnerKind;
    const engine::OwnerKind kind = engine::kind_of_owner(owner);
    reasons.push_back(kind == kOperatorsPin                          ? "pinned"
                      : kind == kOperatorsReplica                    ? "replica"
                      : owner == engine::kSeedOwner + content.source ? "at " + content.source
                                                                     : owner);
  }
  reasons.erase(std::unique(reasons.begin(), reasons.end()), reasons.end());
  return absl::StrJoin(reasons, "; ");
}

void print_contents(Contents contents) {
  // The agent lists the versions of a name together, but by their ids.
  for (auto first = contents.begin(); first != contents.end();) {
    const auto end = std::find_if(first, contents.end(),
                                  [&](const auto& each) { return each.name != first->name; });
    std::ranges::stable_sort(first, end, {}, &engine::ListedContent::added);
    first = end;
  }

  std::vector<std::vector<std::string>> rows = {
      {"ID", "NAME", "SIZE", "STATE", "KEPT", "USED", "PEERS"}};
  for (const engine::ListedContent& content : contents) {
    std::string kept = kept_text(content);
    if (kept.empty()) kept = content.in_use ? "in use" : "-";
    rows.push_back({content.id.substr(0, 12), content.name.empty() ? "-" : content.name,
                    format_bytes(content.bytes), shown_state(content), kept,
                    ago_text(content.idle_seconds), absl::StrCat(content.peers)});
  }
  add_version_times(rows, 1, "ADDED", transformed(contents, &engine::ListedContent::added));
  print(table_text(rows));
  for (const engine::ListedContent& content : contents)
    if (!content.problem.empty())
      print(content.id.substr(0, 12), ": ", net::terminal_text(content.problem), "\n");
}

void print_open_contents(const Contents& contents) {
  for (const engine::ListedContent& content : contents)
    if (content.open)
      print(content.id.substr(0, 12),
            ": open: its link works without the cluster key. To require the key, seed "
            "it again, or fetch it by the link without '#' and the secret\n");
}

Result<int> list_contents(const StoreFlags& options) {
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  if (options.json) {
    P2P_ASSIGN(const nlohmann::json rows, client::list_contents_json(agent));
    for (const nlohmann::json& row : rows) print_json(row);
    return kOk;
  }
  P2P_ASSIGN(const Contents contents, client::list_contents(agent));
  std::vector<images::StoredImage> images;
  if (isatty(STDOUT_FILENO) != 0) P2P_SET(images, images::stored_images(agent));
  print_contents(with_image_rows(contents, images));
  if (!agent.status().key_hints.empty()) print_open_contents(contents);
  return kOk;
}

// Empty on a host that takes no part in replication.
std::string replicas_line(const agent::HolderStatus& own) {
  if (own.space_bytes + own.complete + own.fetching == 0) return "";
  return absl::StrCat("replicas   ", own.complete, " complete, ", own.fetching, " being fetched, ",
                      own.failed, " failed: ", format_bytes(own.used_bytes), " of ",
                      format_bytes(own.space_bytes),
                      own.draining ? "; drained until `p2p drain --undo`" : "",
                      own.problem.empty() ? "" : "; " + net::terminal_text(own.problem), "\n");
}

void print_status(const agent::AgentStatus& status, const agent::StatusDetails& details,
                  const agent::HolderStatus& replicas) {
  print("store      ", net::terminal_text(status.store), ": ", format_bytes(details.stored_bytes),
        details.max_bytes > 0 ? " of " + format_bytes(details.max_bytes) : "", "\n");
  if (details.disk_bytes) print("on disk    ", format_bytes(*details.disk_bytes), "\n");
  print("contents   ", details.contents, ", ", details.complete, " complete, ", details.fetching,
        " being fetched\n");
  print(replicas_line(replicas));
  print("received   ", format_bytes(details.received_bytes),
        details.origin_bytes > 0u
            ? " from peers and " + format_bytes(details.origin_bytes) + " from origins"
            : "",
        " since the agent started, and ", format_bytes(details.older_bytes),
        " reused from older versions\n");
  print("sent       " + format_bytes(details.sent_bytes) + "\n");
  if (details.rate_limits != net::BandwidthLimits())
    print("limits     " + limits_text(details.rate_limits) + "\n");
  for (const HostPort& address : details.addresses)
    print("address    " + address.to_string() + "\n");
  if (const auto keys = status.key_hints; !keys.empty())
    print("keys       ", absl::StrJoin(keys, " "), "\n");
  if (!status.key_file_problem.empty())
    print("key file   unusable, keeping the previous keys: ",
          net::terminal_text(status.key_file_problem), "\n");
  print(service_lines(status.services));
  print("process    ", status.pid, status.stopping ? ", stopping" : "", "\n");
}

Result<int> show_status(const StoreFlags& options) {
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  P2P_ASSIGN(nlohmann::json answer, agent.full_status());
  if (const auto mirror = images::mirror_status(agent); mirror && mirror->services)
    for (const agent::ServiceRow& row : *mirror->services) answer["services"].push_back(row);
  if (auto replicas = agent.ask(agent::HolderStatusRequest()))
    (answer["replicas"] = *std::move(replicas)).erase("event");
  answer.erase("event");
  if (options.json)
    print_json(answer);
  else
    print_status(answer, answer, answer.value("replicas", agent::HolderStatus()));
  return kOk;
}

// A content as a person names it: the agent knows the names and ids of its own.
std::string id_of(const std::string& text) {
  const auto link = parse_pasted_link(text);
  return link ? link->content.hex() : text;
}

// Sends one request for each content. An error is reported and does not stop the others; the first
// gives the exit code.
Result<int> for_each(
    const StoreFlags& options,
    const std::function<Status(const client::Client&, const std::string& content)>& request) {
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  int code = kOk;
  for (const std::string& content : options.contents) {
    const Status done = request(agent, id_of(content));
    if (done) continue;
    if (done.error().code == ErrorCode::kInterrupted) return done.error();
    const int failed = fail(done.error());
    if (code == kOk) code = failed;
  }
  return code;
}

// An image's pin already names the operator.
std::string owners_text(std::vector<std::string> owners) {
  const auto is_image = [](const std::string& owner) {
    return owner.starts_with(engine::kImageOwner);
  };
  if (std::ranges::any_of(owners, is_image)) std::erase(owners, engine::kOperator);
  return absl::StrJoin(owners, "; ");
}

// Seeded paths are the operator's too.
void print_change(const engine::Changed& changed, nlohmann::json json) {
  json["id"] = changed.id;
  for (const std::string& owner : changed.owners)
    if (const engine::OwnerKind kind = engine::kind_of_owner(owner);
        kind != engine::OwnerKind::kOperatorsPin && kind != engine::OwnerKind::kSeed)
      json["other_owners"].push_back(owner);
  print_json(json);
}

// The agent may not see a folder that the user sees, or may never have seen it.
Result<engine::Changed> unpin_removed_releases(const client::Client& agent,
                                               engine::Changed changed) {
  for (const std::string& owner : std::vector(changed.owners))
    if (const auto release = engine::pinned_release(owner, changed.id);
        release && !may_exist(*release)) {
      P2P_ASSIGN(changed, client::set_pinned(agent, changed.id, {false, owner}));
    }
  return changed;
}

Result<int> pin_contents(const StoreFlags& options) {
  return for_each(options, [&](const client::Client& agent, const std::string& content) -> Status {
    P2P_ASSIGN(auto image, ImageReferences::find(agent, content));
    P2P_ASSIGN(const engine::Changed changed,
               image ? image->pin() : client::pin_whole(agent, content));
    if (options.json) print_change(changed, {{"pinned", true}});
    return {};
  });
}

Result<int> unpin_contents(const StoreFlags& options) {
  return for_each(options, [&](const client::Client& agent, const std::string& content) -> Status {
    P2P_ASSIGN(auto image, ImageReferences::find(agent, content));
    P2P_ASSIGN(engine::Changed changed,
               image ? image->unpin() : client::set_pinned(agent, content, {false}));
    P2P_SET(changed, unpin_removed_releases(agent, changed));

    if (!changed.owners.empty())
      net::log_info(content, " is still kept: ", owners_text(changed.owners));
    if (options.json) print_change(changed, {{"pinned", false}});
    return {};
  });
}

Result<int> remove_contents(const StoreFlags& options) {
  return for_each(options, [&](const client::Client& agent, const std::string& content) -> Status {
    P2P_ASSIGN(auto image, ImageReferences::find(agent, content));
    P2P_ASSIGN(const engine::Changed changed,
               image ? image->remove() : client::remove_content(agent, content));
    if (!changed.pinned_title.empty())
      net::log_warn("removed " + changed.pinned_title + ", which was pinned" +
                    (changed.owners.empty() ? "" : " for " + owners_text(changed.owners)));
    if (options.json) print_change(changed, {{"removed", true}});
    return {};
  });
}

Result<int> print_links(const StoreFlags& options) {
  return for_each(options, [&](const client::Client& agent, const std::string& content) -> Status {
    P2P_ASSIGN(const auto requested, link_of_request(content, {}, agent));
    P2P_ASSIGN(const Link link, requested ? *requested : client::link_of(agent, content));
    const std::string text = link.to_string();
    options.json ? print_json({{"id", link.content.hex()}, {"link", text}}) : print(text + "\n");
    return {};
  });
}

Result<int> collect_garbage(const StoreFlags& options) {
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  P2P_ASSIGN(const std::uint64_t bytes, client::remove_unused(agent));
  options.json ? print_json({{"bytes", bytes}}) : print("removed " + format_bytes(bytes) + "\n");
  return kOk;
}

using Body = Result<int> (*)(const StoreFlags&);

std::pair<CommandSpec*, StoreFlags*> add(CommandSpec& app, Run& run, const char* name,
                                         const char* help, Body body) {
  const auto [command, options] = add_command(app, run, name, body, help);
  add_agent_options(*command, options->agent, false);
  add_json_flag(*command, options->json, kJsonLinesHelp);
  return {command, options};
}

void add_for_contents(CommandSpec& app, Run& run, const char* name, const char* help, Body body) {
  const auto [command, options] = add(app, run, name, help, body);
  add_option(*command, "CONTENT", options->contents,
             "A name, a link, or an id; 4 or more leading digits of the id are enough")
      ->required();
  command->footer(absl::StrCat("Example:\n  p2p ", name, " big.iso\n  p2p ", name, " 3b1f09ac"));
}

}  // namespace

void add_store_commands(CommandSpec& app, Run& run) {
  for (const auto& [name, help, body] :
       {std::tuple("list", "List the contents in the agent's store", Body(list_contents)),
        std::tuple("status", "Show the agent's store, transfers and trackers",
                   Body(show_status))}) {
    const auto [command, options] = add(app, run, name, help, body);
    // These two have always read the shared variable.
    command->flags.back().envname("P2P_JSON");
    command->footer(absl::StrCat("Example:\n  p2p ", name));
  }
  add_for_contents(app, run, "link", "Print the link of a stored content or a replica",
                   print_links);
  add_for_contents(app, run, "pin", "Protect a content from eviction", pin_contents);
  add_for_contents(app, run, "unpin", "Remove your pin, so that the agent may evict a content",
                   unpin_contents);
  add_for_contents(app, run, "rm", "Remove a content from the agent's store", remove_contents);
  const auto [command, options] =
      add(app, run, "gc", "Evict all contents that are neither pinned nor in use", collect_garbage);
  command->footer("Example:\n  p2p gc");
}

}  // namespace p2p::cli
