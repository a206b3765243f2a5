// Both ends of a ByteSource, for tests.
#pragma once

#include <catch2/catch.hpp>
#include <chrono>
#include <condition_variable>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "content/byte_source.h"

namespace p2p::engine::test {

// Only a test that hangs takes this long.
inline constexpr std::chrono::seconds kHangTimeout{60};

class StartedRead {
 public:
  StartedRead(ByteSource& source, std::uint64_t offset, std::size_t bytes) {
    source.read(number_, offset, bytes, [promise = promise_](const Result<ByteView>& got) {
      promise->set_value(got ? Result<std::string>(std::string(text_of(*got))) : got.error());
    });
  }

  ByteSource::Read number() const { return number_; }
  bool has_ended() const {
    return result_.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  }
  // These three block.
  const Result<std::string>& result() const {
    REQUIRE(result_.wait_for(kHangTimeout) == std::future_status::ready);
    return result_.get();
  }
  std::string text() const {
    if (!result()) FAIL(result().error().message);
    return *result();
  }
  Error error() const {
    REQUIRE_FALSE(result().has_value());
    return result().error();
  }

 private:
  using Promise = std::promise<Result<std::string>>;
  ByteSource::Read number_ = next_read_number();
  std::shared_ptr<Promise> promise_ = std::make_shared<Promise>();
  std::shared_future<Result<std::string>> result_ = promise_->get_future();
};

// Keeps each read until the test answers it.
class HeldReads : public ByteSource {
 public:
  void read(Read read, std::uint64_t, std::size_t, Done done) override {
    const std::lock_guard lock(mutex_);
    held_.emplace(read, std::move(done));
    changed_.notify_all();
  }
  void cancel(Read read) override {
    const std::lock_guard lock(mutex_);
    held_.erase(read);
    changed_.notify_all();
  }

  void wait_for_count(std::size_t count) {
    std::unique_lock lock(mutex_);
    REQUIRE(changed_.wait_for(lock, kHangTimeout, [&] { return held_.size() == count; }));
  }
  void answer(const StartedRead& read, const Result<ByteView>& result) {
    std::unique_lock lock(mutex_);
    REQUIRE(changed_.wait_for(lock, kHangTimeout, [&] { return held_.contains(read.number()); }));
    const auto held = held_.extract(read.number());
    lock.unlock();
    held.mapped()(result);
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::map<Read, Done> held_;
};

}  // namespace p2p::engine::test
