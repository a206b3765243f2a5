#include "release/release_list.h"

#include <algorithm>

#include "base/field_codec.h"
#include "base/zone.h"

namespace p2p {
namespace {

constexpr std::uint32_t kListElements = 2;
constexpr std::uint32_t kReleaseElements = 6;
constexpr std::size_t kUsualListBytes = 400;
constexpr std::uint32_t kStageElements = 3;
constexpr std::uint64_t kMaxTime = std::uint64_t{1} << 40;

}  // namespace

const Release* ReleaseList::find(std::uint64_t number) const {
  const auto found = std::ranges::find(releases, number, &Release::number);
  return found == releases.end() ? nullptr : &*found;
}

void ReleaseList::add(Release release) {
  release.number = releases.empty() ? 1 : releases.back().number + 1;
  releases.push_back(std::move(release));
  while (releases.size() > kMaxReleases || encode().size() > kMaxSaidBytes)
    releases.erase(releases.begin());
}

// Canonical msgpack: [confirmed, [[number, time, content, secret or empty, note, content
// name]...]]. A release with a canary stage also has [permille, zone, seconds]. Later versions may
// append elements to the list and to a release.
Bytes ReleaseList::encode() const {
  Bytes bytes;
  CanonicalWriter writer(bytes, kUsualListBytes);
  writer.array(kListElements);
  writer.uint(static_cast<std::uint64_t>(confirmed));
  writer.array(static_cast<std::uint32_t>(releases.size()));
  for (const Release& release : releases) {
    writer.array(kReleaseElements + release.canary.has_value());
    writer.uint(release.number);
    writer.uint(static_cast<std::uint64_t>(release.time));
    writer.bin(release.content.view());
    writer.bin(release.secret ? release.secret->view() : ByteView());
    writer.str(release.note);
    writer.str(release.content_name);
    if (!release.canary) continue;
    writer.array(kStageElements);
    writer.uint(release.canary->permille);
    writer.str(release.canary->zone);
    writer.uint(release.canary->bake_seconds);
  }
  writer.finish();
  return bytes;
}

Result<ReleaseList> ReleaseList::decode(ByteView bytes) {
  CanonicalReader reader(bytes);
  ReleaseList list;
  const std::uint32_t elements = reader.array(kMaxMessageElements, "releases");
  if (elements < kListElements) reader.fail("releases", "too few elements");
  list.confirmed = static_cast<std::int64_t>(reader.uint(kMaxTime, "confirmed"));
  const std::uint32_t count = reader.array(kMaxReleases, "releases");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i) {
    Release& release = list.releases.emplace_back();
    const std::uint32_t fields = reader.array(kMaxMessageElements, "release");
    if (fields < kReleaseElements) reader.fail("release", "too few elements");
    release.number = reader.uint(UINT64_MAX, "number");
    release.time = static_cast<std::int64_t>(reader.uint(kMaxTime, "time"));
    release.content = read_id<ContentId>(reader, "content");
    const ByteView secret = reader.bin(Secret::kSize, "secret");
    if (!secret.empty()) release.secret = Secret::from_bytes(secret);
    if (!secret.empty() && !release.secret) reader.fail("secret", "not 32 bytes");
    release.note = std::string(reader.str(kMaxNoteBytes, "note"));
    release.content_name = std::string(reader.str(kMaxContentNameBytes, "name"));
    if (fields <= kReleaseElements) continue;
    reader.tuple(kStageElements, "canary stage");
    CanaryStage& stage = release.canary.emplace();
    stage.permille = static_cast<std::uint16_t>(reader.uint(1000, "permille"));
    stage.zone = std::string(reader.str(kMaxZoneBytes, "zone"));
    if (!is_zone(stage.zone)) reader.fail("zone", "not printable ASCII without spaces");
    stage.bake_seconds = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "seconds"));
    reader.skip(fields - kReleaseElements - 1, "release");
  }
  if (elements > kListElements) reader.skip(elements - kListElements, "releases");
  P2P_TRY(reader.finish("releases of a name"));
  return list;
}

std::optional<ReleaseList> ReleaseList::of(const SignedRecord& record, const Secret& secret) {
  const auto text = record.read(secret);
  if (!text) return std::nullopt;
  auto releases = decode(*text);
  return releases ? std::optional(*std::move(releases)) : std::nullopt;
}

}  // namespace p2p
