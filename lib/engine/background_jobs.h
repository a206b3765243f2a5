// BackgroundJobs: runs blocking jobs on other threads, and hands their results to the loop.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "base/result.h"
#include "net/lifetime.h"
#include "net/loop.h"

namespace p2p::engine {

// As Loop::work(), and `then` gets the result of `job`.
template <typename Job, typename Then>
void run_job(net::Loop& loop, const std::filesystem::path& where, net::Loop::Job kind, Job job,
             Then then) {
  const auto result = std::make_shared<std::optional<decltype(job())>>();
  loop.work(
      where, kind, [result, job = std::move(job)] { result->emplace(job()); },
      [result, then = std::move(then)]() mutable { then(std::move(**result)); });
}

class BackgroundJobs {
 public:
  // Must run `job` on another thread, and then `done` on the loop.
  using Post = std::function<void(std::function<void()> job, std::function<void()> done)>;

  explicit BackgroundJobs(Post post) : post_(std::move(post)) {}
  // For long jobs on the threads of the working folder.
  explicit BackgroundJobs(net::Loop& loop)
      : post_([&loop](std::function<void()> job, std::function<void()> done) {
          loop.work(".", net::Loop::Job::kLong, std::move(job), std::move(done));
        }) {}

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
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
