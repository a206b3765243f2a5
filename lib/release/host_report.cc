#include "release/host_report.h"

#include <algorithm>
#include <array>
#include <tuple>

#include "base/fields.h"
#include "base/random.h"
#include "crypto/digest.h"
#include "crypto/sealed_text.h"
#include "release/earlier_versions.h"

namespace p2p {
namespace {

constexpr std::uint64_t kMaxReportTime = std::uint64_t{1} << 40;
constexpr std::uint64_t kMaxRun = std::uint64_t{1} << 39;
constexpr std::size_t kMaxTextBytes =
    tracker::kMaxFollowerReportBytes - kSealBytes - Signature::kSize;

// From the lowest bit of `flags` on.
constexpr std::array kReportFlags = {
    &HostReport::is_canary,       &HostReport::is_starting,    &HostReport::has_stopped,
    &HostReport::has_rejected,    &HostReport::is_newcomer,    &HostReport::is_forked,
    &HostReport::is_failing,      &HostReport::is_unconfirmed, &HostReport::was_healthy,
    &HostReport::has_just_joined, &HostReport::is_exempt,      &HostReport::is_root_only};

Digest signed_text(ByteView text) {
  return Hasher::derive("p2p 1 host report").update(text).finish();
}

// Reports and memories keep a position for the tag of a release that has passed a stage.
ReleaseTag tag_if_past(const StageOutcome& outcome, std::uint8_t stage) {
  return outcome.stage >= stage ? outcome.attempt : 0;
}

template <typename Fields>
void outcome_fields(Fields& fields, StageOutcome& outcome, std::uint8_t& own_stage) {
  fields.numbers("outcome", outcome.attempt, outcome.stage, outcome.needed, own_stage);
  fields.check(std::max(outcome.stage, own_stage) <= kRolloutComplete, "stage", "unknown");
}

// docs/protocol.md specifies the encoding, under "Names".
template <typename Fields>
void report_fields(Fields& fields, HostReport& report) {
  ReleaseTag passed = tag_if_past(report.outcome, kFleetStage);  // readers use `outcome`
  fields.id(report.host.key, "host");
  fields.clipped(report.name, kMaxHostNameBytes, "name");
  fields.numbers("number", report.number);
  fields.number(report.state, FollowerState::kWaiting, "state");
  fields.number(report.since, kMaxReportTime, "since");
  fields.clipped(report.why, kMaxWhyBytes, "why");
  fields.numbers("runs", report.runs);
  fields.record("details", [&] {
    std::uint32_t flags = 0;
    for (std::size_t bit = 0; bit < kReportFlags.size(); ++bit)
      flags |= std::uint32_t{report.*kReportFlags[bit]} << bit;
    fields.numbers("machine", report.host.machine);
    fields.check(report.host.machine != 0, "machine", "zero");
    fields.number(report.sequence.first, kMaxReportTime, "run");
    fields.numbers("details", report.sequence.second, report.release, passed,
                   report.healthy_seconds, report.zone, report.last_canary, flags);
    for (std::size_t bit = 0; bit < kReportFlags.size(); ++bit)
      report.*kReportFlags[bit] = (flags >> bit & 1) != 0;
    fields.clipped(report.output, kMaxOutputBytes, "output");
    outcome_fields(fields, report.outcome, report.stage);
    // An owner stores one report as the outcome of a rollout, and those of 0.3 end here.
    if (!fields.has_more(1)) return;
    fields.record("health", [&] {
      fields.numbers("checked", report.checked_ms);
      fields.number(report.outcome.recoveries, kMaxRecoveries, "recoveries");
      fields.list(report.outcome.struck, kMaxReleases, "struck",
                  [&](ReleaseTag& tag) { fields.numbers("struck", tag); });
      if (fields.has_more(1, report.age > 0)) fields.numbers("age", report.age);
    });
  });
}

template <typename Fields>
void installation_field(Fields& fields, std::optional<Installation>& one) {
  fields.record("installation", [&] {
    if (!fields.has_more(1, one.has_value())) return;
    if (!one) one.emplace();
    fields.id(one->content, "content");
    fields.numbers("installation", one->number, one->nonce, one->time, one->record.first,
                   one->record.second);
  });
}

// The unused fields held a fallback of the host's own before version 0.4.
template <typename Fields>
void memory_fields(Fields& fields, HostMemory& memory) {
  ReleaseTag passed = tag_if_past(memory.outcome, kFleetStage);
  ReleaseTag proven = tag_if_past(memory.outcome, kRolloutComplete);
  ByteView unused_content;
  std::int64_t unused_time = 0;
  fields.number(memory.run, kMaxRun, "run");
  fields.numbers("tag", memory.canary_number, memory.machine, memory.canary_tag, passed, proven);
  fields.list(memory.rejected, kMaxReleases, "rejected",
              [&](ReleaseTag& tag) { fields.numbers("rejected", tag); });
  fields.clipped(memory.why, kMaxWhyBytes, "why");
  fields.clipped(memory.output, kMaxOutputBytes, "output");
  fields.bytes(unused_content, ContentId::kSize, "last good");
  fields.numbers("last good", unused_time);
  if (!fields.has_more(1)) return translate_memory(memory, passed, proven);
  fields.record("orders", [&] {
    std::optional<Installation> unused;
    for (auto* one : {&unused, &memory.installed, &memory.previous})
      installation_field(fields, *one);
    fields.list(memory.failed, kMaxRememberedFailures, "failed", [&](auto& one) {
      fields.record("failed", [&] { fields.numbers("failed", one.first, one.second); });
    });
    outcome_fields(fields, memory.outcome, memory.canary_stage);
    fields.number(memory.turn, tracker::Turn::State::kFailed, "turn");
    fields.numbers("turn", memory.turn_attempt);
    fields.flag(memory.is_newcomer, "newcomer");
    if (fields.has_more(1, memory.age > 0)) fields.numbers("age", memory.age);
  });
}

}  // namespace

void StageOutcome::merge(const StageOutcome& other) {
  attempt = other.attempt;
  if (std::tie(other.stage, other.recoveries, other.needed) > std::tie(stage, recoveries, needed))
    std::tie(stage, recoveries, needed) = std::tie(other.stage, other.recoveries, other.needed);
  for (const ReleaseTag tag : other.struck)
    if (struck.size() < kMaxReleases && std::ranges::count(struck, tag) == 0) struck.push_back(tag);
}

std::uint32_t StageOutcome::progress() const {
  return std::uint32_t{stage} << 16 | static_cast<std::uint32_t>(struck.size()) << 12 |
         std::uint32_t{recoveries} << 6 | needed;
}

std::uint64_t HostId::hash() const { return mixed(get_u64(key.bytes.data()) ^ mixed(machine)); }

std::uint32_t zone_hash(const std::string& zone) {
  std::uint64_t hash = 0;
  for (const unsigned char c : zone) hash = mixed(hash + c);
  return static_cast<std::uint32_t>(hash);
}

// The start of the output goes first, and then the end of the reason.
Bytes HostReport::encode() const {
  HostReport own = *this;
  own.why.resize(std::min(why.size(), kMaxWhyBytes));
  own.output.erase(0, output.size() - std::min(output.size(), kMaxOutputBytes));
  const auto list = [&](FieldWriter& fields) {
    fields.record("", [&] { report_fields(fields, own); });
  };
  Bytes text = FieldWriter::encode(list);
  if (text.size() <= kMaxTextBytes) return text;
  const std::size_t excess = text.size() - kMaxTextBytes, cut = std::min(excess, own.output.size());
  own.output.erase(0, cut);
  own.why.resize(own.why.size() - (excess - cut));
  return FieldWriter::encode(list);
}

std::optional<HostReport> HostReport::decode(ByteView text) {
  HostReport report;
  const auto list = [&](FieldReader& fields) {
    fields.record("report", [&] { report_fields(fields, report); });
  };
  if (text.size() > kMaxTextBytes || !FieldReader::decode(text, "report", list))
    return std::nullopt;
  return report;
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

Bytes HostMemory::encode() const {
  HostMemory own = *this;
  return FieldWriter::encode(
      [&](auto& fields) { fields.record("memory", [&] { memory_fields(fields, own); }); });
}

std::optional<HostMemory> HostMemory::decode(ByteView bytes) {
  HostMemory memory;
  const auto list = [&](FieldReader& fields) {
    fields.record("memory", [&] { memory_fields(fields, memory); });
  };
  return FieldReader::decode(bytes, "memory", list) ? std::optional(memory) : std::nullopt;
}

}  // namespace p2p
