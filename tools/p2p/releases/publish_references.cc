#include "tools/p2p/releases/publish_references.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/transformed.h"
#include "client/store_client.h"
#include "net/log.h"
#include "replica/request.h"
#include "tools/p2p/diagnostics/doctor_source.h"

namespace p2p::cli {
namespace {

constexpr const char* kUnlisted = "which is no longer listed";
constexpr const char* kUnpublished = "which was not published";
constexpr const char* kNewReplicasAdvice =
    "Publishing its files again with --copies makes new ones, but also rolls them out";

// Versions before 0.3.0 made the request of a release in the place of the operator's.
bool has_unowned_request(const agent::ReplicateResult& done) {
  return std::ranges::any_of(done.other_owners, &agent::ReplicateResult::Other::unowned);
}

}  // namespace

// Two publishers may use the same name, so the owner has a part of the name's id too.
NameReferences::NameReferences(release::Publisher& publisher, const SeedOptions& options,
                               std::optional<client::Client> agent, Duration stall_timeout)
    : publisher_(publisher),
      link_(publisher.link()),
      options_(options),
      agent_(std::move(agent)),
      stall_timeout_(stall_timeout),
      rules_{publisher.releases(),
             absl::StrCat("name ", link_.name, " (", link_.key().swarm().short_hex(), ")")} {
  rules_.wants_copies = options.wants_copies();
}

Link NameReferences::link_of(const ContentId& content) const {
  const Release* const listed = rules_.before.find_content(content);
  return (listed != nullptr ? *listed : Release{.content = content}).link(link_);
}

Status NameReferences::replicate(const Seeding& seeding, const ListChange& change) {
  P2P_ASSIGN(const auto manifest, seeding.run->manifest());
  P2P_ASSIGN(replica::ReplicateOrder order, order_for_copies(seeding, manifest.get()));
  order.owner = rules_.owner_of(rules_.next_number());
  order.owner_key = owner_key_;

  // A name has one request for each content, so the next release may overwrite an earlier one's.
  const ContentId& next = seeding.run->seeded().link.content;
  if (const Release* const earlier = rules_.before.find_content(next);
      earlier != nullptr && earlier->has_copies) {
    const Requests own = requests().value_or(Requests());
    if (own.contains(next) && own.at(next).is_labeled) replaced_ = own.at(next);
  }

  auto [done, bytes] = request_copies(seeding, order);
  if (!done && done.error().code == ErrorCode::kLimit) {
    const Status freed = free_space(change, next, bytes, done.error());
    done = freed ? request_copies(seeding, order).done : freed.error();
  }
  seeding.run->stop();
  P2P_TRY(done);

  was_requested_ = done->get<agent::ReplicateResult>().was_requested;
  has_unowned_request_ = has_unowned_request(*done);
  return {};
}

// Succeeds if it has withdrawn enough for the copies to fit.
// A replica that its host has also pinned frees no space. The publisher cannot tell which one that
// is, so on a nearly full store it may refuse a release that would just fit.
Status NameReferences::free_space(ListChange change, const ContentId& next, std::uint64_t bytes,
                                  const Error& shortage) {
  // The first dry run came before the files were hashed, which may have taken long.
  change.release.content = next;
  P2P_ASSIGN(const Published plan, publisher_.dry_run(std::move(change)));
  const auto failure = [&](const Error& why) {
    return why.code == ErrorCode::kInterrupted
               ? why
               : shortage.reworded(shortage.message,
                                   ". Cannot free the space of older releases: ", why.message);
  };
  // A request that cannot be withdrawn calls for a new plan without it.
  std::set<ContentId> tried;
  for (bool is_done = false; !is_done;) {
    const auto listing = list_space(options_, agent_, link_.members);
    if (!listing) return failure(listing.error());
    const Requests own = rules_.own_requests(listing->requests);
    for (const auto& [content, request] : own)
      if (tried.empty() && content != next && request.release >= rules_.next_number() &&
          plan.releases.find_content(content) == nullptr)
        net::log_warn("another publish of ", link_.name,
                      " takes replica space. If it was killed, run `p2p replicate ",
                      replica::request_id(content, owner_key_).short_hex(), " --copies 0`");
    std::vector<OwnRequest> spare = rules_.spare_requests(own, plan, next);
    std::erase_if(spare, [&](const OwnRequest& one) { return tried.contains(one.content); });
    const auto ids = transformed(spare, [](const OwnRequest& one) { return one.row.id; });
    const auto chosen = replica::plan_withdrawals(
        *listing, {next.hex(), bytes, copies_order(options_.copies).copies}, ids);
    if (!chosen || (chosen->empty() && given_up_.empty())) return shortage;
    std::erase_if(
        spare, [&](const OwnRequest& one) { return std::ranges::count(*chosen, one.row.id) == 0; });
    // Those that may fail go first, while nothing has been withdrawn.
    std::ranges::stable_sort(spare, {}, &OwnRequest::is_labeled);
    is_done = true;
    for (auto one = spare.begin(); is_done && one != spare.end(); ++one) {
      tried.insert(one->content);
      const Result<bool> withdrawn = give_up(*one, plan.releases);
      if (!withdrawn) return failure(withdrawn.error());
      is_done = *withdrawn;
    }
  }
  return {};
}

// Returns false if the request is not this name's to withdraw.
Result<bool> NameReferences::give_up(const OwnRequest& request, const ReleaseList& releases) {
  const bool is_listed = releases.find_content(request.content) != nullptr;
  Result<bool> withdrawn =
      withdraw(link_of(request.content), request.release,
               is_listed ? "to free replica space for the new one" : kUnpublished);
  if (!withdrawn && withdrawn.error().code == ErrorCode::kRefused) return false;
  // A withdrawal that has failed may still have reached a planner.
  if (!withdrawn || *withdrawn) given_up_.push_back(request);
  return withdrawn;
}

void NameReferences::undo() const {
  // The release may have reached the name, and then needs its request.
  if (!publisher_.is_in_doubt()) {
    if (replaced_)
      request_again(*replaced_);
    else if (rules_.next && rules_.wants_copies && !was_requested_ &&
             publisher_.releases().find_content(*rules_.next) == nullptr)
      (void)withdraw(link_of(*rules_.next), rules_.next_number(), kUnpublished);
  }
  // All requests go out before the first search, since their copies are evictable until then.
  std::vector<OwnRequest> requested;
  for (const OwnRequest& request : given_up_)
    if (request_again(request)) requested.push_back(request);
  for (const OwnRequest& request : requested) {
    if (!is_lost(request.content)) {
      net::log_info("requested the replicas of release ", request.release, " again");
      continue;
    }
    net::log_warn("release ", request.release, " of ", link_.name,
                  " is lost: its replicas were evicted, and no reachable host has it. ",
                  kNewReplicasAdvice);
    (void)withdraw(link_of(request.content), request.release, "which is lost");
  }
}

bool NameReferences::request_again(const OwnRequest& request) const {
  replica::ReplicateOrder order{.copies = request.row.all ? replica::kAllHosts : request.row.wanted,
                                .zone = request.row.zone,
                                .link = link_of(request.content),
                                .bytes = request.row.bytes,
                                .name = request.row.name,
                                .owner = rules_.owner_of(request.release),
                                .owner_key = owner_key_};
  auto done = run_order(order, options_, agent_);
  // One copy keeps the release, if something else has taken the space of the others.
  const bool lacks_space = !done && done.error().code == ErrorCode::kLimit;
  const bool is_replaced = replaced_ && replaced_->content == request.content;
  if (lacks_space && !is_replaced && std::exchange(order.copies, 1) > 1) {
    done = run_order(order, options_, agent_);
    if (done) net::log_warn("release ", request.release, " has space for only one replica");
  }
  if (!done)
    net::log_warn("cannot restore the replicas of release ", request.release, " of ", link_.name,
                  ": ", done.error().message, ". ", kNewReplicasAdvice);
  return done.has_value();
}

// This host may not reach the holders, so the planners must know of no copy either.
bool NameReferences::is_lost(const ContentId& content) const {
  const Status found = check_fetchable(link_of(content), options_, agent_, stall_timeout_);
  if (found || found.error().code != ErrorCode::kUnreachable) return false;
  const Requests own = requests().value_or(Requests());
  const auto request = own.find(content);
  return request != own.end() && request->second.row.complete + request->second.row.down == 0;
}

Status NameReferences::keep_next(const ContentId& content) {
  rules_.next = content;
  if (!agent_ || rules_.wants_copies) return {};
  P2P_TRY(client::set_pinned(*agent_, content.hex(), {true, rules_.owner, rules_.next_number()}));
  return {};
}

void NameReferences::update() const {
  const ReleaseList& after = publisher_.releases();
  if (agent_) update_pins(after);
  if (rules_.next && rules_.wants_copies && after.find_content(*rules_.next) == nullptr)
    (void)withdraw(link_of(*rules_.next), rules_.next_number(), kUnlisted);
  if (const Release* const last = after.newest(); last != nullptr &&
                                                  last->number >= rules_.next_number() &&
                                                  last->restores != 0 && last->has_copies)
    if (const auto requested = requests();
        requested && !requested->contains(last->content) && !rules_.was_needed(last->content))
      net::log_warn("release ", last->restores, " gave up its replicas for space. ",
                    kNewReplicasAdvice);
  renumber(after);
  // The name's new request takes the place of one for an earlier release of the same bytes.
  if (const Release* const earlier =
          has_unowned_request_ ? rules_.before.find_content(*rules_.next) : nullptr;
      earlier != nullptr && earlier->has_copies)
    (void)withdraw_unowned(earlier->link(link_));
  for (const auto& [content, release] : rules_.dropped_releases(after))
    (void)withdraw(release->link(link_), release->number, kUnlisted);
  if (!rules_.may_have_forgotten()) return;
  const Requests requested = requests().value_or(Requests());
  for (const auto& [content, request] : requested)
    if (rules_.is_forgotten(request, after))
      (void)withdraw(link_of(content), request.release, kUnlisted);
}

// A concurrent publisher may have taken the number that replicate() expected.
void NameReferences::renumber(const ReleaseList& after) const {
  const Release* const release =
      rules_.next && rules_.wants_copies ? after.find_content(*rules_.next) : nullptr;
  if (release == nullptr || release->number <= rules_.next_number()) return;
  replica::ReplicateOrder order = copies_order(options_.copies);
  order.text = replica::request_id(*rules_.next, owner_key_).hex();
  order.owner = rules_.owner_of(release->number);
  order.owner_key = owner_key_;
  if (const auto done = run_order(order, options_, agent_); !done)
    net::log_warn("`p2p replicas` shows a wrong number for release ", release->number, ": ",
                  done.error().message);
}

void NameReferences::update_pins(const ReleaseList& after) const {
  const auto contents =
      client::list_pinned_and(*agent_, transformed(after.releases, &Release::content));
  if (!contents) return net::log_warn("cannot unpin older releases: " + contents.error().message);
  for (const engine::ListedContent& content : *contents) {
    const auto change = rules_.pin_change(content, after);
    if (!change) continue;
    if (const auto changed = client::set_pinned(*agent_, content.id, *change); !changed)
      net::log_warn("cannot update the pin of ", content.name, ": ", changed.error().message);
  }
}

std::optional<NameReferences::Requests> NameReferences::requests() const {
  const auto listed = list_requests(options_, agent_, link_.members);
  if (listed) return rules_.own_requests(listed->requests);
  net::log_warn("cannot list the replicas of releases: " + listed.error().message);
  return std::nullopt;
}

// Returns whether there was a request. Both withdrawals log their errors.
Result<bool> NameReferences::withdraw(const Link& link, std::uint64_t number,
                                      const char* why) const {
  const auto done =
      run_order({.link = link, .owner = rules_.owner, .owner_key = owner_key_}, options_, agent_);
  if (!done) {
    net::log_warn("cannot withdraw the replicas of release ", number, ": ", done.error().message,
                  "; a later publish tries again");
    return done.error();
  }
  if (has_unowned_request(*done))
    P2P_TRY(withdraw_unowned(link));
  else if (!done->get<agent::ReplicateResult>().was_requested)
    return false;
  net::log_info("withdrew the replicas of release ", number, ", ", why);
  return true;
}

Status NameReferences::withdraw_unowned(const Link& link) const {
  const auto done = run_order({.link = link}, options_, agent_);
  if (done) return {};
  net::log_warn(
      "cannot withdraw the replicas that an earlier version requested: ", done.error().message,
      "; run `p2p replicate ", link.content.short_hex(), " --copies 0`");
  return done.error();
}

}  // namespace p2p::cli
