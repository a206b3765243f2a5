#include "release/release_list.h"

#include <algorithm>
#include <utility>

#include "base/field_codec.h"
#include "base/random.h"
#include "base/zone.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

// From 0 to 999, independent for each content.
std::uint16_t bucket_of(const SignerId& host, const ContentId& content) {
  Hasher hasher = Hasher::derive("p2p 1 first step");
  hasher.update(host.view());
  hasher.update(content.view());
  return static_cast<std::uint16_t>(get_u64(hasher.finish().bytes.data()) % 1000);
}

std::size_t share_of(std::size_t hosts, std::uint16_t permille) {
  return std::max<std::size_t>((hosts * permille + 500) / 1000, 1);
}

// The lowest `permille` at which the draw by buckets selects the requested share.
std::uint16_t fitted_permille(const std::vector<HostReport>& hosts, const ContentId& content,
                              std::uint16_t permille) {
  std::vector<std::uint16_t> buckets;
  buckets.reserve(hosts.size());
  for (const HostReport& host : hosts) buckets.push_back(bucket_of(host.host.key, content));
  std::ranges::sort(buckets);
  return buckets[share_of(hosts.size(), permille) - 1] + 1;
}

constexpr std::uint32_t kListElements = 2;
constexpr std::uint32_t kReleaseElements = 6;
constexpr std::size_t kUsualListBytes = 400;
constexpr std::uint32_t kStageElements = 3;
constexpr std::uint32_t kRolloutElements = 3;
constexpr std::uint32_t kStateElements = 3;
constexpr std::uint32_t kSelectionElements = 4;
// Appended by version 0.3.
constexpr std::uint32_t kOrderStateElements = 4;
constexpr std::uint32_t kOrderRolloutElements = 4;
constexpr std::uint64_t kMaxTime = std::uint64_t{1} << 40;
constexpr std::int64_t kMsPerSecond = 1000;
constexpr std::uint32_t kEndlessBake = UINT32_MAX;

template <typename Predicate>
const Release* find_last(const std::vector<Release>& releases, Predicate predicate) {
  const auto found = std::find_if(releases.rbegin(), releases.rend(), predicate);
  return found == releases.rend() ? nullptr : &*found;
}

// Followers of 95243c0 take a release without a stage as promoted. So failed and superseded
// releases get a stage that has no hosts, and that never passes if the release is the newest.
// Versions before 0.3 would skip the waves, so for them the first stage never passes.
CanaryStage stage_on_wire(const Release& release, bool is_newest) {
  if (const auto& stage = release.canary)
    return {stage->permille, stage->zone,
            stage->waves.empty() ? stage->bake_seconds : kEndlessBake};
  return {0, "", release.state == ReleaseState::kFailed && !is_newest ? 0 : kEndlessBake};
}

// A list that 95243c0 has signed has no states, so they are derived from the stages.
ReleaseState state_of_stage(const std::optional<CanaryStage>& stage, bool is_newest) {
  if (!stage) return ReleaseState::kPromoted;
  if (*stage == CanaryStage{0, "", is_newest ? kEndlessBake : 0}) return ReleaseState::kFailed;
  return is_newest ? ReleaseState::kCanary : ReleaseState::kSuperseded;
}

// Followers of 95243c0 ignore a change of the stage that they are waiting for, unless the release's
// time changes too.
std::int64_t time_offset(const Release& release, bool is_newest) {
  return is_newest && release.state == ReleaseState::kFailed ? 1 : 0;
}

void write_rollout(CanonicalWriter& writer, const ReleaseList& list) {
  const bool has_orders = list.origin.has_value();
  writer.array(kRolloutElements + has_orders * kOrderRolloutElements);
  writer.uint(static_cast<std::uint64_t>(list.confirmed_ms % kMsPerSecond));
  writer.array(static_cast<std::uint32_t>(list.releases.size()));
  for (const Release& release : list.releases) {
    writer.array(kStateElements + has_orders * kOrderStateElements);
    writer.uint(static_cast<std::uint8_t>(release.state));
    writer.uint(release.nonce);
    writer.boolean(release.has_copies);
    if (!has_orders) continue;
    for (const std::uint32_t value : {release.promotions, release.hosts, release.max_unavailable})
      writer.uint(value);
    writer.uint(release.restores);
  }
  const Release* newest = list.newest();
  const CanaryStage stage = newest && newest->canary ? *newest->canary : CanaryStage();
  writer.array(kSelectionElements);
  writer.array(static_cast<std::uint32_t>(stage.listed.size()));
  for (const std::uint32_t rank : stage.listed) writer.uint(rank);
  for (const std::uint32_t value : {stage.rank_limit, stage.canaries, stage.hosts})
    writer.uint(value);
  if (!has_orders) return;
  writer.uint(list.origin->first);
  writer.uint(list.origin->second);
  writer.uint(stage.bake_seconds);
  writer.array(static_cast<std::uint32_t>(stage.waves.size()));
  for (const CanaryStage::Wave& wave : stage.waves) {
    writer.array(2);
    writer.uint(wave.rank_limit);
    writer.uint(wave.hosts);
  }
}

