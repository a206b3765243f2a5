// BackgroundJobs: runs blocking jobs on other threads, and hands their results to the loop.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "base/result.h"
#include "engine/lifetime.h"

namespace p2p::engine {

class BackgroundJobs {
 public:
  // Must run `job` on another thread, and then `done` on the loop.
  using Post = std::function<void(std::function<void()> job, std::function<void()> done)>;

  explicit BackgroundJobs(Post post) : post_(std::move(post)) {}

  // `job` must own all that it uses. `then` is not called after end() or the destructor.
  template <typename T>
  void run(std::function<Result<T>()> job, std::function<void(Result<T>)> then) {
    const auto result = std::make_shared<Result<T>>(Error{});
    post_([result, job = std::move(job)] { *result = job(); },
          lifetime_.guard([result, then = std::move(then)] { then(std::move(*result)); }));
  }
  void end() { lifetime_.end(); }

 private:
  const Post post_;
  Lifetime lifetime_;
};

}  // namespace p2p::engine
