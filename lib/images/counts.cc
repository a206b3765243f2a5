#include "images/counts.h"

#include <algorithm>

#include "base/units.h"
#include "engine/report.h"
#include "net/log.h"
#include "net/service_health.h"

namespace p2p::images {

ImageRequest& Counter::touch(const std::string& image) {
  const auto* const known = images_.find(image);
  images_.put(image, known ? *known : std::make_shared<ImageRequest>(ImageRequest{image}));
  return **images_.find(image);
}

void Counter::add(std::uint64_t MirrorCounts::*count, std::uint64_t amount) {
  const std::lock_guard lock(mutex_);
  counts_.*count += amount;
}

void Counter::add_hit(const std::string& image) {
  const std::lock_guard lock(mutex_);
  ++counts_.hits;
  ++touch(image).hits;
}

void Counter::add_remembered(const std::string& name, std::int64_t told, const std::string& why) {
  const std::int64_t now = engine::wall_clock_seconds();
  const std::chrono::seconds age(now - std::clamp<std::int64_t>(told, 0, now));
  net::log_warn("serving the cached ", name, " from ", format_duration(age), " ago: ", why);
  add(&MirrorCounts::remembered);
}

void Counter::answered(const std::string& image, const IpAddress& from, bool is_remembered) {
  const std::lock_guard lock(mutex_);
  ImageRequest& request = touch(image);
  request.from = from;
  ++request.answers;
  request.answered = engine::wall_clock_seconds();
  request.is_remembered = is_remembered;
}

void Counter::refused(const std::string& image, const IpAddress& from, const Refused& why) {
  const std::lock_guard lock(mutex_);
  ++counts_.refusals[static_cast<std::size_t>(why.reason)];
  if (image.empty()) return;
  ImageRequest& request = touch(image);
  request.from = from;
  request.refused = engine::wall_clock_seconds();
  request.refusal = why.reason;
  request.why = why.why.substr(0, net::ServiceHealth::kMaxReasonBytes);
}

MirrorCounts Counter::snapshot() const {
  const std::lock_guard lock(mutex_);
  MirrorCounts counts = counts_;
  images_.for_each([&](const auto& request) { counts.images.push_back(*request); });
  return counts;
}

}  // namespace p2p::images
