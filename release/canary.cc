#include "release/canary.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

// One host in ten may fail or be slow for reasons unrelated to the release.
constexpr std::size_t kTenths = 10;

// From 0 to 999, independent for each content.
std::uint16_t bucket_of(const SignerId& host, const ContentId& content) {
  Hasher hasher = Hasher::derive("p2p 1 first step");
  hasher.update(host.view());
  hasher.update(content.view());
  return static_cast<std::uint16_t>(get_u64(hasher.finish().bytes.data()) % 1000);
}

}  // namespace

bool CanaryStage::includes(const SignerId& host, const ContentId& content,
                           const std::string& host_zone) const {
  return zone.empty() ? bucket_of(host, content) < permille : zone == host_zone;
}

void CanaryStage::fit(const std::vector<SignerId>& hosts, const ContentId& content) {
  if (!zone.empty() || hosts.empty()) return;
  std::vector<std::uint16_t> buckets;
  buckets.reserve(hosts.size());
  for (const SignerId& host : hosts) buckets.push_back(bucket_of(host, content));
  std::ranges::sort(buckets);
  const std::size_t wanted = (hosts.size() * permille + 500) / 1000;
  permille = buckets[std::max<std::size_t>(wanted, 1) - 1] + 1;
}

void CanaryJudge::add(const HostReport& report, Time now) {
  if (report.number != number_) return;
  if (hosts_.size() >= kMaxKnownCanaries && !hosts_.contains(report.host)) return;
  const auto [seen, is_new] = hosts_.try_emplace(report.host, Seen{report, now});
  if (is_new) return;
  // Another tracker may still hold an older report.
  if (report.since < seen->second.report.since) return;
  if (report.state != seen->second.report.state || report.since != seen->second.report.since)
    seen->second.since = now;
  seen->second.report = report;
}

std::size_t CanaryJudge::count(HostReport::State state) const {
  return static_cast<std::size_t>(std::ranges::count_if(
      hosts_, [&](const auto& entry) { return entry.second.report.state == state; }));
}

bool CanaryJudge::has_failed() const {
  return count(HostReport::State::kFailed) * kTenths > hosts_.size();
}

bool CanaryJudge::has_passed(Time now) const {
  const auto healthy = std::ranges::count_if(hosts_, [&](const auto& entry) {
    return entry.second.report.state == HostReport::State::kCurrent &&
           now - entry.second.since >= std::chrono::seconds(stage_.bake_seconds);
  });
  return !hosts_.empty() && !has_failed() &&
         static_cast<std::size_t>(healthy) * kTenths >= hosts_.size() * (kTenths - 1);
}

std::string CanaryJudge::text() const {
  if (hosts_.empty()) return "no canary has reported yet";
  std::string text =
      absl::StrCat("of ", hosts_.size(), " canaries ", count(HostReport::State::kCurrent),
                   " run it and ", count(HostReport::State::kFailed), " have failed");
  for (const auto& [host, seen] : hosts_)
    if (seen.report.state == HostReport::State::kFailed)
      return absl::StrCat(text, ", like ", seen.report.name, ": ", seen.report.why);
  return text;
}

}  // namespace p2p
