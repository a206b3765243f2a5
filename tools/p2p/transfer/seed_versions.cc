#include "tools/p2p/transfer/seed_versions.h"

#include <unistd.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/local_time.h"
#include "base/units.h"
#include "client/store_client.h"
#include "net/log.h"
#include "os/host_name.h"
#include "replica/version_pruner.h"
#include "tools/p2p/replicas/only_copies.h"

namespace p2p::cli {
namespace {

// A symlink stays in the path, since a job may point it at each new build.
Result<std::filesystem::path> versioned_path(const std::string& given) {
  std::error_code failure;
  std::filesystem::path path = std::filesystem::absolute(given, failure);
  if (!failure && std::ranges::count(path, "..") > 0)
    path = std::filesystem::weakly_canonical(path, failure);
  if (failure) return system_error("find", given, failure.value());
  return (path / "").lexically_normal().parent_path();
}

// Each host has its own default key, so the same path on two hosts is not the same job.
Result<std::string> series_of(const SeedOptions& options, const replica::ReplicateOrder& order) {
  std::vector<std::string> paths;
  for (const std::string& given : options.paths) {
    P2P_ASSIGN(const std::filesystem::path path, versioned_path(given));
    paths.push_back(path);
  }

  const auto seed = Secret::parse(order.signer);
  const std::string key = seed ? Signer::from_seed(*seed).id().hex() : host_name();
  return replica::seed_series(geteuid(), std::move(paths), bytes_of(key));
}

Result<nlohmann::json> run_pruning(const Seeding& seeding, const replica::ReplicateOrder& seeded,
                                   std::uint64_t keep, const OnReplicaEvent& on_event) {
  // The entry of `stored` may be gone by now.
  replica::ReplicateOrder order = seeded;
  order.stored.clear();
  order.copies = 0;
  order.link = Link{.content = seeding.run->seeded().link.content};
  order.keep = keep;

  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return replica::start_order(callee, order, std::move(handlers));
  };
  return client::run_call(seeding.run->callee(), start, on_event);
}

void tell_of_other_keys(const SeedOptions& options, const agent::PruneResult& result) {
  if (result.exempt == 0) return;
  net::log_info("--keep spares ", counted(result.exempt, "version"), " of ",
                absl::StrJoin(options.paths, ", "),
                " with another key, as from another host; if one job runs on several hosts, give "
                "it the same --operator-key on each");
}

// `is_full`: --keep would not help, since it withdraws nothing before the new copies are complete.
Status warn_of_lasting_versions(const Seeding& seeding, const replica::ReplicateOrder& order,
                                bool is_full) {
  const auto found = client::decode_response<agent::PruneResult>(
      run_pruning(seeding, order, replica::kKeepAll, nullptr));
  if (!found && found.error().code == ErrorCode::kInterrupted) return found.error();
  if (!found) {
    net::log_warn("cannot look for earlier versions: ", found.error().message);
    return {};
  }

  tell_of_other_keys(seeding.options, *found);
  if (found->lasting == 0) return {};
  const std::string advice =
      is_full ? absl::StrCat("`p2p replicate ", found->oldest.substr(0, kRequestIdDigits),
                             " --copies 0` withdraws the oldest")
              : "pass --keep N to withdraw all but the newest N";
  net::log_warn("the cluster keeps ", counted(found->lasting, "earlier version"), " of ",
                absl::StrJoin(seeding.options.paths, ", "), " for ever (",
                format_bytes(found->lasting_bytes), "); ", advice);
  return {};
}

Status prune_seeds(const Seeding& seeding, const replica::ReplicateOrder& order,
                   nlohmann::json& done) {
  const SeedOptions& options = seeding.options;
  const auto run = [&](const OnReplicaEvent& on_event) {
    return run_pruning(seeding, order, *options.keep, on_event);
  };
  const std::string name = done.get<agent::RequestRow>().name;
  P2P_ASSIGN(const agent::PruneResult pruned,
             prune_versions(run, name + " is replicated", "version", done));

  tell_of_other_keys(options, pruned);
  return {};
}

void tell_of_later_expiry(const SeedOptions& options, const agent::RequestRow& row) {
  constexpr double kAllowedClockSkewSeconds = 600;
  const double wanted = options.copies.lifetime_seconds;
  const auto left = static_cast<double>(row.expires - engine::wall_clock_seconds());
  if (wanted <= 0 || (row.expires != 0 && left <= wanted + kAllowedClockSkewSeconds)) return;

  net::log_info("an earlier request keeps ", row.name,
                " for longer than --for; `p2p replicate` with --for shortens that");
}

// The entry of several paths has their common folder as its source.
bool may_be_source(const std::string& source, const std::filesystem::path& path, bool is_one) {
  const std::string folder = (std::filesystem::path(source) / "").lexically_normal();
  const std::string own = path / "";
  return !source.empty() && (is_one ? own == folder : own.starts_with(folder));
}

// The folder of a disk that is not mounted must not displace a real version.
Status check_has_data(const Manifest* manifest) {
  if (manifest == nullptr)
    return unreachable_error(
        "--keep cannot check that this version has data, since the agent has not sent the file "
        "list; run the command again");
  const auto has_data = [](const Entry& entry) { return entry.size_bytes > 0; };
  if (std::ranges::any_of(manifest->entries, has_data)) return {};
  return usage_error(manifest->name,
                     " is empty, so --keep withdraws nothing for it; check that its disk is "
                     "mounted, or seed it without --keep");
}

}  // namespace