// Returns the number of elements beyond the known ones.
std::uint32_t open_array(CanonicalReader& reader, std::uint32_t known, std::string_view field) {
  const std::uint32_t elements = reader.array(kMaxMessageElements, field);
  if (elements >= known) return elements - known;
  reader.fail(field, "too few elements");
  return 0;
}

void read_selection(CanonicalReader& reader, CanaryStage& stage) {
  const std::uint32_t unknown = open_array(reader, kSelectionElements, "canaries");
  stage.listed.resize(reader.array(kMaxListedCanaries, "canaries"));
  for (std::uint32_t& rank : stage.listed)
    rank = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "canary"));
  for (std::uint32_t* value : {&stage.rank_limit, &stage.canaries, &stage.hosts})
    *value = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "canaries"));
  reader.skip(unknown, "canaries");
}

void read_rollout(CanonicalReader& reader, ReleaseList& list) {
  const std::uint32_t unknown = open_array(reader, kRolloutElements, "rollout");
  const bool has_orders = unknown >= kOrderRolloutElements;
  list.confirmed_ms += static_cast<std::int64_t>(reader.uint(kMsPerSecond - 1, "milliseconds"));
  reader.tuple(static_cast<std::uint32_t>(list.releases.size()), "states");
  for (Release& release : list.releases) {
    const std::uint32_t more =
        open_array(reader, kStateElements + has_orders * kOrderStateElements, "state");
    release.state = static_cast<ReleaseState>(
        reader.uint(static_cast<std::uint8_t>(ReleaseState::kSuperseded), "state"));
    release.nonce = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "nonce"));
    release.has_copies = reader.boolean("copies");
    if (has_orders)
      read_numbers(reader, "state", release.promotions, release.hosts, release.max_unavailable,
                   release.restores);
    reader.skip(more, "state");
    if (release.canary.has_value() == (release.state == ReleaseState::kPromoted) ||
        (release.state == ReleaseState::kCanary && &release != list.newest()))
      reader.fail("state", "contradicts the canary stage");
  }
  CanaryStage unused;
  const bool has_stage = !list.releases.empty() && list.releases.back().canary;
  CanaryStage& stage = has_stage ? *list.releases.back().canary : unused;
  read_selection(reader, stage);
  if (has_orders) {
    RecordRank& origin = list.origin.emplace();
    read_numbers(reader, "rollout", origin.first, origin.second, stage.bake_seconds);
    stage.waves.resize(reader.array(kMaxCanaryStages - 1, "waves"));
    for (CanaryStage::Wave& wave : stage.waves) {
      reader.tuple(2, "wave");
      read_numbers(reader, "wave", wave.rank_limit, wave.hosts);
    }
  }
  reader.skip(unknown - has_orders * kOrderRolloutElements, "rollout");
}

void read_release(CanonicalReader& reader, Release& release) {
  const std::uint32_t more = open_array(reader, kReleaseElements, "release");
  release.number = reader.uint(UINT64_MAX, "number");
  release.time = static_cast<std::int64_t>(reader.uint(kMaxTime, "time"));
  release.content = read_id<ContentId>(reader, "content");
  const ByteView secret = reader.bin(Secret::kSize, "secret");
  if (!secret.empty()) release.secret = Secret::from_bytes(secret);
  if (!secret.empty() && !release.secret) reader.fail("secret", "not 32 bytes");
  release.note = std::string(reader.str(kMaxNoteBytes, "note"));
  release.content_name = std::string(reader.str(kMaxContentNameBytes, "name"));
  if (more == 0) return;
  reader.tuple(kStageElements, "canary stage");
  CanaryStage& stage = release.canary.emplace();
  stage.permille = static_cast<std::uint16_t>(reader.uint(1000, "permille"));
  stage.zone = std::string(reader.str(kMaxZoneBytes, "zone"));
  if (!is_zone(stage.zone)) reader.fail("zone", "not printable ASCII without spaces");
  stage.bake_seconds = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "seconds"));
  reader.skip(more - 1, "release");
}

}  // namespace

