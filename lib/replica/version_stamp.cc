#include "replica/version_stamp.h"

#include <algorithm>
#include <charconv>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"

namespace p2p::replica {
namespace {

constexpr char kEndedMark[] = " [until ", kExpectedMark[] = " [expected ";
constexpr std::string_view kSeriesMark = " seed ";
constexpr std::size_t kSeriesHashDigits = 24, kMaxSeriesBytes = 2 * kSeriesHashDigits + 1;

std::string stamp_text(const VersionStamp& stamp, std::uint64_t version) {
  return absl::StrCat(stamp.kind == VersionStamp::Kind::kEnded ? kEndedMark : kExpectedMark,
                      stamp.unix_ms, stamp.series.empty() ? "" : std::string(kSeriesMark),
                      stamp.series.substr(0, kMaxSeriesBytes), " v", version, "]");
}

}  // namespace

std::optional<VersionStamp> stamp_of(const Request& request) {
  const std::string text = request.owner.substr(without_stamp(request.owner).size());
  const std::size_t digits = text.find_first_of("0123456789");
  if (digits == std::string::npos) return std::nullopt;

  std::uint64_t unix_ms = 0;
  std::from_chars(text.data() + digits, text.data() + text.size(), unix_ms);
  std::string series;
  if (const std::size_t mark = text.find(kSeriesMark); mark != std::string::npos) {
    series = text.substr(mark + kSeriesMark.size());
    series.resize(std::min(series.find(' '), series.size()));
  }

  for (const auto kind : {VersionStamp::Kind::kExpected, VersionStamp::Kind::kEnded})
    if (const VersionStamp stamp{kind, unix_ms, series}; text == stamp_text(stamp, request.version))
      return stamp;
  return std::nullopt;
}

void set_stamp(Request& request, const VersionStamp& stamp) {
  const std::string text = stamp_text(stamp, request.version);
  request.owner =
      std::string(without_stamp(request.owner).substr(0, kMaxOwnerBytes - text.size())) + text;
}

std::string_view without_stamp(std::string_view owner) {
  return owner.substr(0, std::min(owner.find(kEndedMark), owner.find(kExpectedMark)));
}

std::int64_t requested_at(const Request& request) {
  const auto stamp = stamp_of(request);
  return static_cast<std::int64_t>(
      (stamp && !stamp->series.empty() ? stamp->unix_ms : request.rank()) / 1000);
}

std::string seed_series(std::uint32_t user, std::vector<std::string> paths, ByteView key) {
  std::ranges::sort(paths);
  Hasher place = Hasher::derive("p2p 1 seed place");
  place.update(bytes_of(std::to_string(user)));
  for (const std::string& path : paths) place.update(bytes_of('\0' + path));

  const Digest signer = Hasher::derive("p2p 1 seed key").update(key).finish();
  return place.finish().hex().substr(0, kSeriesHashDigits) + "." +
         signer.hex().substr(0, kSeriesHashDigits);
}

std::string_view place_of_series(std::string_view series) {
  return series.substr(0, series.find('.'));
}

}  // namespace p2p::replica
