#include "release/release_list.h"

#include <algorithm>
#include <utility>

#include "base/fields.h"
#include "base/random.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

// From 0 to 999, independent for each content.
std::uint16_t bucket_of(const SignerId& host, const ContentId& content) {
  const Digest hash =
      Hasher::derive("p2p 1 first step").update(host.view()).update(content.view()).finish();
  return static_cast<std::uint16_t>(get_u64(hash.bytes.data()) % 1000);
}

std::size_t share_of(std::size_t hosts, std::uint16_t permille) {
  return std::max<std::size_t>((hosts * permille + 500) / 1000, 1);
}

constexpr std::uint64_t kMaxTime = std::uint64_t{1} << 40;
constexpr std::int64_t kMsPerSecond = 1000;
constexpr std::uint32_t kEndlessBake = UINT32_MAX;

template <typename Predicate>
const Release* find_last(const std::vector<Release>& releases, Predicate predicate) {
  const auto found = std::find_if(releases.rbegin(), releases.rend(), predicate);
  return found == releases.rend() ? nullptr : &*found;
}

// In a signed record, every release that is not promoted has a stage: for a failed or superseded
// one, a stage without hosts. The real bake time has a position of its own.
CanaryStage stage_on_wire(const Release& release, bool is_newest) {
  if (!release.canary)
    return {0, "", release.state == ReleaseState::kFailed && !is_newest ? 0 : kEndlessBake};
  CanaryStage stage = *release.canary;
  if (!stage.waves.empty()) stage.bake_seconds = kEndlessBake;
  return stage;
}

// A list that version 0.1 has signed has no states, so they are derived from the stages.
ReleaseState state_of_stage(const std::optional<CanaryStage>& stage, bool is_newest) {
  if (!stage) return ReleaseState::kPromoted;
  if (*stage == CanaryStage{0, "", is_newest ? kEndlessBake : 0}) return ReleaseState::kFailed;
  return is_newest ? ReleaseState::kCanary : ReleaseState::kSuperseded;
}

// A signed record has the time of a failed newest release plus one second.
std::int64_t time_offset(const Release& release, bool is_newest) {
  return is_newest && release.state == ReleaseState::kFailed ? 1 : 0;
}

// docs/protocol.md specifies the encoding, under "Names".
template <typename Fields>
void release_fields(Fields& fields, Release& release) {
  fields.numbers("number", release.number);
  fields.number(release.time, kMaxTime, "time");
  fields.id(release.content, "content");
  optional_id_field(fields, release.secret, "secret");
  fields.clipped(release.note, kMaxNoteBytes, "note");
  fields.clipped(release.content_name, kMaxContentNameBytes, "name");
  if (!fields.has_more(1, release.canary.has_value())) return;
  CanaryStage& stage = fields.present(release.canary);
  fields.record("canary stage", [&] {
    fields.number(stage.permille, 1000, "permille");
    zone_field(fields, stage.zone);
    fields.numbers("seconds", stage.bake_seconds);
  });
}

template <typename Fields>
void state_fields(Fields& fields, const ReleaseList& list, Release& release) {
  fields.number(release.state, ReleaseState::kSuperseded, "state");
  fields.check(release.canary.has_value() != (release.state == ReleaseState::kPromoted) &&
                   (release.state != ReleaseState::kCanary || &release == list.newest()),
               "state", "contradicts the canary stage");
  fields.numbers("nonce", release.nonce);
  fields.flag(release.has_copies, "copies");
  if (!list.origin) return;
  fields.numbers("state", release.promotions, release.hosts, release.max_unavailable,
                 release.restores);
  if (!fields.has_more(1, release.is_unproven || release.has_passed_probation)) return;
  fields.flag(release.is_unproven, "unproven");
  if (fields.has_more(1, release.has_passed_probation))
    fields.flag(release.has_passed_probation, "proven");
}

// `list` has the stages and times of the wire, and `bake_seconds` the real bake time.
template <typename Fields>
void list_fields(Fields& fields, ReleaseList& list, std::uint32_t& bake_seconds) {
  std::int64_t seconds = list.confirmed_ms / kMsPerSecond, ms = list.confirmed_ms % kMsPerSecond;
  fields.number(seconds, kMaxTime, "confirmed");
  fields.list(list.releases, kMaxReleases, "releases", [&](Release& release) {
    fields.record("release", [&] { release_fields(fields, release); });
    if (Fields::kReads) release.state = state_of_stage(release.canary, &release == list.newest());
  });
  CanaryStage unused;
  CanaryStage& stage =
      list.newest() && list.newest()->canary ? *list.releases.back().canary : unused;
  const auto rollout_fields = [&] {
    if (fields.has_more(7, list.origin.has_value()) && !list.origin) list.origin.emplace();
    fields.number(ms, kMsPerSecond - 1, "milliseconds");
    fields.column(list.releases, "states", [&](Release& release) {
      fields.record("state", [&] { state_fields(fields, list, release); });
    });
    fields.record("canaries", [&] {
      fields.list(stage.listed, kMaxListedCanaries, "canaries",
                  [&](std::uint32_t& rank) { fields.numbers("canary", rank); });
      fields.numbers("canaries", stage.rank_limit, stage.canaries, stage.hosts);
    });
    if (!list.origin) return;
    fields.numbers("rollout", list.origin->first, list.origin->second, bake_seconds);
    fields.list(stage.waves, kMaxCanaryStages - 1, "waves", [&](CanaryStage::Wave& wave) {
      fields.record("wave", [&] { fields.numbers("wave", wave.rank_limit, wave.hosts); });
    });
  };
  if (fields.has_more(1)) fields.record("rollout", rollout_fields);
  list.confirmed_ms = seconds * kMsPerSecond + ms;
}

}  // namespace

