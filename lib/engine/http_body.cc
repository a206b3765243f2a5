#include "engine/http_body.h"

#include <algorithm>
#include <atomic>

namespace p2p::engine {
namespace {

class Body : public http::HttpBody {
 public:
  Body(std::shared_ptr<Reader> reader, std::uint64_t first, std::uint64_t length)
      : reader_(std::move(reader)), first_(first), at_(first), end_(first + length) {}
  ~Body() override { reader_->cancel(number_); }

  http::HttpPull read(MutableBytes out, const std::function<void()>& wake) override {
    if (at_ == end_) return {http::HttpPull::What::kEnd};
    const auto count =
        reader_->read_present(at_, out.first(std::min<std::uint64_t>(out.size(), end_ - at_)));
    if (!count || *has_failed_) return {http::HttpPull::What::kFailed};
    // A response with an untrusted peer's bytes completes only after the check of the whole blob.
    const bool awaits_check = at_ + *count == end_ && !reader_->is_trusted(first_, end_ - first_);
    if (*count > 0 && !awaits_check) {
      at_ += *count;
      return http::HttpPull::of(*count);
    }
    reader_->wait(number_, awaits_check ? reader_->size() - 1 : at_, 1,
                  [wake, has_failed = has_failed_](const Status& ready) {
                    *has_failed = !ready;
                    wake();
                  });
    return {http::HttpPull::What::kLater};
  }

  MountPoint mount() const override { return reader_->mount(); }

 private:
  const std::shared_ptr<Reader> reader_;
  const ByteSource::Read number_ = next_read_number();
  const std::shared_ptr<std::atomic<bool>> has_failed_ = std::make_shared<std::atomic<bool>>(false);
  const std::uint64_t first_;
  std::uint64_t at_;
  const std::uint64_t end_;
};

}  // namespace

std::shared_ptr<http::HttpBody> http_body(std::shared_ptr<Reader> reader, std::uint64_t first,
                                          std::uint64_t length) {
  reader->will_read(first, length);
  return std::make_shared<Body>(std::move(reader), first, length);
}

}  // namespace p2p::engine
