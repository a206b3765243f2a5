// p2p replicate: asks the cluster to keep copies of a content, or withdraws that request.
#include <algorithm>
#include <memory>

#include "absl/strings/str_cat.h"
#include "client/dry_run.h"
#include "client/store_client.h"
#include "net/log.h"
#include "origin/url.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/replicas/image_replication.h"
#include "tools/p2p/replicas/origin_replication.h"
#include "tools/p2p/transfer/fetch_progress.h"
#include "tools/p2p/transfer/private_replicas.h"

namespace p2p::cli {
namespace {

struct ReplicateOptions : NetworkOptions {
  SourceOptions source;
  PartPatterns part;
  ImageChoice image;
  CopiesOptions copies;
  std::string only_zone;
  bool wait = false, purge = false, json = false;
  TimeLimit limit;

  bool withdraws() const { return copies.copies == "0"; }
};

Result<replica::ReplicateOrder> order_of(const ReplicateOptions& options) {
  if (options.copies.copies.empty())
    return usage_error("--copies is required: a number, all, or 0 to withdraw the request");
  if (options.purge && !options.withdraws()) return usage_error("--purge needs --copies 0");
  if (options.withdraws() && (!options.only_zone.empty() || options.copies.lifetime_seconds > 0))
    return usage_error("--copies 0 withdraws the whole request, and takes no --zone or --for");
  replica::ReplicateOrder order = copies_order(options.copies);
  P2P_ASSIGN(order.zone, parse_zone(options.only_zone));
  order.purge = options.purge;
  order.wait = options.wait;
  return order;
}

std::string with_patterns(std::string name, const PartPatterns& part) {
  for (const std::string& pattern : part.only) absl::StrAppend(&name, " --only ", pattern);
  for (const std::string& pattern : part.except) absl::StrAppend(&name, " --except ", pattern);
  return name;
}

// Reads a URL into the store of this host.
class UrlRead {
 public:
  UrlRead(const Job& job, const ReadContext& context) : context_(context) {
    engine::Events events;
    events.on_progress = [this](const auto& progress) { line_.on_progress(progress); };
    events.on_waiting = [this](const auto& wait) { line_.on_waiting(wait); };
    events.on_complete = [this](const auto&) {
      line_.wipe();
      context_.order.stored = {handle_->content()};
      if (needed_login()) warn_of_replicated_login(context_.order.name, handle_->content());
      context_.on_read({});
    };
    events.on_failed = [this](const Error& why) { context_.on_read(why); };

    net::Loop& loop = context.callee.loop;
    const auto own = [local = context.callee.local] { return Result<engine::Engine*>(local); };
    handle_ = job.open(loop, job.routes(loop, own), std::move(events));
  }

  void interrupt() { handle_->interrupt(); }

 private:
  bool needed_login() const {
    const ContentId id = handle_->content();
    if (const auto& agent = context_.callee.agent)
      return client::find_content(*agent, id.hex()).value_or({}).is_restricted;
    const auto report = context_.callee.local->report(id);
    return report && report->record.is_restricted();
  }

