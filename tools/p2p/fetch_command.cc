// p2p fetch: from a link to the content in its place.
#include <cstdlib>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "agent/control.h"
#include "agent/json_line.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "crypto/sha256.h"
#include "net/log.h"
#include "node/fetch.h"
#include "node/own_address.h"
#include "node/url_blob.h"
#include "tools/p2p/agent_answer.h"
#include "tools/p2p/agent_fetch.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/fetch_progress.h"
#include "tools/p2p/fetching.h"
#include "tools/p2p/gossip_options.h"
#include "tools/p2p/limit_options.h"
#include "tools/p2p/names.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/stream_fetch.h"

namespace p2p::cli {
namespace {

struct FetchOptions : FetchingOptions {
  std::string sha256, output;
  std::vector<std::string> older;
  PartPatterns part;
  std::optional<double> linger_seconds;
  std::uint64_t release = 0;  // of a name; 0: the newest
  bool json = false, overwrite = false;
  // Of a fetch by the agent.
  AgentOptions agent;
  bool store_only = false, detach = false, pin = false;
  CopyMode copy = CopyMode::kAuto;
};

// A JSON line about twice a second is plenty for a machine.
constexpr Duration kJsonInterval = std::chrono::milliseconds(500);
// Of a part, as many as a person wants to read.
constexpr std::size_t kShownFiles = 20;

void print_json(const nlohmann::json& json) {
  print(agent::json_line(json) + "\n");
  // What failed is said at the end: the content matters more.
  (void)flush_answer();
}

nlohmann::json to_json(const char* event, const net::FetchProgress& progress) {
  nlohmann::json json = agent::progress_json(progress);
  json["event"] = event;
  return json;
}

// What a web server has: read from there, and shared with those who fetch the same.
Status take_url(const FetchOptions& options, const std::optional<Secret>& cluster_key,
                net::FetchConfig& config) {
  P2P_ASSIGN(net::UrlBlob blob, net::look_at_url(std::make_shared<origin::Client>(), options.link,
                                                 parse_sha256(options.sha256)));
  config.link.content = blob_id(blob.digest, blob.kind);
  config.psk = blob.is_shared ? cluster_key.value_or(open_blob_key()) : Secret::random();
  if (!blob.is_shared)
    net::log_info(
        "this host reads the whole file from the web server: the server does not say by a strong "
        "ETag which file it is, so other hosts may mean another one. With --sha256 they share it");
  config.blob = std::move(blob.config);
  return {};
}

Result<net::FetchConfig> fetch_config(const FetchOptions& options) {
  net::FetchConfig config;
  P2P_ASSIGN(const auto cluster_key, read_cluster_key(options.cluster_key));
  if (net::is_url(options.link)) {
    P2P_TRY(take_url(options, cluster_key, config));
  } else {
    P2P_TRY(take_link(options, cluster_key, config));
  }
  P2P_TRY(take_network(options, cluster_key, config));
  if (!options.output.empty()) config.output = options.output;
  config.overwrite = options.overwrite;
  if (!options.part.empty()) config.part = options.part;
  if (!options.older.empty())
    config.older =
        [paths = std::vector<std::filesystem::path>(options.older.begin(), options.older.end())] {
          return OldContents::open(paths);
        };
  if (options.linger_seconds) config.linger = from_seconds(*options.linger_seconds);
  return config;
}

// What was chosen, before it is fetched.
void tell_part(const Manifest& manifest, const Part& part) {
  tell("fetching " + part_text(part.entries, part.chosen.size(), part.bytes) + ":");
  std::size_t left = part.entries;
  for (std::size_t i = 0; i < part.chosen.size() && part.entries - left < kShownFiles; ++i) {
    if (!part.chosen[i]) continue;
    const Entry& entry = manifest.entries[i];
    tell(absl::StrFormat("  %10s  %s", entry.is_file() ? format_bytes(entry.size_bytes) : "",
                         entry.path));
    --left;
  }
  if (left > 0) tell(absl::StrCat("  and ", left, " more"));
}

// What the person sees. `options` and `line` must outlive them.
net::FetchHandlers shown_by(const FetchOptions& options, FetchLine& line) {
  net::FetchHandlers handlers;
  if (!options.part.empty() && !options.json && net::logs(net::LogLevel::kInfo)) {
    const auto known = std::make_shared<std::shared_ptr<const Manifest>>();
    handlers.on_manifest = [known](const auto& manifest) { *known = manifest; };
    handlers.on_open = [&, known](const std::shared_ptr<const Store>& store, const Bitfield&) {
      if (store->part() == nullptr || store->part()->entries == 0) return;
      line.wipe();
      tell_part(**known, *store->part());
    };
  }
  handlers.on_progress = [&, next_json = Time()](const net::FetchProgress& progress) mutable {
    if (!options.json) return line.on_progress(progress);
    if (net::Loop::now() < next_json) return;
    next_json = net::Loop::now() + kJsonInterval;
    print_json(to_json("progress", progress));
  };
  handlers.on_waiting = [&, next_json = Time()](const net::FetchWait& wait) mutable {
    if (!options.json) return line.on_waiting(wait);
    if (net::Loop::now() < next_json) return;
    next_json = net::Loop::now() + kJsonInterval;
    nlohmann::json json = agent::wait_json(wait);
    json["event"] = "waiting";
    print_json(json);
  };
  handlers.on_done = [&](const net::FetchProgress& progress) {
    line.wipe();
    if (!options.json && net::logs(net::LogLevel::kInfo)) {
      net::FetchProgress shown = progress;
      // Where the agent keeps it tells nobody anything.
      if (options.store_only) shown.path = progress.name + " into the agent's store";
      tell(done_text(shown));
      if (progress.sha256 && options.sha256.empty())
        tell(absl::StrCat("its SHA-256, as the server gave it: ", progress.sha256->hex(),
                          " (with --sha256 the next fetch checks it)"));
    }
    if (options.linger_seconds.value_or(0) > 0)
      net::log_info("seeding for those who are still fetching; stop with Ctrl-C");
    if (options.json) {
      nlohmann::json json = to_json("done", progress);
      json["peers"] = progress.peers_met;
      print_json(json);
    }
  };
  return handlers;
}

// Flags that say how this process is to fetch by itself.
std::string own_flag(const FetchOptions& options) {
  if (!options.older.empty()) return "--from";
  return flag_without_agent(
      own_network_flags(options.listen, options.gossip, options.cluster_key, options.limits),
      options.agent);
}

// Agents fetch contents whole: a part comes from the agent only where it has all of the content.
Result<std::optional<AgentClient>> agent_for_part(const FetchOptions& options) {
  P2P_ASSIGN(auto agent, AgentClient::connect(options.agent));
  if (!agent) return std::optional<AgentClient>();
  P2P_ASSIGN(const Link link, link_or_content(options.link, options.agent));
  const auto listed = agent->ask({{"op", "list"}});
  if (listed)
    for (const nlohmann::json& content : listed->at("contents"))
      if (content.at("id") == link.content.hex() && content.at("state") == "complete")
        return AgentClient::connect(options.agent);
  return std::optional<AgentClient>();
}

// By the agent of this host where one runs; nothing where none does.
Result<std::optional<AgentClient>> agent_for(const FetchOptions& options) {
  if (!options.output.empty() && (options.detach || options.store_only))
    return Error{
        ErrorCode::kUsage,
        absl::StrCat(options.detach ? "--detach" : "--store-only",
                     " leaves the content in the agent's store, and writes no -o ", options.output,
                     ": leave -o out now, and run `p2p fetch LINK -o ", options.output,
                     "` when you want it there, which takes it from the "
                     "store")};
  const bool needed = options.store_only || options.detach || options.pin;
  const std::string flag = own_flag(options);
  if (!flag.empty() && (needed || demands_agent(options.agent)))
    return Error{ErrorCode::kUsage,
                 flag + " is for a fetch without an agent; give --no-agent, or leave it out"};
  if (!flag.empty()) return std::optional<AgentClient>();
  if (!options.part.empty()) {
    if (needed)
      return Error{ErrorCode::kUsage,
                   "the agent's store keeps whole contents: leave out --only and --except, or give "
                   "-o PATH alone"};
    return read_answers([&] { return agent_for_part(options); });
  }
  if (!needed) return AgentClient::connect(options.agent);
  P2P_ASSIGN(AgentClient agent, AgentClient::require(options.agent));
  return std::optional(std::move(agent));
}

Result<int> fetch_through(AgentClient agent, const FetchOptions& options) {
  AgentFetch wanted;
  if (net::is_url(options.link)) {
    if (options.detach)
      return Error{ErrorCode::kUsage,
                   "--detach is for links: the agent does not go on with a file "
                   "from a web server after a restart"};
    wanted.url = options.link;
    wanted.sha256 = options.sha256;
  } else {
    P2P_ASSIGN(wanted.link, link_or_content(options.link, options.agent));
  }
  P2P_ASSIGN(const auto trackers, parse_trackers(options.trackers));
  net::add_addresses(wanted.link.trackers, trackers);
  if (!options.output.empty()) wanted.output = options.output;
  wanted.overwrite = options.overwrite;
  if (!options.part.empty()) wanted.part = options.part;
  wanted.detach = options.detach;
  wanted.store_only = options.store_only || options.detach;
  wanted.pin = options.pin;
  wanted.copy = options.copy;
  wanted.patience = from_seconds(options.patience_seconds);
  FetchLine line;
  P2P_TRY(fetch_by_agent(std::move(agent), wanted, shown_by(options, line)));
  return kOk;
}

// Always by this process: nobody else has its stdout.
Result<int> fetch_as_stream(const FetchOptions& options) {
  if (options.json) return Error{ErrorCode::kUsage, "--json and -o - would both write to stdout"};
  if (options.store_only || options.detach || options.pin)
    return Error{ErrorCode::kUsage, "-o - goes past the agent's store"};
  P2P_ASSIGN(net::FetchConfig config, fetch_config(options));
  FetchLine line;
  P2P_TRY(fetch_to_stdout(std::move(config), shown_by(options, line)));
  return kOk;
}

Result<int> fetch(const FetchOptions& given) {
  FetchOptions options = given;
  if (given.link == "-" || given.release != 0 || is_meant_as_name_link(given.link)) {
    P2P_ASSIGN(const Link link,
               read_content_link(given.link, given.cluster_key,
                                 from_seconds(given.patience_seconds), given.release));
    options.link = link.to_string();
  }
  if (!options.sha256.empty() && !net::is_url(options.link))
    return Error{ErrorCode::kUsage,
                 "--sha256 is for a file at an http:// or https:// address: a "
                 "link says itself what the content is to be"};
  P2P_TRY(check_patterns(options.part));
  if (!options.part.empty() && net::is_url(options.link))
    return Error{ErrorCode::kUsage,
                 "--only and --except choose files of a folder; an address names one file"};
  if (options.output == "-") return fetch_as_stream(options);
  P2P_ASSIGN(auto agent, agent_for(options));
  if (agent) return read_answers([&] { return fetch_through(*std::move(agent), options); });
  P2P_ASSIGN(net::FetchConfig config, fetch_config(options));
  FetchLine line;
  net::Loop loop;
  net::Fetch job(loop, std::move(config), shown_by(options, line));
  loop.on_termination([&, asked = false](int) mutable {
    // Asked twice: whatever still hangs (a disk, a name server) is not waited for. The store is
    // sound after any death.
    if (std::exchange(asked, true)) std::_Exit(kInterrupted);
    job.interrupt();
  });
  P2P_TRY(job.run());
  return kOk;
}

}  // namespace

void add_fetch(CommandSpec& app, Run& run) {
  auto options = std::make_shared<FetchOptions>();
  CommandSpec* command = app.add_subcommand("fetch", "Fetch what a link names");
  command
      ->add_option("LINK", options->link,
                   "The link, or - to read it from stdin. For a content that the agent has, its "
                   "name or id is "
                   "enough. Or the https:// address of a file: one host reads it there, the others "
                   "get it from "
                   "each other")
      ->required()
      ->envname("P2P_LINK");
  add_file_option(
      *command, "-o,--output", options->output,
      "Where to put it: a new name, or a folder to put it in; - is stdout. The content's "
      "name by default");
  add_flag_option(*command, "--sha256", options->sha256,
                  "Of a file at an address: what it is to be, 64 hexadecimal digits")
      ->transform([](const std::string& text) {
        return parse_sha256(text) ? "" : "a SHA-256 has 64 hexadecimal digits";
      });
  add_flag_option(*command, "--from", options->older,
                  "An older version on this disk, file or folder: what the content shares with it "
                  "is not fetched. May be repeated; may be what --overwrite replaces")
      ->type_name("PATH");
  add_flag_option(*command, "--release", options->release,
                  "Of the link of a name: this release, in place of the newest")
      ->type_name("N")
      ->range(std::uint64_t{1}, std::uint64_t{1} << 53);
  add_part_options(*command, options->part,
                   "Fetch only what matches: '*.json', 'model-0000[1-4]*', docs/, as in a "
                   ".gitignore. May be repeated. Into a target that has a part already: what it "
                   "lacks",
                   "Fetch all but what matches; may be repeated");
  add_flag_option(
      *command, "--linger", options->linger_seconds,
      "Seconds, or a time like 5m, to go on seeding afterwards; by default 2 where others "
      "are still fetching")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  add_flag_option(*command, "--patience", options->patience_seconds,
                  "Seconds, or a time like 5m, to wait while no peer has what is missing, 30 by "
                  "default; 0: for "
                  "ever")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  add_fetching_options(*command, *options);
  command
      ->add_flag("--json", options->json,
                 "One JSON object a line on stdout, the last with the totals")
      ->envname("P2P_JSON");
  add_agent_options(*command, options->agent, true);
  command->add_flag("--store-only", options->store_only, "Into the agent's store, and nowhere else")
      ->envname("P2P_STORE_ONLY");
  command
      ->add_flag("--detach", options->detach,
                 "Do not wait for it: the agent goes on, also after a restart; with --store-only")
      ->envname("P2P_DETACH");
  command->add_flag("--pin", options->pin, "Keep it in the agent's store until `p2p unpin`")
      ->envname("P2P_PIN");
  command
      ->add_enum("--copy", options->copy,
                 "How it comes out of the agent's store: clone (needs a file system that can), "
                 "link (hard links: read-only, shared with the store), copy, or auto: the first "
                 "of these that can be done",
                 {{"auto", CopyMode::kAuto},
                  {"clone", CopyMode::kClone},
                  {"copy", CopyMode::kCopy},
                  {"link", CopyMode::kLink}})
      ->from_environment();
  command
      ->add_flag("--overwrite", options->overwrite,
                 "Replace what is at the target; a folder is replaced only by a folder")
      ->envname("P2P_OVERWRITE");
  command->footer("Example:\n  p2p fetch 'p2p://...#...' -o /srv/big.iso --linger 60");
  command->callback([options, &run] {
    run = [options] {
      auto result = fetch(*options);
      if (result) return *result;
      if (options->json)
        print_json({{"event", "error"},
                    {"exit_code", static_cast<int>(exit_code_of(result.error().code))},
                    {"message", result.error().message}});
      return fail(result.error());
    };
  });
}

}  // namespace p2p::cli