bool CanaryStage::includes(const HostId& host, const ContentId& content,
                           const std::string& host_zone) const {
  if (!zone.empty()) return zone == host_zone;
  if (needs_volunteer()) return false;
  if (permille > 0) return bucket_of(host.key, content) < permille;
  return host.rank() < rank_limit || std::ranges::count(listed, host.rank()) > 0;
}

void CanaryStage::draw(const std::vector<HostReport>& live,
                       const std::vector<std::uint32_t>& previous) {
  hosts = static_cast<std::uint32_t>(live.size());
  if (!zone.empty()) {
    canaries =
        static_cast<std::uint32_t>(std::ranges::count(live, zone_hash(zone), &HostReport::zone));
    return;
  }
  if (live.empty()) {
    if (permille < 1000) canaries = 1;
    return;
  }

  std::vector<std::pair<std::uint32_t, std::uint32_t>> order;  // precedence and rank
  for (const HostReport& host : live) {
    const bool is_previous = std::ranges::count(previous, host.host.rank()) > 0;
    const bool is_down = host.state == FollowerState::kFailed && host.runs == host.number;
    const std::uint32_t fitness = host.is_newcomer ? 0 : is_down ? 2 : !host.is_unsteady();
    order.emplace_back(is_previous ? 0 : UINT32_MAX - 3 * host.last_canary - fitness,
                       host.host.rank());
  }
  canaries = static_cast<std::uint32_t>(share_of(order.size(), std::exchange(permille, 0)));
  std::ranges::sort(order);
  if (canaries <= kMaxListedCanaries) {
    for (std::size_t i = 0; i < canaries; ++i) listed.push_back(order[i].second);
    return;
  }
  // Ranks never change, so this selection is sticky too.
  std::ranges::sort(order, {}, &std::pair<std::uint32_t, std::uint32_t>::second);
  rank_limit = canaries < order.size() ? order[canaries].second : UINT32_MAX;
}

std::uint8_t CanaryStage::stage_of(const HostId& host, const ContentId& content,
                                   const std::string& host_zone) const {
  if (includes(host, content, host_zone)) return 0;
  for (std::uint8_t stage = 1; stage < stages(); ++stage)
    if (host.rank() < waves[stage - 1].rank_limit) return stage;
  return kFleetStage;
}

void CanaryStage::draw_waves(const std::vector<HostReport>& live, const ContentId& content,
                             const std::vector<std::uint16_t>& permilles) {
  std::vector<std::uint32_t> ranks;
  for (const HostReport& host : live)
    if (!includes(host.host, content, host.zone == zone_hash(zone) ? zone : ""))
      ranks.push_back(host.host.rank());
  std::ranges::sort(ranks);
  std::size_t taken = 0;
  for (const std::uint16_t share : permilles) {
    if (live.empty()) waves.push_back({UINT32_MAX / 1000 * share, 0});
    const std::size_t wanted = std::max<std::size_t>(share_of(live.size(), share), canaries);
    const std::size_t end = std::min(wanted - canaries, ranks.size());
    if (end <= taken) continue;
    waves.push_back({ranks[end - 1] + 1, static_cast<std::uint32_t>(end - taken)});
    taken = end;
  }
}

void Release::apply(ReleaseEvent event) {
  state = next_state(state, event);
  if (state != ReleaseState::kCanary) canary.reset();
}

ReleaseTag Release::tag() const {
  return std::max<ReleaseTag>(
      static_cast<ReleaseTag>(mixed(get_u64(content.bytes.data()) ^ mixed(number))), 1);
}

bool Release::is_same_as(const Release& other) const {
  if (content != other.content) return false;
  return nonce != 0 && other.nonce != 0 ? nonce == other.nonce : number == other.number;
}

const Release* ReleaseList::find(std::uint64_t number) const {
  return find_last(releases, [&](const Release& one) { return one.number == number; });
}

const Release* ReleaseList::find_same(const Release& release) const {
  return find_last(releases, [&](const Release& one) { return one.is_same_as(release); });
}