bool CanaryStage::includes(const HostId& host, const ContentId& content,
                           const std::string& host_zone) const {
  if (!zone.empty()) return zone == host_zone;
  if (needs_volunteer() && host.machine != 0) return false;
  if (permille > 0) return bucket_of(host.key, content) < permille;
  return host.machine != 0 &&
         (host.rank() < rank_limit || std::ranges::count(listed, host.rank()) > 0);
}

void CanaryStage::draw(const std::vector<HostReport>& live, const ContentId& content,
                       const std::vector<std::uint32_t>& previous) {
  hosts = static_cast<std::uint32_t>(live.size());
  if (!zone.empty()) {
    canaries =
        static_cast<std::uint32_t>(std::ranges::count(live, zone_hash(zone), &HostReport::zone));
    return;
  }
  std::vector<std::pair<std::uint32_t, std::uint32_t>> order;  // precedence and rank
  for (const HostReport& host : live) {
    const bool is_previous = std::ranges::count(previous, host.host.rank()) > 0;
    if (!host.is_legacy())
      order.emplace_back(is_previous ? 0 : UINT32_MAX - 2 * host.last_canary - !host.is_newcomer,
                         host.host.rank());
  }
  if (order.empty()) {
    if (!live.empty())
      permille = fitted_permille(live, content, permille);
    else if (permille < 1000)
      canaries = 1;
    return;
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
    if (host.outcome && !includes(host.host, content, host.zone == zone_hash(zone) ? zone : ""))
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
  return find_last(releases, [&](const Release& one) {
    return one.state == ReleaseState::kPromoted && except != one.content;
  });
}

bool ReleaseList::is_needed(const Release& listed) const {
  const Release* const good = last_good();
  return &listed == newest() || &listed == good ||
         (good != nullptr && &listed == last_good(good->content));
}

void ReleaseList::apply(ReleaseTag tag, ReleaseEvent event) {
  const auto found = std::ranges::find(releases, tag, &Release::tag);
  if (found == releases.end()) return;
  if (event == ReleaseEvent::kFailed && found->state == ReleaseState::kPromoted &&
      found->max_unavailable == 0)
    for (auto earlier = releases.begin(); earlier != found; ++earlier)
      if (earlier->content == found->content) earlier->apply(event);
  found->apply(event);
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
    // Three releases fit once one of them has no note.
    const auto noted =
        std::ranges::find_if(releases, [](const Release& one) { return !one.note.empty(); });
    P2P_CHECK(noted != releases.end());
    noted->note.clear();
  }
}

// docs/protocol.md specifies the encoding, under "Names".
Bytes ReleaseList::encode() const {
  Bytes bytes;
  CanonicalWriter writer(bytes, kUsualListBytes);
  writer.array(kListElements + 1);
  writer.uint(static_cast<std::uint64_t>(confirmed_ms / kMsPerSecond));
  writer.array(static_cast<std::uint32_t>(releases.size()));
  for (const Release& release : releases) {
    const bool has_stage = release.state != ReleaseState::kPromoted;
    const bool is_newest = &release == newest();
    writer.array(kReleaseElements + has_stage);
    writer.uint(release.number);
    writer.uint(static_cast<std::uint64_t>(release.time + time_offset(release, is_newest)));
    writer.bin(release.content.view());
    writer.bin(release.secret ? release.secret->view() : ByteView());
    writer.str(release.note);
    writer.str(release.content_name);
    if (!has_stage) continue;
    const CanaryStage stage = stage_on_wire(release, is_newest);
    writer.array(kStageElements);
    writer.uint(stage.permille);
    writer.str(stage.zone);
    writer.uint(stage.bake_seconds);
  }
  write_rollout(writer, *this);
  writer.finish();
  return bytes;
}

Result<ReleaseList> ReleaseList::decode(ByteView bytes) {
  CanonicalReader reader(bytes);
  ReleaseList list;
  list.origin.reset();
  const std::uint32_t more = open_array(reader, kListElements, "releases");
  list.confirmed_ms = static_cast<std::int64_t>(reader.uint(kMaxTime, "confirmed")) * kMsPerSecond;
  list.releases.resize(reader.array(kMaxReleases, "releases"));
  for (Release& release : list.releases) {
    read_release(reader, release);
    release.state = state_of_stage(release.canary, &release == list.newest());
  }
  if (more > 0) {
    read_rollout(reader, list);
    reader.skip(more - 1, "releases");
  }
  P2P_TRY(reader.finish("release list"));
  for (Release& release : list.releases) {
    if (release.state != ReleaseState::kCanary) release.canary.reset();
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
