#include "tools/p2p/publish_references.h"

#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "agent/store_client.h"
#include "base/hex_id.h"
#include "engine/cache/entry_record.h"
#include "net/log.h"
#include "replica/request.h"

namespace p2p::cli {
namespace {

constexpr const char* kUnlisted = "which is no longer listed";
constexpr const char* kUnpublished = "which was not published";

// By content id in hex, with the latest release of each.
std::map<std::string, std::uint64_t> needed_contents(const ReleaseList& list) {
  std::map<std::string, std::uint64_t> contents;
  for (const Release& one : list.releases)
    if (list.is_needed(one)) contents[one.content.hex()] = one.number;
  return contents;
}

// Versions before 0.3.0 made the request of a release in the place of the operator's.
bool has_unowned_request(const agent::ReplicateResult& done) {
  return std::ranges::any_of(done.other_owners, &agent::ReplicateResult::Other::unowned);
}

}  // namespace

// Two publishers may use the same name, so the owner has a part of the name's id too.
NameReferences::NameReferences(NameLink link, ReleaseList before, const NetworkOptions& options,
                               std::optional<agent::Client> agent)
    : link_(std::move(link)),
      before_(std::move(before)),
      options_(options),
      agent_(std::move(agent)),
      owner_(absl::StrCat("name ", link_.name, " (", link_.key().swarm().short_hex(), ")")) {}

std::uint64_t NameReferences::next_number() const {
  return before_.newest() != nullptr ? before_.newest()->number + 1 : 1;
}

void NameReferences::claim(CopiesOptions& copies) {
  copies.owner = absl::StrCat(owner_, ", release ", next_number());
  copies.owner_key = link_.key().swarm().hex();
  copies.on_replicated = [this](const nlohmann::json& done) {
    has_unowned_request_ = has_unowned_request(done);
  };
  copies.free_space = std::bind_front(&NameReferences::free_space, this);
  copies_ = copies;
}

// Withdraws what a killed publish has left, if another has taken its number since. Then the oldest
// release that is neither the newest nor one of the last two good ones.
bool NameReferences::free_space(const ContentId& next, std::uint64_t bytes) {
  const auto requested = requests();
  if (!requested) return false;
  const auto needed = needed_contents(before_);
  std::uint64_t room = requested->free_bytes;
  std::vector<std::tuple<bool, std::uint64_t, ContentId>> spare;  // is listed, release, content
  for (const auto& [content, request] : requested->own) {
    if (content == next || needed.contains(content.hex()) || given_up_.contains(content)) continue;
    if (request.release < next_number()) {
      spare.emplace_back(before_.find_content(content) != nullptr, request.release, content);
      room += request.bytes;
    } else if (given_up_.empty()) {
      net::log_warn(absl::StrCat("another publish of ", link_.name,
                                 " takes replica space. If it was killed, run `p2p replicate ",
                                 replica::request_id(content, copies_.owner_key).short_hex(),
                                 " --copies 0`"));
    }
  }
  const std::uint32_t wanted = copies_order(copies_).copies;
  const std::uint64_t copies = wanted == replica::kAllHosts ? requested->hosts : wanted;
  // Withdrawn space is free only after a moment, so this is checked once.
  if (given_up_.empty() && (copies > requested->hosts || copies * bytes > room)) return false;
  std::ranges::sort(spare);
  return std::ranges::any_of(spare, [&](const auto& one) {
    const auto& [is_listed, number, content] = one;
    const Release release =
        is_listed ? *before_.find_content(content) : Release{.content = content};
    given_up_.insert(content);
    return withdraw(release.link(link_), number,
                    is_listed ? "to free replica space for the new one" : kUnpublished);
  });
}

// The next build usually overwrites the path, and this release must then still be fetchable.
Status NameReferences::keep_next(const ContentId& content, const std::string& path) {
  next_ = content;
  if (!agent_ || !copies_.copies.empty()) return {};
  const Status copied = agent::copy_to_store(*agent_, content);
  if (!copied && copied.error().code == ErrorCode::kInterrupted) return copied;
  if (copied || agent::knows_owners(*agent_))
    P2P_TRY(agent::set_pinned(*agent_, content.hex(), {true, owner_, next_number()}));
  if (copied)
    net::log_info("the agent seeds a copy of " + path + " from its store");
  else
    net::log_warn(absl::StrCat(
        "the agent seeds ", path,
        " in place, so changing it breaks the release; copying it to the store failed: ",
        copied.error().message));
  return {};
}

void NameReferences::update(const ReleaseList& after, bool is_in_doubt) const {
  if (agent_) update_pins(after);
  if (next_ && !copies_.copies.empty() && !is_in_doubt && after.find_content(*next_) == nullptr)
    withdraw(Release{.content = *next_}.link(link_), next_number(), kUnpublished);
  if (const Release* const last = after.newest();
      last != nullptr && last->number >= next_number() && last->restores != 0 && last->has_copies)
    if (const auto requested = requests(); requested && !requested->own.contains(last->content) &&
                                           !needed_contents(before_).contains(last->content.hex()))
      net::log_warn(absl::StrCat("release ", last->restores,
                                 " gave up its replicas for space. To make new ones, publish its "
                                 "files again with --copies"));
  renumber(after);
  // The name's new request takes the place of one for an earlier release of the same bytes.
  if (const Release* const earlier = has_unowned_request_ ? before_.find_content(*next_) : nullptr;
      earlier != nullptr && earlier->has_copies)
    withdraw_unowned(earlier->link(link_));
  withdraw_dropped(after);
  withdraw_forgotten(after);
}

// A concurrent publisher may have taken the number that claim() expected.
void NameReferences::renumber(const ReleaseList& after) const {
  const Release* const release =
      next_ && !copies_.copies.empty() ? after.find_content(*next_) : nullptr;
  if (release == nullptr || release->number <= next_number() ||
      (agent_ && !agent::knows_owners(*agent_)))
    return;
  replica::ReplicateOrder order = copies_order(copies_);
  order.text = replica::request_id(*next_, copies_.owner_key).hex();
  order.owner = absl::StrCat(owner_, ", release ", release->number);
  if (const auto done = run_order(order, options_, agent_); !done)
    net::log_warn(absl::StrCat("`p2p replicas` shows a wrong number for release ", release->number,
                               ": ", done.error().message));
}

// This also ends the pins of publishes that failed, and of releases that were replaced from other
// hosts. A pin for a later number than `before_` has may be that of a publish that is running.
void NameReferences::update_pins(const ReleaseList& after) const {
  const auto contents = agent::list_contents(*agent_);
  if (!contents) return net::log_warn("cannot unpin older releases: " + contents.error().message);
  const auto needed = needed_contents(after), was_needed = needed_contents(before_);
  for (const engine::ListedContent& content : *contents) {
    const auto pin = content.pins.find(owner_);
    const auto release = needed.find(content.id);
    const bool has_pin = pin != content.pins.end();
    // Before 0.3.0 a publisher pinned the releases that were needed, and named no owner.
    const bool adopts =
        content.pins.contains(engine::kLegacyOwner) && was_needed.contains(content.id);
    // A rollback may restore a release whose pin has ended.
    const auto is_restored = [&] {
      return !next_ && !was_needed.contains(content.id) && content.state == "complete" &&
             std::ranges::none_of(after.releases, [&](const Release& one) {
               return one.number == release->second && one.has_copies;
             });
    };
    std::optional<engine::PinChange> change;
    if (release != needed.end() &&
        (adopts || (has_pin ? pin->second < release->second
                            : is_restored() ||
                                  (next_ && content.id == next_->hex() && copies_.copies.empty()))))
      change = {true, owner_, release->second};
    else if (release == needed.end() &&
             (agent::knows_owners(*agent_) ? adopts || (has_pin && pin->second < next_number())
                                           : was_needed.contains(content.id)))
      change = {false, owner_};
    if (!change) continue;
    if (const auto changed = agent::set_pinned(*agent_, content.id, *change); !changed)
      net::log_warn(
          absl::StrCat("cannot update the pin of ", content.name, ": ", changed.error().message));
  }
}

void NameReferences::withdraw_dropped(const ReleaseList& after) const {
  std::map<ContentId, const Release*> dropped;
  for (const Release& release : before_.releases)
    if (release.has_copies && after.find_content(release.content) == nullptr)
      dropped[release.content] = &release;
  for (const auto& [content, release] : dropped)
    withdraw(release->link(link_), release->number, kUnlisted);
}

// Ends the requests of publishes that were killed, and those whose withdrawal failed. A request for
// a more recent number may be that of a publish that is still running.
void NameReferences::withdraw_forgotten(const ReleaseList& after) const {
  if (next_number() <= kMaxReleases ||
      (copies_.copies.empty() && std::ranges::none_of(before_.releases, &Release::has_copies)))
    return;
  const Requests requested = requests().value_or(Requests());
  for (const auto& [content, request] : requested.own)
    if (after.find_content(content) == nullptr && request.release <= next_number() - kMaxReleases)
      withdraw(Release{.content = content}.link(link_), request.release, kUnlisted);
}

std::optional<NameReferences::Requests> NameReferences::requests() const {
  const auto listed = list_requests(options_, agent_, link_.members);
  if (!listed) {
    net::log_warn("cannot list the replicas of releases: " + listed.error().message);
    return std::nullopt;
  }
  const agent::ClusterSummary& cluster = listed->cluster;
  Requests found{
      {}, cluster.hosts, cluster.space_bytes - std::min(cluster.space_bytes, cluster.used_bytes)};
  const std::string prefix = owner_ + ", release ";
  for (const agent::RequestRow& request : listed->requests) {
    const auto content = id_of_hex<ContentId>(request.content);
    if (!content) continue;
    const std::uint64_t bytes = request.bytes * request.complete;
    std::uint64_t number = 0;
    if (request.owner.starts_with(prefix) &&
        absl::SimpleAtoi(request.owner.substr(prefix.size()), &number))
      found.own[*content] = {number, bytes};
    // Versions before 0.3.0 name no owner.
    else if (const Release* one = before_.find_content(*content); one != nullptr && one->has_copies)
      found.own.try_emplace(*content, Requests::Own{one->number, bytes});
  }
  return found;
}

// Returns whether there was a request.
bool NameReferences::withdraw(const Link& link, std::uint64_t number, const char* why) const {
  const auto done = run_order(
      {.link = link, .owner = owner_, .owner_key = link_.key().swarm().hex()}, options_, agent_);
  if (!done) {
    net::log_warn(absl::StrCat("cannot withdraw the replicas of release ", number, ": ",
                               done.error().message, "; a later publish tries again"));
    return false;
  }
  if (has_unowned_request(*done))
    withdraw_unowned(link);
  else if (!done->get<agent::ReplicateResult>().was_requested)
    return false;
  net::log_info(absl::StrCat("withdrew the replicas of release ", number, ", ", why));
  return true;
}

void NameReferences::withdraw_unowned(const Link& link) const {
  if (const auto done = run_order({.link = link}, options_, agent_); !done)
    net::log_warn(absl::StrCat(
        "cannot withdraw the replicas that an earlier version requested: ", done.error().message,
        "; run `p2p replicate ", link.content.short_hex(), " --copies 0`"));
}

}  // namespace p2p::cli
