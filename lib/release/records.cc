#include "release/records.h"

#include <chrono>
#include <string>
#include <utility>

#include "absl/time/clock.h"
#include "base/units.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"

namespace p2p::release {
namespace {

constexpr auto kStaleAfter = std::chrono::hours(24 * 30);

}  // namespace

std::optional<VerifiedRecord> verify_record(ByteView encoded, const NameLink& link) {
  auto record = SignedRecord::decode(encoded);
  if (!record || record->swarm() != link.key().swarm() || !record->is_genuine())
    return std::nullopt;
  auto releases = ReleaseList::of(*record, link.secret);
  if (!releases) return std::nullopt;
  return VerifiedRecord{*std::move(record), *std::move(releases)};
}

Result<StoredRecord> load_record(const std::filesystem::path& file, const NameLink& link) {
  P2P_ASSIGN(const auto bytes, read_replaceable_file(file, kMaxSignedRecordBytes));
  if (!bytes) return StoredRecord();
  const auto record = SignedRecord::decode(bytes_of(*bytes));
  if (!record) net::log_warn(file.string() + " is corrupt, and will be replaced");
  return StoredRecord{true, record && record->swarm() != link.key().swarm(),
                      verify_record(bytes_of(*bytes), link)};
}

void save_record(const std::filesystem::path& file, const SignedRecord& record) {
  const Status saved =
      write_private_file(file, std::string(text_of(record.encode())), Replace::kYes);
  if (!saved) net::log_warn(saved.error().message);
}

void warn_if_stale(const NameLink& link, const ReleaseList& releases) {
  const std::chrono::seconds age(unix_time() - releases.confirmed_ms / 1000);
  if (releases.confirmed_ms == 0 || age <= kStaleAfter) return;
  net::log_warn(
      "the publisher of ", link.name, " has not renewed its signed record for ",
      format_duration(age),
      ": there may be a later release that these trackers have not seen, or a clock is wrong");
}

std::int64_t unix_time() { return absl::ToUnixSeconds(absl::Now()); }

std::int64_t unix_time_ms() { return absl::ToUnixMillis(absl::Now()); }

}  // namespace p2p::release
