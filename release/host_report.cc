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
constexpr std::uint32_t kOutcomeElements = 4;
constexpr std::size_t kMaxOutcomeBytes = 10;
constexpr std::size_t kUsualBytes = 200;
constexpr std::uint64_t kMaxReportTime = std::uint64_t{1} << 40;
constexpr std::size_t kMaxTextBytes =
    tracker::kMaxFollowerReportBytes - kSealBytes - Signature::kSize;

enum ReportFlag : std::uint8_t {
  kIsCanary = 1,
  kIsStarting = 2,
  kHasStopped = 4,
  kHasRejected = 8,
  kIsNewcomer = 16,
  kIsForked = 32,
  kIsFailing = 64
};

Digest signed_text(ByteView text) {
  Hasher hasher = Hasher::derive("p2p 1 host report");
  hasher.update(text);
  return hasher.finish();
}

std::uint32_t read_u32(CanonicalReader& reader, std::string_view field) {
  return static_cast<std::uint32_t>(reader.uint(UINT32_MAX, field));
}

void write_outcome(CanonicalWriter& writer, const StageOutcome& outcome, std::uint8_t own_stage) {
  writer.uint(outcome.attempt);
  writer.uint(outcome.stage);
  writer.uint(outcome.needed);
  writer.uint(own_stage);
}

void read_outcome(CanonicalReader& reader, StageOutcome& outcome, std::uint8_t& own_stage) {
  read_numbers(reader, "outcome", outcome.attempt, outcome.stage, outcome.needed, own_stage);
  if (std::max(outcome.stage, own_stage) > kRolloutComplete) reader.fail("stage", "unknown");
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
  report.is_newcomer = (flags & kIsNewcomer) != 0;
  report.is_forked = (flags & kIsForked) != 0;
  report.is_failing = (flags & kIsFailing) != 0;
  const bool has_outcome = elements >= kDetailElements + kOutcomeElements;
  if (has_outcome) read_outcome(reader, report.outcome.emplace(), report.stage);
  reader.skip(elements - kDetailElements - has_outcome * kOutcomeElements, "details");
}

constexpr std::uint32_t kMemoryElements = 11;
constexpr std::uint64_t kMaxRun = std::uint64_t{1} << 39;
constexpr std::uint32_t kOrderElements = 7 + kOutcomeElements;
constexpr std::uint32_t kInstallationElements = 6;

void write_installation(CanonicalWriter& writer, const std::optional<Installation>& one) {
  writer.array(one ? kInstallationElements : 0);
  if (!one) return;
  writer.bin(one->content.view());
  writer.uint(one->number);
  writer.uint(one->nonce);
  writer.uint(static_cast<std::uint64_t>(one->time));
  writer.uint(one->record.first);
  writer.uint(one->record.second);
}

std::optional<Installation> read_installation(CanonicalReader& reader) {
  const std::uint32_t elements = reader.array(kInstallationElements, "installation");
  if (elements == 0) return std::nullopt;
  if (elements < kInstallationElements) reader.fail("installation", "too few elements");
  Installation one{read_id<ContentId>(reader, "content")};
  read_numbers(reader, "installation", one.number, one.nonce, one.time, one.record.first,
               one.record.second);
  return one;
}

void read_orders(CanonicalReader& reader, HostMemory& memory) {
  reader.tuple(kOrderElements, "orders");
  for (auto* one : {&memory.last_good, &memory.installed, &memory.previous})
    *one = read_installation(reader);
  memory.failed.resize(reader.array(kMaxRememberedFailures, "failed"));
  for (auto& [tag, promotions] : memory.failed) {
    reader.tuple(2, "failed");
    read_numbers(reader, "failed", tag, promotions);
  }
  read_outcome(reader, memory.outcome, memory.canary_stage);
  memory.turn = static_cast<tracker::Turn::State>(
      reader.uint(static_cast<std::uint8_t>(tracker::Turn::State::kFailed), "turn"));
  read_numbers(reader, "turn", memory.turn_attempt);
  memory.is_newcomer = reader.boolean("newcomer");
}

}  // namespace

