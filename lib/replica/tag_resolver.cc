#include "replica/tag_resolver.h"

#include "engine/local_engine.h"
#include "replica/imports.h"
#include "replica/lister.h"
#include "replica/planner_links.h"
#include "replica/request_service.h"

namespace p2p::replica {
namespace {

constexpr char kUnsettledText[] = "the agents have not reported to the tracker or member yet";

agent::ImportedRepository repository_in(const Listing& listing, const std::string& name) {
  agent::ImportedRepository repository;
  for (const Listing::Row& row : listing.rows) {
    const Request& request = *row.tally.request;
    if (!is_import_of(request, name)) continue;
    if (request.name.starts_with(name + ":"))
      repository.tags.insert(request.name.substr(name.size() + 1));
    for (const Item& item : request.items)
      if (item.blob) repository.digests.insert(item.blob->digest);
  }
  return repository;
}

}  // namespace

// Concurrent pulls of a tag share one.
struct TagResolver::Lookup {
  Lookup(Query query, Duration timeout)
      : lister(std::move(query)), deadline(net::Loop::now() + timeout) {}

  // Returns true once: when the listing is there, or no planner has responded in time.
  bool ends_now() {
    const bool is_unreachable = links->connected() == 0 && net::Loop::now() >= deadline;
    return (lister.outcome() || is_unreachable) && !std::exchange(has_ended, true);
  }

  Lister lister;
  const Time deadline;
  std::optional<PlannerLinks> links;
  std::vector<agent::OnImportedTag> waiting;
  bool has_ended = false;
};

TagResolver::TagResolver(engine::LocalEngine& engine, Operators operators, GetHolder holder)
    : engine_(engine),
      has_own_operators_(!operators.empty()),
      authority_(std::move(operators)),
      holder_(std::move(holder)) {}

TagResolver::~TagResolver() = default;

void TagResolver::resolve(const std::string& name, const agent::OnImportedTag& done) {
  auto trackers = planning_trackers(engine_, {});
  if (!trackers)
    return done(trackers.error().prefixed("this agent cannot serve imported images: "));

  std::unique_ptr<Lookup>& lookup = lookups_[name];
  if (!lookup) {
    const RequestId id = request_id(name);
    lookup = std::make_unique<Lookup>(
        Query{Query::Kind::kById, id},
        newest_known(id) ? kKnownTagTimeout : ContactWatch::kFirstContactTimeout);
    lookup->links.emplace(engine_.network().node(), *std::move(trackers), lookup->lister,
                          [this, name] { on_change(name); });
  }
  lookup->waiting.push_back(done);
}

void TagResolver::list(const std::string& repository, const agent::OnImportedRepository& done) {
  queued_calls_.emplace(repository, done);
  if (!listing_) start_listing();
}

void TagResolver::start_listing() {
  served_calls_ = std::exchange(queued_calls_, {});
  auto trackers = planning_trackers(engine_, {});
  if (!trackers) {
    for (const auto& [name, done] : std::exchange(served_calls_, {})) done(trackers.error());
    return;
  }

  listing_ = std::make_unique<Lookup>(Query{Query::Kind::kPage}, kKnownTagTimeout);
  listing_->links.emplace(engine_.network().node(), *std::move(trackers), listing_->lister,
                          [this] { on_listing_change(); });
}

void TagResolver::on_listing_change() {
  if (!listing_ || !listing_->ends_now()) return;

  const auto& listing = listing_->lister.outcome();
  for (const auto& [name, done] : std::exchange(served_calls_, {})) {
    if (listing && listing->overview.is_settled)
      done(repository_in(*listing, name));
    else
      done(listing ? unreachable_error(kUnsettledText) : listing_->links->problem());
  }

  // Posted, since the links must outlive their callback.
  engine_.loop().post(lifetime_.guard([this] {
    listing_.reset();
    if (!queued_calls_.empty()) start_listing();
  }));
}

RequestPtr TagResolver::newest_known(const RequestId& id) const {
  const RequestPtr* const resolved = resolved_.find(id);
  RequestPtr stored = holder_() != nullptr ? holder_()->request(id) : nullptr;
  if (resolved == nullptr) return stored;
  return stored && stored->supersedes(**resolved) ? stored : *resolved;
}

std::map<std::string, Sha256> TagResolver::known_tags() const {
  std::map<std::string, Sha256> tags;
  const auto add = [&](const RequestPtr& any) {
    if (!is_import(*any) || !is_import_tag(*any)) return;
    if (const RequestPtr newest = newest_known(any->id);
        check_tag(newest.get(), any->name, authority_))
      tags[any->name] = *imported_digest(*newest);
  };
  resolved_.for_each(add);
  if (holder_() != nullptr)
    for (const StoredRequest& each : holder_()->stored().requests) add(each.request);
  return tags;
}

void TagResolver::on_change(const std::string& name) {
  Lookup& lookup = *lookups_.at(name);
  const auto& listing = lookup.lister.outcome();
  if (!lookup.ends_now()) return;

  std::optional<Error> outage;
  if (!listing)
    outage = unreachable_error(lookup.links->problem().message);
  else if (!listing->overview.is_settled && listing->rows.empty())
    outage = unreachable_error(kUnsettledText);
  // Posted, since the links must outlive their callback.
  engine_.loop().post(lifetime_.guard([this, name, result = result_of(name, lookup, outage)] {
    const auto ended = lookups_.extract(name);
    for (const agent::OnImportedTag& done : ended.mapped()->waiting) done(result);
  }));
}

Result<agent::ImportedTag> TagResolver::result_of(const std::string& name, const Lookup& lookup,
                                                  const std::optional<Error>& outage) {
  const auto& listing = lookup.lister.outcome();
  if (listing && !has_own_operators_) authority_ = Authority(listing->overview.operators);

  // A planner that has just restarted may be outdated, and a tag must not move back.
  const RequestId id = request_id(name);
  RequestPtr request = newest_known(id);
  if (listing && !listing->rows.empty()) {
    const RequestPtr& listed = listing->rows.front().tally.request;
    const bool keeps_known = request && authority_.is_authorized(*request) &&
                             !authority_.replaces(*listed, *request, engine::wall_clock_seconds());
    if (!keeps_known) request = listed;
    resolved_.put(id, request);
  }

  const Status checked = check_tag(request.get(), name, authority_);
  if (!checked && outage)
    return outage->reworded("cannot resolve ", name, ": ", outage->message,
                            ". If this host has the image, pull it by its digest");
  P2P_TRY(checked);
  return agent::ImportedTag{*imported_digest(*request), request->resolved,
                            outage ? outage->message : ""};
}

}  // namespace p2p::replica
