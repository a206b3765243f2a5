#include "engine/url/sync/access_check.h"

#include <utility>

#include "origin/bucket.h"

namespace p2p::engine {
namespace {

// A container of Azure may be named with its account.
bool is_in_bucket(const origin::BucketUrl& prefix, const origin::Bucket& bucket) {
  if (prefix.store != bucket.url().store || prefix.bucket != bucket.url().bucket) return false;
  return prefix.host.empty() ||
         origin::split_url(bucket.location("")).value_or(origin::UrlParts()).host == prefix.host;
}

}  // namespace

AccessCheck::AccessCheck(Config config)
    : config_(std::move(config)), states_(config_.ids->size()) {}

Status AccessCheck::begin(const std::function<State(std::size_t)>& state_of, bool probes_first,
                          const std::stop_token& stop) {
  for (std::size_t i = 0; i < states_.size(); ++i) {
    states_[i] = state_of(i);
    pending_ += is_pending(i);
  }

  // Only a bucket reports its refusals, and has keys that name the object's location.
  const auto& bucket = config_.listing->bucket;
  if (!bucket) return {};
  const Digest caller = bucket->identity();
  const auto now = AllowedReads::Clock::now();
  for (const std::size_t i : pending())
    if (config_.remembered->has(caller, (*config_.ids)[i].key, now))
      allow(i, State::kAllowedBefore);
  if (has_passed()) return {};

  number_ = config_.remembered->begin(caller, now);
  for (const origin::BucketUrl& prefix : config_.uniform_prefixes)
    if (is_in_bucket(prefix, *bucket)) P2P_TRY(check_prefix(prefix, stop));

  std::vector<std::size_t> doubtful;
  for (const std::size_t i : pending())
    if (std::exchange(probes_first, false) || config_.listing->objects[i].is_archived)
      doubtful.push_back(i);
  return check_all(doubtful, stop);
}

Status AccessCheck::check_prefix(const origin::BucketUrl& prefix, const std::stop_token& stop) {
  const origin::Bucket& bucket = *config_.listing->bucket;
  std::vector<std::size_t> below = pending();
  std::erase_if(below, [&](std::size_t i) {
    const origin::Object& object = config_.listing->objects[i];
    return object.is_archived || !(bucket.url().key + object.path).starts_with(prefix.key);
  });
  if (below.empty()) return {};

  // The location has the endpoint, so a read at another server proves nothing.
  const Digest key =
      Hasher::derive("p2p 1 uniform prefix").update(bytes_of(bucket.location(prefix.key))).finish();
  const Digest caller = bucket.identity();
  const auto now = AllowedReads::Clock::now();
  if (!config_.remembered->has(caller, key, now)) {
    const std::uint64_t number = config_.remembered->begin(caller, now);
    P2P_ASSIGN(const bool has_read, may_read_any(below, stop));
    if (!has_read) return {};
    config_.remembered->add(number, {key});
  }

  for (const std::size_t i : below) allow(i, State::kAllowedBefore);
  return {};
}

// False if the first ones have all changed.
Result<bool> AccessCheck::may_read_any(const std::vector<std::size_t>& objects,
                                       const std::stop_token& stop) {
  for (std::size_t i = 0; i < std::min(objects.size(), kMaxUniformProbes); ++i) {
    const Status read = check(objects[i], stop);
    if (read) return true;
    const Cause cause = read.error().cause;
    if (cause != Cause::kNotFound && cause != Cause::kSourceChanged) return read.error();
  }
  return false;
}

Status AccessCheck::check(std::size_t object, const std::stop_token& stop) {
  if (!is_pending(object)) return {};
  const origin::Listing& listing = *config_.listing;
  const origin::ListOptions options{config_.timeout, stop};
  Status read = probe_object(*config_.client, listing, listing.objects[object], options);
  if (read) on_read(object);
  if (read || !config_.accepts_replaced || read.error().cause != Cause::kSourceChanged) return read;

  // The listing must not learn the checksum of the other version.
  P2P_TRY(
      probe_object(*config_.client, {listing.request}, {listing.objects[object].path}, options));
  allow(object, State::kAllowedBefore);
  return {};
}

Status AccessCheck::check_rest(const std::stop_token& stop) { return check_all(pending(), stop); }

Status AccessCheck::check_all(const std::vector<std::size_t>& objects,
                              const std::stop_token& stop) {
  Status checked = for_each_object(*config_.listing, objects, config_.connections,
                                   [&](std::size_t i) { return check(i, stop); });
  if (!checked && checked.error().cause == Cause::kSourceChanged) has_found_change_ = true;
  return checked;
}

void AccessCheck::allow(std::size_t object, State state) {
  State expected = State::kPending;
  if (states_[object].compare_exchange_strong(expected, state) && --pending_ == 0)
    config_.remembered->add(number_, keys_from(State::kAllowed));
}

std::vector<std::size_t> AccessCheck::pending() const {
  std::vector<std::size_t> objects;
  for (std::size_t i = 0; i < states_.size(); ++i)
    if (is_pending(i)) objects.push_back(i);
  return objects;
}

std::vector<Digest> AccessCheck::keys_from(State least) const {
  std::vector<Digest> keys;
  for (std::size_t i = 0; i < states_.size(); ++i)
    if (const Digest& key = (*config_.ids)[i].key; states_[i] >= least && key != Digest())
      keys.push_back(key);
  return keys;
}

}  // namespace p2p::engine
