// Runs blocking jobs on other threads, and hands their results to the loop. A job must own all that
// it uses. Guard `then` if its owner may end first.
#pragma once

#include "net/lifetime.h"
#include "net/loop.h"

namespace p2p::net {

// For jobs that must not share the loop's threads. A single thread keeps their order.
class JobThreads {
 public:
  // The destructor waits `last_jobs` for those that are left.
  JobThreads(Loop& loop, unsigned threads, Duration last_jobs = {})
      : loop_(loop), last_jobs_(last_jobs), threads_(threads) {}
  ~JobThreads() { threads_.finish(std::chrono::steady_clock::now() + last_jobs_); }

  void post(
      std::function<void()> job, std::function<void()> done = [] {}) {
    threads_.post(std::move(job), [this, done = std::move(done)] { loop_.post(done); });
  }

 private:
  Loop& loop_;
  const Duration last_jobs_;
  DiskThread threads_;
};

// `then` gets the result of `job`.
void run_job_by(auto post, auto job, auto then) {
  const auto result = std::make_shared<std::optional<decltype(job())>>();
  post([result, job = std::move(job)]() mutable { result->emplace(job()); },
       [result, then = std::move(then)]() mutable { then(std::move(**result)); });
}
void run_job(JobThreads& threads, auto job, auto then) {
  run_job_by(std::bind_front(&JobThreads::post, &threads), std::move(job), std::move(then));
}
// As Loop::work().
void run_job(Loop& loop, const std::filesystem::path& where, Loop::Job kind, auto job, auto then) {
  run_job_by([&](auto run, auto done) { loop.work(where, kind, std::move(run), std::move(done)); },
             std::move(job), std::move(then));
}
// A long job, on the threads of the working folder.
void run_job(Loop& loop, auto job, auto then) {
  run_job(loop, ".", Loop::Job::kLong, std::move(job), std::move(then));
}

}  // namespace p2p::net
