// SentOverTime: bytes that left peers and seeders, in slices of time from the start.
//
// There are never more than kMostSlices: a run that takes longer gets wider slices, each two of the
// old ones. So what is kept does not grow with the run, however short the slices were at first.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "base/time.h"

namespace p2p::sim {

class SentOverTime {
 public:
  static constexpr std::size_t kMostSlices = 4096;

  // `width`: of a slice, at first.
  explicit SentOverTime(Duration width) : width_(width), last_end_(Time{} + width) {}

  // They left a seeder, or a peer, evenly from `from` until `now`, which never goes back.
  void add(bool seeder, double bytes, Time from, Time now) {
    while (now >= last_end_) {
      const auto passed = static_cast<std::size_t>((now - last_end_) / width_) + 1;
      if (last_ + passed < kMostSlices) {
        last_ += passed;
        last_end_ += static_cast<std::int64_t>(passed) * width_;
      } else {
        widen();
      }
    }
    if (last_ >= peers_.size()) {
      peers_.resize(last_ + 1);
      seeders_.resize(last_ + 1);
    }
    std::vector<double>& sent = seeder ? seeders_ : peers_;
    const double rate = now > from ? bytes / to_seconds(now - from) : 0;
    std::size_t at = last_;
    if (from < last_end_ - width_) at = static_cast<std::size_t>(from.time_since_epoch() / width_);
    for (; at < last_; ++at) {
      const Time next = Time{} + (static_cast<std::int64_t>(at) + 1) * width_;
      sent[at] += rate * to_seconds(next - from);
      from = next;
    }
    sent[last_] += rate * to_seconds(now - from);
  }

  // Both up to the last in which anything left anybody.
  const std::vector<double>& of_peers() const { return peers_; }
  const std::vector<double>& of_seeders() const { return seeders_; }
  Duration width() const { return width_; }

 private:
  void widen() {
    for (std::vector<double>* sent : {&peers_, &seeders_}) {
      for (std::size_t i = 0; i < sent->size(); ++i) {
        const double bytes = std::exchange((*sent)[i], 0);
        (*sent)[i / 2] += bytes;
      }
      sent->resize((sent->size() + 1) / 2);
    }
    width_ *= 2;
    last_ /= 2;
    last_end_ = Time{} + (static_cast<std::int64_t>(last_) + 1) * width_;
  }

  Duration width_;
  std::size_t last_ = 0;  // the slice that is being filled, and its end
  Time last_end_;
  std::vector<double> peers_, seeders_;
};

}  // namespace p2p::sim
