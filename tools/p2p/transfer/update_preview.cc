#include "tools/p2p/transfer/update_preview.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "agent/fetch_json.h"
#include "base/counted.h"
#include "engine/sync/checksum_comparison.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "origin/url.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/transfer/fetch_progress.h"

namespace p2p::cli {
namespace {

void print_change(const UpdatePlan::Line& line, bool as_json) {
  if (!as_json)
    return print(absl::StrFormat("%-8s %s%s\n", word_for(line.change),
                                 net::terminal_text(line.path),
                                 line.detail.empty() ? "" : " (" + line.detail + ")"));
  nlohmann::json json = {
      {"event", "change"}, {"change", word_for(line.change)}, {"path", line.path}};
  if (!line.detail.empty()) json["detail"] = line.detail;
  print_json(json);
}

}  // namespace

bool rehash_against_origin(const Job& job, NetworkOptions& options) {
  const auto* const url = std::get_if<engine::UrlSource>(&job.request.source);
  const bool has_copies = job.agent || options.trusts_peers || !options.cluster_key.empty();
  if (!has_copies || url == nullptr || !origin::scheme_traits(url->url).is_object_store ||
      engine::is_verifiable(*url, job.request.part))
    return true;
  if (job.agent)
    net::log_warn(
        "could not get a checksum for all objects, so files may be compared only with "
        "the agent's unverified copy. Pass --no-agent to compare them with the origin");
  else
    options = {.limits = options.limits, .origin_connections = options.origin_connections};
  return !job.agent;
}

Status preview_update(Job job, const NetworkOptions& options, bool as_json) {
  const std::uint64_t max_deletes = job.request.target->placement.max_deletes;
  const auto* const url = std::get_if<engine::UrlSource>(&job.request.source);
  const bool may_download = url == nullptr || !origin::scheme_traits(url->url).lists_files ||
                            job.request.target->placement.rehashes;
  const bool goes_by_versions =
      !may_download && engine::weak_checksum_of(*url) == WeakChecksum::kClientMd5;
  P2P_ASSIGN(const auto plan, plan_update(std::move(job), engine_starter(options), may_download));
  const std::string path = plan->target();
  for (const std::string& note : notes_of(*plan, max_deletes)) net::log_warn(note);
  for (const UpdatePlan::Line& line : plan->lines()) print_change(line, as_json);
  const UpdateCounts counts = plan->counts();
  if (counts.unverified > 0)
    net::log_warn(counted(counts.unverified, "file"), " in ", path,
                  " could not be compared without a download, and may differ; "
                  "pass --rehash to download and compare");
  if (goes_by_versions && counts.replaced > 0)
    net::log_info(
        "a blob also counts as replaced if only its metadata has changed; "
        "pass --rehash to download and compare");
  if (as_json) {
    nlohmann::json updated = counts;
    updated["unverified"] = counts.unverified;
    print_json({{"event", "done"}, {"dry_run", true}, {"path", path}, {"updated", updated}});
    return {};
  }
  P2P_TRY(flush_answer());
  if (net::logs(net::LogLevel::kInfo))
    tell(counts == UpdateCounts() ? path + " is up to date"
                                  : absl::StrCat("dry run, nothing was changed in ", path,
                                                 "; pending: ", update_text(counts)));
  return {};
}

}  // namespace p2p::cli