  const ReadContext context_;
  FetchLine line_;
  std::unique_ptr<engine::Handle> handle_;
};

Result<nlohmann::json> replicate_url(const ReplicateOptions& options, replica::ReplicateOrder order,
                                     const OnReplicaEvent& on_event) {
  const std::string url = origin::without_sas(options.source.text);
  const bool is_web = !origin::scheme_traits(url).lists_files;
  // Presigned URLs of one object have the same key. Other parameters count, but may be secret too.
  const std::string key = is_web ? origin::without_credentials(url) : url;
  const char* const query = key.find('?') == std::string::npos ? "" : "?...";
  order.key = with_patterns(key, options.part);
  order.name = with_patterns(is_web ? origin::shown_url(url) + query : url, options.part);
  if (options.withdraws()) {
    P2P_ASSIGN(const auto agent, choose_agent(options));
    P2P_TRY(check_can_replicate(options, agent));
    return run_order(order, options, agent);
  }
  engine::Request wanted{.part = options.part, .is_replica = true};
  P2P_ASSIGN(Job job, plan_job(options.source, wanted, options, AgentUse::kIfRunning));
  job.bypass = engine::Bypass::kNever;  // the agent makes the request, from the copy in its store
  P2P_TRY(check_can_replicate(options, job.agent));
  return replicate_origin(options, job.agent, std::move(order), options.limit, on_event,
                          [&](const ReadContext& context) {
                            return std::bind_front(&UrlRead::interrupt,
                                                   std::make_shared<UrlRead>(job, context));
                          });
}

// This host needs only the manifest, for the name and the size.
Result<nlohmann::json> replicate_link(const ReplicateOptions& options,
                                      replica::ReplicateOrder order,
                                      const OnReplicaEvent& on_event) {
  const TimeLimit& limit = options.limit;
  const auto failure = [&](const Error& why) {
    return why.code == ErrorCode::kUnreachable && limit.has_passed() ? limit.timed_out(why.message)
                                                                     : why;
  };
  engine::Request wanted;
  const Duration stall_timeout = wanted.timeout;
  const auto next_timeout = [&] {
    return limit.deadline() == kNever ? stall_timeout : std::min(stall_timeout, limit.left());
  };
  wanted.timeout = next_timeout();
  auto planned = plan_job(options.source, wanted, options, AgentUse::kIfRunning);
  if (!planned) return failure(planned.error());
  Job& job = *planned;
  const Link& link = std::get<engine::LinkSource>(job.request.source);
  P2P_TRY(check_can_replicate(options, job.agent, !link.trackers.empty() || !link.members.empty()));
  order.link = link;
  if (!options.withdraws()) {
    job.request.timeout = next_timeout();
    const auto found = fetch_manifest(job, options);
    if (!found) return failure(found.error());
    warn_of_private_replicas(*found->manifest, link.content);
    order.name = found->manifest->name;
    order.bytes = found->manifest->layout().total_bytes;
  }
  order.timeout_seconds = to_seconds(limit.left());
  return run_order(order, options, job.agent, on_event);
}

Status warn_if_private(const client::Client& agent, const std::string& name,
                       const agent::FoundContent& content) {
  if (content.is_blob) {
    if (content.is_restricted) warn_of_replicated_login(name, content.id);
    return {};
  }
  const engine::Request request{.source = engine::StoredSource{content.id.hex()},
                                .demand = engine::Demand::kManifest};
  const auto found = client::fetch_manifest({request, agent}, nullptr);
  if (found)
    warn_of_private_replicas(*found->manifest, content.id, content.is_restricted);
  else if (found.error().code == ErrorCode::kInterrupted)
    return found.error();
  else
    net::log_warn("cannot check for private files: ", found.error().message);
  return {};
}

// An image, or a name or id of a content of this host's agent or of an existing request.
Result<nlohmann::json> replicate_named(const ReplicateOptions& options,
                                       replica::ReplicateOrder order,
                                       const OnReplicaEvent& on_event) {
  P2P_ASSIGN(const auto agent, choose_agent(options));
  P2P_TRY(check_can_replicate(options, agent));
  P2P_ASSIGN(const auto image, image_named(options.source.text, options.image, agent));
  if (image && options.withdraws())
    return withdraw_image(options.source.text, *image, options.image, options, agent, order);
  if (image)
    return replicate_image(*image, options.image, options, agent, order, options.limit, on_event);
  order.text = options.source.text;
  if (agent && !options.withdraws()) {
    if (const auto found = client::find_content(*agent, options.source.text)) {
      P2P_TRY(warn_if_private(*agent, options.source.text, *found));
      order.stored = {found->id};
      order.text.clear();
    } else if (found.error().code != ErrorCode::kUsage) {
      return found.error();  // an older request of this name must not stand in for the content
    }
  }
  return run_order(order, options, agent, on_event);
}

Result<int> replicate(const ReplicateOptions& given) {
  ReplicateOptions options = given;
  options.limit = TimeLimit(given.copies.timeout_seconds);
  P2P_ASSIGN(const auto order, order_of(options));
  P2P_ASSIGN(options.source.text, read_link_text(given.source.text));
  const std::string& text = options.source.text;
  const bool is_url = origin::is_url(text);
  if (!is_url && !options.part.empty())
    return usage_error(
        "--only and --except apply only to a folder in S3 or a hub; other contents are "
        "replicated whole");
  // "ghcr.io/org/p2p:v1" is an image.
  const bool is_link = text.starts_with("p2p:") ||
                       (text.find("p2p:") != std::string::npos && !images::parse_image_name(text));
  if ((is_url || is_link) && !options.image.platforms.empty())
    return usage_error("--platform applies only to images");
  const auto run = is_url ? replicate_url : is_link ? replicate_link : replicate_named;
  CopiesProgress progress(options.json);
  P2P_ASSIGN(const nlohmann::json done, run(options, order, [&](const nlohmann::json& event) {
               progress.on_progress(event);
             }));
  for (const std::string& owner : done.get<agent::ReplicateResult>().replaced)
    net::log_warn("this replaces the request for " + owner);
  progress.on_done(done);
  return kOk;
}

}  // namespace

void add_replicate(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "replicate", replicate,
                  "Keep replicas of a content on agents, and replace lost ones");
  add_option(*command, "SOURCE", options->source.text,
             "A link; an https://, s3://, gs://, az:// or hf:// URL; an image with its tag; "
             "a name or id from `p2p list` or `p2p replicas`; or - to read it from stdin")
      ->required();
  add_copies_option(*command, options->copies,
                    "Number of replicas. all: one on every agent with --replica-space, including "
                    "future ones. 0: withdraw the request");
  add_own_option(*command, "--zone ZONE", &options->only_zone,
                 "Place the replicas only in this zone")
      ->group(FlagGroup::kReplicas);
  add_own_option(*command, "--wait", &options->wait, "Wait until all replicas are on disk");
  add_copies_time_options(*command, options->copies);
  add_operator_key_option(*command, *options);
  add_own_option(*command, "--purge", &options->purge,
                 "With --copies 0: also withdraw the requests of all owners, and evict the content "
                 "from every agent once it is neither pinned nor in use")
      ->group(FlagGroup::kReplicas);
  add_source_options(*command, options->source, "P2P_REPLICATE_");
  add_part_options(*command, options->part,
                   "For a folder in S3 or a hub: replicate only the matching files",
                   "For a folder in S3 or a hub: skip the matching files", Variables::kOwn);
  add_platform_option(*command, options->image.platforms, "P2P_REPLICATE_PLATFORM");
  add_list_option(*command, "--registry HOST=URL", options->image.registries,
                  "For an image: the URL of a registry that uses plain HTTP or is reached "
                  "elsewhere; the agent's --registry by default")
      ->group(FlagGroup::kOrigin);
  add_network_options(*command, *options, WithZone::kNo);
  add_origin_options(*command, *options);
  add_json_flag(*command, options->json, kJsonEventsHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n  p2p replicate 'p2p://...' --copies 3 --for 30d\n"
      "  p2p replicate s3://models/llama/ --copies all --zone gpu --wait\n"
      "  p2p replicate ghcr.io/org/app:v1 --copies all --platform linux/arm64\n"
      "  p2p replicate debian:12 --copies 0 --purge");
}

}  // namespace p2p::cli
