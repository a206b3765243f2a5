// SharedRead: lets a call and the download of a small file use one request to the upstream.
//
// The download gets this as the authorizer of its origin. When it is this host's turn to read,
// on_turn() fires, and the download waits for the text that the call reads. Thread-safe.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <stop_token>
#include <utility>

#include "images/buffer.h"

namespace p2p::images {

class SharedRead : public origin::Authorizer {
 public:
  // `own`: the request's own authorizer, or null.
  explicit SharedRead(std::shared_ptr<origin::Authorizer> own) : own_(std::move(own)) {}

  std::stop_source& on_turn() { return on_turn_; }
  // Must be called. After null, the download sends its own requests.
  void provide(SharedText text) {
    const std::lock_guard lock(mutex_);
    text_ = std::move(text);
    is_provided_ = true;
    provided_.notify_all();
  }

  Status authorize(origin::Request& request, const std::stop_token& stop) override {
    on_turn_.request_stop();
    std::unique_lock lock(mutex_);
    if (!provided_.wait(lock, stop, [this] { return is_provided_; }))
      return Error{ErrorCode::kInterrupted, "interrupted"};
    if (text_) request.local_file = local_file_of(text_);
    lock.unlock();
    return own_ ? own_->authorize(request, stop) : Status();
  }
  Result<bool> on_rejected(const origin::Request& sent, const origin::Answer& answer,
                           std::string_view body) override {
    return own_ ? own_->on_rejected(sent, answer, body) : false;
  }

 private:
  const std::shared_ptr<origin::Authorizer> own_;
  std::stop_source on_turn_;
  std::mutex mutex_;
  std::condition_variable_any provided_;
  // Guarded by mutex_.
  SharedText text_;
  bool is_provided_ = false;
};

}  // namespace p2p::images
