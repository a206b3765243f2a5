#include "images/output.h"

#include <algorithm>
#include <condition_variable>
#include <cstring>
#include <mutex>
#include <utility>

namespace p2p::images {

// Lends the writer's bytes to the server, which copies them. So it has no buffer of its own.
class Output::Pipe : public http::HttpBody {
 public:
  http::HttpPull read(MutableBytes out, const std::function<void()>& wake) override {
    const std::lock_guard lock(mutex_);
    if (lent_.empty()) {
      wake_ = wake;
      return {when_empty_};
    }
    const std::size_t count = std::min(out.size(), lent_.size());
    std::memcpy(out.data(), lent_.data(), count);
    lent_ = lent_.subspan(count);
    if (lent_.empty()) taken_.notify_one();
    return http::HttpPull::of(count);
  }

  bool write(ByteView bytes, const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    lent_ = bytes;
    if (wake_) std::exchange(wake_, nullptr)();
    taken_.wait(lock, stop, [this] { return lent_.empty(); });
    return std::exchange(lent_, {}).empty();
  }

  // The first call counts.
  void close(http::HttpPull::What how) {
    const std::lock_guard lock(mutex_);
    if (when_empty_ == http::HttpPull::What::kLater) when_empty_ = how;
    if (wake_) std::exchange(wake_, nullptr)();
  }

 private:
  std::mutex mutex_;
  std::condition_variable_any taken_;
  // Guarded by mutex_.
  ByteView lent_;
  std::function<void()> wake_;
  http::HttpPull::What when_empty_ = http::HttpPull::What::kLater;
};

Output::Output(Call& call, ResponseHead head, Counter& counter)
    : call_(call), head_(std::move(head)), counter_(counter), pipe_(std::make_shared<Pipe>()) {}

Output::~Output() { pipe_->close(http::HttpPull::What::kFailed); }

void Output::begin() {
  if (std::exchange(has_begun_, true)) return;
  if (head_.status == 204 || head_.status == 304)
    return call_.reply.send(head_.status, "", "", std::move(head_.headers));
  call_.reply.stream(head_.status, std::move(head_.headers), head_.length, pipe_);
}

Status Output::write(ByteView bytes) {
  if (bytes.empty()) return {};
  begin();
  counter_.add(&MirrorCounts::bytes, bytes.size());
  if (pipe_->write(bytes, call_.stop)) return {};
  return interrupted_error("the client disconnected");
}

void Output::finish() {
  begin();
  pipe_->close(http::HttpPull::What::kEnd);
}

void send_whole(Call& call, ResponseHead head, std::string_view body, Counter& counter) {
  head.length = body.size();
  Output output(call, std::move(head), counter);
  if (call.request.head || output.write(bytes_of(body))) output.finish();
}

std::optional<FilePart> begin_file(Call& call, FileAnswer file, std::uint64_t bytes,
                                   Counter& counter) {
  http::HttpHeaders headers = std::move(file.more);
  if (!file.etag.empty()) headers.emplace_back("ETag", file.etag);
  switch (http::check_conditions(call.request, file.etag)) {
    case http::HttpCondition::kFailed:
      call.reply.text(412, "precondition failed: If-Match does not match the ETag");
      return std::nullopt;
    case http::HttpCondition::kNotModified:
      call.reply.send(304, "", "", std::move(headers));
      return std::nullopt;
    case http::HttpCondition::kHolds:
      break;
  }
  headers.emplace_back("Accept-Ranges", "bytes");
  std::string_view wanted = http::range_of(call.request, file.etag);
  if (file.forbids_resume && wanted.ends_with('-')) wanted = {};
  const http::HttpRange range = http::parse_range(wanted, bytes);
  if (range.kind != http::HttpRange::Kind::kWhole)
    headers.emplace_back("Content-Range", http::content_range(range, bytes));
  if (range.kind == http::HttpRange::Kind::kUnsatisfiable) {
    call.reply.text(416, "range not satisfiable: it starts past the end of the file",
                    std::move(headers));
    return std::nullopt;
  }
  headers.emplace_back("Content-Type", file.type);
  if (range.kind == http::HttpRange::Kind::kPart)
    return FilePart{{206, std::move(headers), range.length}, range.first};
  ResponseHead head{200, std::move(headers), bytes};
  if (!call.request.head && bytes > 0) return FilePart{std::move(head)};
  Output(call, std::move(head), counter).finish();
  return std::nullopt;
}

void send_file(Call& call, FileAnswer file, std::string_view text, Counter& counter) {
  if (const auto part = begin_file(call, std::move(file), text.size(), counter))
    send_whole(call, part->head, text.substr(part->first, *part->head.length), counter);
}

}  // namespace p2p::images