std::uint64_t HostId::hash() const { return mixed(get_u64(key.bytes.data()) ^ mixed(machine)); }

std::uint32_t zone_hash(const std::string& zone) {
  std::uint64_t hash = 0;
  for (const unsigned char c : zone) hash = mixed(hash + c);
  return static_cast<std::uint32_t>(hash);
}

// Canonical msgpack: [host, name, number, state, since, why, runs, [machine, run, counter, release,
// passed, healthy seconds, zone, last canary, flags, output, attempt, stage, needed, own stage]].
// A later version may append to both arrays.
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
    writer.array(kDetailElements + outcome.has_value() * kOutcomeElements);
    writer.uint(host.machine);
    writer.uint(sequence.first);
    for (const std::uint32_t value :
         {sequence.second, release, passed, healthy_seconds, zone, last_canary})
      writer.uint(value);
    writer.uint(is_canary * kIsCanary + is_starting * kIsStarting + has_stopped * kHasStopped +
                has_rejected * kHasRejected + is_newcomer * kIsNewcomer + is_forked * kIsForked +
                is_failing * kIsFailing);
    writer.finish();
    constexpr std::size_t kStringHeadBytes = 2;
    Bytes tail;
    CanonicalWriter tail_writer(tail, kMaxOutcomeBytes);
    if (outcome) write_outcome(tail_writer, *outcome, stage);
    tail_writer.finish();
    const std::size_t space = kMaxTextBytes - kStringHeadBytes - text.size() - tail.size();
    const std::size_t shown = std::min({output.size(), kMaxOutputBytes, space});
    writer.str(std::string_view(output).substr(output.size() - shown));
    if (outcome) write_outcome(writer, *outcome, stage);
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
// output, last good or empty, its time, [[last good], [installed], [previous], [[tag,
// promotions]...], attempt, stage, needed, own stage, turn, its attempt, newcomer]]. 724bd89 ends
// after the time. A later version may append elements.
Bytes HostMemory::encode() const {
  Bytes bytes;
  CanonicalWriter writer(bytes, kMaxHostMemoryBytes);
  writer.array(kMemoryElements + 1);
  writer.uint(run);
  writer.uint(canary_number);
  for (const std::uint32_t value : {machine, canary_tag, passed, proven}) writer.uint(value);
  writer.array(static_cast<std::uint32_t>(rejected.size()));
  for (const ReleaseTag tag : rejected) writer.uint(tag);
  writer.str(std::string_view(why).substr(0, kMaxWhyBytes));
  writer.str(std::string_view(output).substr(0, kMaxOutputBytes));
  writer.bin(last_good ? last_good->content.view() : ByteView());
  writer.uint(last_good ? static_cast<std::uint64_t>(last_good->time) : 0);
  writer.array(kOrderElements);
  for (const auto* one : {&last_good, &installed, &previous}) write_installation(writer, *one);
  writer.array(static_cast<std::uint32_t>(failed.size()));
  for (const auto& [tag, promotions] : failed) {
    writer.array(2);
    writer.uint(tag);
    writer.uint(promotions);
  }
  write_outcome(writer, outcome, canary_stage);
  writer.uint(static_cast<std::uint8_t>(turn));
  writer.uint(turn_attempt);
  writer.boolean(is_newcomer);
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
  const auto good = ContentId::from_bytes(reader.bin(ContentId::kSize, "last good"));
  const auto time = static_cast<std::int64_t>(reader.uint(INT64_MAX, "time"));
  if (good) memory.last_good = {.content = *good, .time = time};
  const bool has_orders = elements > kMemoryElements;
  if (has_orders) read_orders(reader, memory);
  reader.skip(elements - kMemoryElements - has_orders, "memory");
  return reader.finish("memory") ? std::optional(std::move(memory)) : std::nullopt;
}

}  // namespace p2p
