#include "release/host_report.h"

#include "base/field_codec.h"
#include "crypto/digest.h"
#include "crypto/sealed_text.h"

namespace p2p {
namespace {

constexpr std::uint32_t kElements = 7;
constexpr std::size_t kUsualBytes = 200;
constexpr std::uint64_t kMaxReportTime = std::uint64_t{1} << 40;

Digest signed_text(ByteView text) {
  Hasher hasher = Hasher::derive("p2p 1 host report");
  hasher.update(text);
  return hasher.finish();
}

}  // namespace

// The signature, then canonical msgpack: [host, name, number, state, since, why, runs].
// A later version may put more behind it.
Bytes HostReport::seal(const Signer& key, const Secret& name_secret) const {
  Bytes text;
  CanonicalWriter writer(text, kUsualBytes);
  writer.array(kElements);
  writer.bin(key.id().view());
  writer.str(std::string_view(name).substr(0, kMaxHostNameBytes));
  writer.uint(number);
  writer.uint(static_cast<std::uint8_t>(state));
  writer.uint(static_cast<std::uint64_t>(since));
  writer.str(std::string_view(why).substr(0, kMaxWhyBytes));
  writer.uint(runs);
  writer.finish();
  const Signature signature = key.sign(signed_text(text).view());
  text.insert(text.begin(), signature.bytes.begin(), signature.bytes.end());
  return seal_text(name_secret, text);
}

std::optional<HostReport> HostReport::open(ByteView sealed, const Secret& name_secret) {
  const auto opened = open_sealed_text(name_secret, sealed);
  if (!opened || opened->size() < Signature::kSize) return std::nullopt;
  const Signature signature = *Signature::from_bytes(ByteView(*opened).first(Signature::kSize));
  const ByteView text = ByteView(*opened).subspan(Signature::kSize);
  CanonicalReader reader(text);
  HostReport report;
  const std::uint32_t elements = reader.array(kMaxMessageElements, "report");
  if (elements < kElements) reader.fail("report", "too few elements");
  report.host = read_id<SignerId>(reader, "host");
  report.name = std::string(reader.str(kMaxHostNameBytes, "name"));
  report.number = reader.uint(UINT64_MAX, "number");
  report.state =
      static_cast<State>(reader.uint(static_cast<std::uint8_t>(State::kWaiting), "state"));
  report.since = static_cast<std::int64_t>(reader.uint(kMaxReportTime, "since"));
  report.why = std::string(reader.str(kMaxWhyBytes, "why"));
  report.runs = reader.uint(UINT64_MAX, "runs");
  if (elements > kElements) reader.skip(elements - kElements, "report");
  if (!reader.finish("report") || !is_signed_by(report.host, signed_text(text).view(), signature))
    return std::nullopt;
  return report;
}

}  // namespace p2p
