#include "release/host_report.h"

#include <algorithm>

#include "base/canonical_msgpack.h"
#include "base/field_codec.h"
#include "base/random.h"
#include "crypto/digest.h"
#include "crypto/sealed_text.h"
#include "release/release_list.h"
#include "tracker/messages.h"

namespace p2p {
namespace {

constexpr std::uint32_t kElements = 7;
constexpr std::uint32_t kDetailElements = 10;
constexpr std::size_t kUsualBytes = 200;
constexpr std::uint64_t kMaxReportTime = std::uint64_t{1} << 40;
constexpr std::size_t kMaxTextBytes =
    tracker::kMaxFollowerReportBytes - kSealBytes - Signature::kSize;

enum ReportFlag : std::uint8_t {
  kIsCanary = 1,
  kIsStarting = 2,
  kHasStopped = 4,
  kHasRejected = 8
};

Digest signed_text(ByteView text) {
  Hasher hasher = Hasher::derive("p2p 1 host report");
  hasher.update(text);
  return hasher.finish();
}

std::uint32_t read_u32(CanonicalReader& reader, std::string_view field) {
  return static_cast<std::uint32_t>(reader.uint(UINT32_MAX, field));
}

void read_details(CanonicalReader& reader, HostReport& report) {
  const std::uint32_t elements = reader.array(kMaxMessageElements, "details");
  if (elements < kDetailElements) return reader.fail("details", "too few elements");
  report.host.machine = read_u32(reader, "machine");
  if (report.host.machine == 0) reader.fail("machine", "zero");
  report.sequence.first = reader.uint(kMaxReportTime, "run");
  report.sequence.second = read_u32(reader, "counter");
  report.release = read_u32(reader, "release");
  report.passed = read_u32(reader, "passed");
  report.healthy_seconds = read_u32(reader, "healthy");
  report.zone = read_u32(reader, "zone");
  report.last_canary = read_u32(reader, "canary");
  const std::uint32_t flags = read_u32(reader, "flags");
  report.is_canary = (flags & kIsCanary) != 0;
  report.is_starting = (flags & kIsStarting) != 0;
  report.has_stopped = (flags & kHasStopped) != 0;
  report.has_rejected = (flags & kHasRejected) != 0;
  report.output = std::string(reader.str(kMaxOutputBytes, "output"));
  reader.skip(elements - kDetailElements, "details");
}

constexpr std::uint32_t kMemoryElements = 11;
constexpr std::uint64_t kMaxRun = std::uint64_t{1} << 39;

}  // namespace

std::uint32_t HostId::rank() const {
  return static_cast<std::uint32_t>(mixed(get_u64(key.bytes.data()) ^ mixed(machine)));
}

std::uint32_t zone_hash(const std::string& zone) {
  std::uint64_t hash = 0;
  for (const unsigned char c : zone) hash = mixed(hash + c);
  return static_cast<std::uint32_t>(hash);
}

// Canonical msgpack: [host, name, number, state, since, why, runs, [machine, run, counter, release,
// passed, healthy seconds, zone, last canary, flags, output]]. A later version may append to both
// arrays.
Bytes HostReport::encode() const {
  Bytes text;
  CanonicalWriter writer(text, kUsualBytes);
  writer.array(kElements + !is_legacy());
  writer.bin(host.key.view());
  writer.str(std::string_view(name).substr(0, kMaxHostNameBytes));
  writer.uint(number);
  writer.uint(static_cast<std::uint8_t>(state));
  writer.uint(static_cast<std::uint64_t>(since));
  writer.str(std::string_view(why).substr(0, kMaxWhyBytes));
  writer.uint(runs);
  if (!is_legacy()) {
    writer.array(kDetailElements);
    writer.uint(host.machine);
    writer.uint(sequence.first);
    for (const std::uint32_t value :
         {sequence.second, release, passed, healthy_seconds, zone, last_canary})
      writer.uint(value);
    writer.uint(is_canary * kIsCanary + is_starting * kIsStarting + has_stopped * kHasStopped +
                has_rejected * kHasRejected);
    writer.finish();
    constexpr std::size_t kStringHeadBytes = 2;
    const std::size_t space = kMaxTextBytes - kStringHeadBytes - text.size();
    const std::size_t shown = std::min({output.size(), kMaxOutputBytes, space});
    writer.str(std::string_view(output).substr(output.size() - shown));
  }
  writer.finish();
  return text;
}

std::optional<HostReport> HostReport::decode(ByteView text) {
  if (text.size() > kMaxTextBytes) return std::nullopt;
  CanonicalReader reader(text);
  HostReport report;
  const std::uint32_t elements = reader.array(kMaxMessageElements, "report");
  if (elements < kElements) reader.fail("report", "too few elements");
  report.host.key = read_id<SignerId>(reader, "host");
  report.name = std::string(reader.str(kMaxHostNameBytes, "name"));
  report.number = reader.uint(UINT64_MAX, "number");
  report.state =
      static_cast<State>(reader.uint(static_cast<std::uint8_t>(State::kWaiting), "state"));
  report.since = static_cast<std::int64_t>(reader.uint(kMaxReportTime, "since"));
  report.why = std::string(reader.str(kMaxWhyBytes, "why"));
  report.runs = reader.uint(UINT64_MAX, "runs");
  if (elements > kElements) {
    read_details(reader, report);
    reader.skip(elements - kElements - 1, "report");
  }
  return reader.finish("report") ? std::optional(std::move(report)) : std::nullopt;
}

// The signature, then the text.
Bytes HostReport::seal(const Signer& key, const Secret& name_secret) const {
  HostReport own = *this;
  own.host.key = key.id();
  Bytes text = own.encode();
  const Signature signature = key.sign(signed_text(text).view());
  text.insert(text.begin(), signature.bytes.begin(), signature.bytes.end());
  return seal_text(name_secret, text);
}

std::optional<HostReport> HostReport::open(ByteView sealed, const Secret& name_secret) {
  const auto opened = open_sealed_text(name_secret, sealed);
  if (!opened || opened->size() < Signature::kSize) return std::nullopt;
  const Signature signature = *Signature::from_bytes(ByteView(*opened).first(Signature::kSize));
  const ByteView text = ByteView(*opened).subspan(Signature::kSize);
  auto report = decode(text);
  if (!report || !is_signed_by(report->host.key, signed_text(text).view(), signature))
    return std::nullopt;
  return report;
}

const char* state_text(const HostReport& report) {
  if (report.has_stopped && report.state != FollowerState::kFailed) return "stopped";
  return report.is_starting ? "starting" : text_of(report.state);
}

// Canonical msgpack: [run, canary number, machine, canary tag, passed, proven, [rejected...], why,
// output, last good or empty, its time]. A later version may append elements.
Bytes HostMemory::encode() const {
  Bytes bytes;
  CanonicalWriter writer(bytes, kMaxHostMemoryBytes);
  writer.array(kMemoryElements);
  writer.uint(run);
  writer.uint(canary_number);
  for (const std::uint32_t value : {machine, canary_tag, passed, proven}) writer.uint(value);
  writer.array(static_cast<std::uint32_t>(rejected.size()));
  for (const ReleaseTag tag : rejected) writer.uint(tag);
  writer.str(std::string_view(why).substr(0, kMaxWhyBytes));
  writer.str(std::string_view(output).substr(0, kMaxOutputBytes));
  writer.bin(last_good ? last_good->view() : ByteView());
  writer.uint(static_cast<std::uint64_t>(last_good_time));
  writer.finish();
  return bytes;
}

std::optional<HostMemory> HostMemory::decode(ByteView bytes) {
  CanonicalReader reader(bytes);
  HostMemory memory;
  const std::uint32_t elements = reader.array(kMaxMessageElements, "memory");
  if (elements < kMemoryElements) return std::nullopt;
  memory.run = reader.uint(kMaxRun, "run");
  memory.canary_number = reader.uint(UINT64_MAX, "canary");
  for (std::uint32_t* value : {&memory.machine, &memory.canary_tag, &memory.passed, &memory.proven})
    *value = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "tag"));
  memory.rejected.resize(reader.array(kMaxReleases, "rejected"));
  for (ReleaseTag& tag : memory.rejected)
    tag = static_cast<ReleaseTag>(reader.uint(UINT32_MAX, "rejected"));
  memory.why = std::string(reader.str(kMaxWhyBytes, "why"));
  memory.output = std::string(reader.str(kMaxOutputBytes, "output"));
  memory.last_good = ContentId::from_bytes(reader.bin(ContentId::kSize, "last good"));
  memory.last_good_time = static_cast<std::int64_t>(reader.uint(INT64_MAX, "time"));
  reader.skip(elements - kMemoryElements, "memory");
  return reader.finish("memory") ? std::optional(std::move(memory)) : std::nullopt;
}

}  // namespace p2p