Status check_can_keep(const SeedOptions& options) {
  if (!options.keep) return {};
  if (!options.wants_copies()) return usage_error("--keep needs --copies");
  if (std::ranges::count(options.paths, "-") > 0)
    return usage_error("--keep needs a path, since stdin has no earlier versions; use --for");
  return {};
}

Status replicate_version(const Seeding& seeding) {
  const SeedOptions& options = seeding.options;
  P2P_ASSIGN(const auto manifest, seeding.run->manifest());
  if (options.keep) P2P_TRY(check_has_data(manifest.get()));
  P2P_ASSIGN(replica::ReplicateOrder order, order_for_copies(seeding, manifest.get()));
  const bool has_versions = !options.piped;
  if (has_versions) P2P_SET(order.series, series_of(options, order));

  CopiesProgress progress(options.json);
  CopiesOutcome outcome = await_copies(seeding, order, progress);
  if (!outcome.done) {
    if (has_versions && outcome.done.error().code == ErrorCode::kLimit)
      P2P_TRY(warn_of_lasting_versions(seeding, order, true));
    return outcome.done.error();
  }

  // The event `done` is the last, and has the results of --keep.
  nlohmann::json& done = *outcome.done;
  if (!options.json) progress.on_done(done);
  tell_of_later_expiry(options, done.get<agent::RequestRow>());
  Status pruned;
  if (has_versions)
    pruned = options.keep ? prune_seeds(seeding, order, done)
                          : warn_of_lasting_versions(seeding, order, false);
  if (options.json) progress.on_done(done);
  return pruned;
}

EarlierLinks::EarlierLinks(const SeedOptions& options, const client::Client& agent)
    : agent_(agent) {
  const auto path = versioned_path(options.paths.front());
  if (!path) return;

  const bool is_one = options.paths.size() == 1;
  for (const engine::ListedContent& content : client::list_served_from(agent, *path).value_or({})) {
    if (!may_be_source(content.source, *path, is_one)) continue;
    if (const auto link = client::link_of(agent, content.id)) earlier_.push_back({content, *link});
  }
}

Status EarlierLinks::warn_of_ended(const ContentId& current) const {
  for (const auto& [content, link] : earlier_) {
    if (link.content == current) continue;
    const auto found = client::find_content(agent_, content.id);
    if (found || found.error().cause != Cause::kNotFound) continue;

    const Result<bool> has_copy = has_other_copy(agent_, link);
    if (!has_copy && has_copy.error().code == ErrorCode::kInterrupted) return has_copy.error();
    if (has_copy && *has_copy) continue;
    net::log_warn(content.source, " has changed, so its earlier link of ",
                  local_time_text(content.added), " (", content.id.substr(0, kRequestIdDigits),
                  ") ",
                  has_copy ? "has lost its only source" : "works only if another host has a copy");
  }
  return {};
}

}  // namespace p2p::cli