const Release* ReleaseList::find_content(const ContentId& content) const {
  return find_last(releases, [&](const Release& one) { return one.content == content; });
}

const Release* ReleaseList::last_good(const std::optional<ContentId>& except) const {
  return find_last(releases,
                   [&](const Release& one) { return one.is_good() && except != one.content; });
}

const Release* ReleaseList::fallback() const {
  return find_last(releases, [&](const Release& one) {
    const bool is_target = one.number == newest()->restores && one.state == ReleaseState::kPromoted;
    return is_target || (one.is_good() && &one != newest());
  });
}

bool ReleaseList::has_failed_rollback(const Release* listed) const {
  const Release* const last = listed != nullptr ? find_content(listed->content) : nullptr;
  return last != nullptr && last->restores != 0 && last->state == ReleaseState::kFailed;
}

const Release* ReleaseList::advised_rollback() const {
  const Release* const good = last_good(newest()->content);
  return newest()->restores == 0 && !has_failed_rollback(good) ? good : nullptr;
}

const Release* ReleaseList::last_proven() const {
  return find_last(releases,
                   [](const Release& one) { return one.is_good() && one.has_passed_probation; });
}

bool ReleaseList::is_needed(const Release& listed) const {
  const Release* const good = newest()->restores != 0 && fallback() ? fallback() : last_good();
  const Release* const other_good = good != nullptr ? last_good(good->content) : nullptr;
  return &listed == newest() || &listed == good || &listed == other_good ||
         &listed == last_proven();
}

void ReleaseList::apply(ReleaseTag tag, ReleaseEvent event) {
  const auto found = std::ranges::find(releases, tag, &Release::tag);
  if (found != releases.end()) found->apply(event);
}

void ReleaseList::apply(const StageOutcome& outcome) {
  if (outcome.stage >= kFleetStage) releases.back().apply(ReleaseEvent::kPassed);
  for (const ReleaseTag tag : outcome.struck) apply(tag, ReleaseEvent::kFailed);
}

void ReleaseList::force(const Release& promoted) {
  Release& release = releases.back();
  release.apply(promoted.state == ReleaseState::kFailed ? ReleaseEvent::kFailed
                                                        : ReleaseEvent::kForced);
  release.promotions = promoted.promotions;
  release.max_unavailable = promoted.max_unavailable;
}

void ReleaseList::add(Release release) {
  if (!releases.empty()) releases.back().apply(ReleaseEvent::kReplaced);
  release.number =
      releases.empty() ? std::max<std::uint64_t>(release.number, 1) : releases.back().number + 1;
  if (const Release* same = find_content(release.content)) release.has_copies |= same->has_copies;
  if (release.canary) release.state = ReleaseState::kCanary;
  release.is_unproven = release.has_passed_probation = false;
  releases.push_back(std::move(release));
  shrink_to_fit();
}

void ReleaseList::shrink_to_fit() {
  while (releases.size() > kMaxReleases || encode().size() > kMaxSaidBytes) {
    const auto spare =
        std::ranges::find_if(releases, [&](const Release& one) { return !is_needed(one); });
    if (spare != releases.end()) {
      releases.erase(spare);
      continue;
    }
    // The needed releases fit without their notes.
    const auto noted =
        std::ranges::find_if(releases, [](const Release& one) { return !one.note.empty(); });
    P2P_CHECK(noted != releases.end());
    noted->note.clear();
  }
}

Bytes ReleaseList::encode() const {
  ReleaseList wire = *this;
  std::uint32_t bake_seconds =
      (newest() && newest()->canary ? *newest()->canary : CanaryStage()).bake_seconds;
  for (Release& release : wire.releases) {
    release.time += time_offset(release, &release == wire.newest());
    if (release.state != ReleaseState::kPromoted)
      release.canary = stage_on_wire(release, &release == wire.newest());
  }
  return FieldWriter::encode([&](FieldWriter& fields) {
    fields.record("", [&] { list_fields(fields, wire, bake_seconds); });
  });
}

Result<ReleaseList> ReleaseList::decode(ByteView bytes) {
  ReleaseList list{0, {}, std::nullopt};
  std::uint32_t bake_seconds = 0;
  P2P_TRY(FieldReader::decode(bytes, "release list", [&](FieldReader& fields) {
    fields.record("release list", [&] { list_fields(fields, list, bake_seconds); });
  }));
  for (Release& release : list.releases) {
    if (release.state != ReleaseState::kCanary) release.canary.reset();
    if (release.canary && list.origin) release.canary->bake_seconds = bake_seconds;
    release.time =
        std::max<std::int64_t>(release.time - time_offset(release, &release == list.newest()), 0);
  }
  return list;
}

std::optional<ReleaseList> ReleaseList::of(const SignedRecord& record, const Secret& secret) {
  const auto text = record.read(secret);
  if (!text) return std::nullopt;
  auto releases = decode(*text);
  return releases ? std::optional(*std::move(releases)) : std::nullopt;
}

}  // namespace p2p
