#include "engine/seed/seed_plan.h"

#include "absl/strings/str_cat.h"
#include "engine/access.h"

namespace p2p::engine {
namespace {

// The earlier path of a content that is seeded from another becomes the first spare. If there are
// too many, the oldest stay, since the later ones are mostly the workspaces of builds.
void keep_spare_paths(EntryRecord& record, const CacheEntry& before) {
  std::vector<SeededPath>& spares = record.spare_paths = before.record.spare_paths;
  if (before.record.is_seeded() && !before.record.is_transient && !before.is_unknown)
    spares.insert(spares.begin(), std::get<SeededPath>(before.record.kind));
  std::erase_if(spares, [&](const SeededPath& each) {
    return each.path == record.source() && each.parts == record.parts();
  });
  while (!spares.empty() &&
         (spares.size() > kMaxSparePaths || encode_record(record).size() > kMaxPathListBytes))
    spares.erase(spares.begin());
  record.is_transient &= spares.empty();
}

// A known content keeps its secret, and so its link, unless the agent has got a cluster key since,
// or has lost it.
bool needs_new_secret(const SeedRequest& request, const EntryRecord& record,
                      const Network& network) {
  if (network.config().cluster_keys.empty()) return !record.has_link_secret;
  return record.has_link_secret && !(request.link && request.link->secret);
}

std::optional<std::string> access_note(const SeedRequest& request, bool was_open,
                                       const EntryRecord& seeded, const Network& network) {
  if (request.link && !is_same_swarm(seeded, *request.link, network))
    return seeded.name +
           " keeps its existing link on this host. To serve the given link, remove it with `p2p "
           "rm` first";
  if (network.config().cluster_keys.empty()) return std::nullopt;
  if (seeded.has_link_secret)
    return seeded.name +
           " is open: its link works without the cluster key. Seed it without --link to require "
           "the key";
  if (!was_open) return std::nullopt;
  return seeded.name +
         " is now protected by the cluster key; its old open link no longer works on this host";
}

EntryRecord record_for(const SeedRequest& request, const Manifest& manifest,
                       const CacheEntry& before, bool keeps_secret, const Network& network) {
  EntryRecord record{.content = before.record.content, .state = EntryRecord::State::kComplete};
  Link link = request.link.value_or(Link());
  if (!link.secret && network.config().cluster_keys.empty()) link.secret = Secret::random();
  record.psk = before.record.psk;
  record.has_link_secret = before.record.has_link_secret;
  if (!keeps_secret) set_access(record, link, network);
  record.trackers = link.trackers;
  record.seeders = link.seeders;
  record.members = link.members;
  add_addresses(record.trackers, request.trackers);
  record.name = manifest.name;
  record.bytes = manifest.layout().total_bytes;
  record.pins = before.record.pins;
  record.pin_volumes = before.record.pin_volumes;
  record.added = before.record.added;
  record.exposure = before.record.exposure;
  record.users = before.record.users;
  const bool was_seeded = before.record.is_seeded() && !before.record.is_transient &&
                          before.problem.kind == Problem::Kind::kNone;
  record.is_transient = request.is_transient && !was_seeded;
  return record;
}

bool would_displace_entry(const SeedFacts& facts) {
  if (facts.known == nullptr) return false;
  const EntryRecord& before = facts.known->record;
  return before.source() != facts.path.path || before.parts() != facts.path.parts;
}

}  // namespace

Result<SeedPlan> plan_seed(const SeedFacts& facts, const Network& network) {
  using enum SeedPlan::Action;
  const SeedRequest& request = facts.request;
  const CacheEntry fresh{{.content = facts.content, .added = wall_clock_seconds()}};
  const CacheEntry& entry = facts.known != nullptr ? *facts.known : fresh;
  const EntryRecord& before = entry.record;
  // The paths of a foreground command may be gone when it ends, so they displace no other entry.
  if (request.is_transient && !facts.path.parts.empty() && would_displace_entry(facts)) {
    const bool is_healthy = facts.is_served && entry.problem.kind == Problem::Kind::kNone;
    const bool outlasts_command = !before.is_transient && (before.is_seeded() || facts.is_cached);
    if (is_healthy && outlasts_command) return SeedPlan{kNothing};
    return exists_error(Cause::kInUse, "the agent has " + entry.title() +
                                           " already, as a part or from other paths");
  }
  const bool has_record = facts.known != nullptr && !entry.is_unknown;
  const bool keeps_secret = has_record && !needs_new_secret(request, before, network);
  const bool keeps_copy = facts.is_cached && !before.is_seeded() && entry.is_complete();
  SeedPlan plan{keeps_copy ? kKeepCopy : kServePath,
                record_for(request, facts.manifest, entry, keeps_secret, network), !keeps_secret};
  plan.record.kind = facts.path;
  keep_spare_paths(plan.record, entry);
  if (auto note = access_note(request, has_record && before.has_link_secret, plan.record, network))
    plan.notes.push_back(*std::move(note));
  if (!keeps_copy && has_record && before.in_store() && before.is_pinned())
    plan.notes.push_back(absl::StrCat("the store's pinned copy of ", plan.record.name,
                                      " cannot be served, so ", facts.path.path,
                                      " takes its place; keep that path"));
  return plan;
}

}  // namespace p2p::engine
