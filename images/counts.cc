#include "images/counts.h"

#include "engine/report.h"

namespace p2p::images {
namespace {

class CountedBody : public net::HttpBody {
 public:
  CountedBody(std::shared_ptr<net::HttpBody> body, std::shared_ptr<Counter> counter)
      : body_(std::move(body)), counter_(std::move(counter)) {}
  net::HttpPull read(MutableBytes out, const std::function<void()>& wake) override {
    const net::HttpPull pulled = body_->read(out, wake);
    if (pulled.what == net::HttpPull::What::kBytes) counter_->add_bytes(pulled.bytes);
    return pulled;
  }
  MountPoint mount() const override { return body_->mount(); }

 private:
  const std::shared_ptr<net::HttpBody> body_;
  const std::shared_ptr<Counter> counter_;
};

}  // namespace

std::shared_ptr<net::HttpBody> counted_body(std::shared_ptr<net::HttpBody> body,
                                            std::shared_ptr<Counter> counter) {
  return std::make_shared<CountedBody>(std::move(body), std::move(counter));
}

ImageRequest Counter::last(const std::string& image) const {
  const ImageRequest* known = images_.find(image);
  ImageRequest request = known ? *known : ImageRequest();
  request.image = image;
  return request;
}

void Counter::add_request() {
  const std::lock_guard lock(mutex_);
  ++counts_.requests;
}

void Counter::add_hit(const std::string& image) {
  const std::lock_guard lock(mutex_);
  ++counts_.hits;
  ImageRequest request = last(image);
  ++request.hits;
  images_.put(image, std::move(request));
}

void Counter::add_bytes(std::uint64_t bytes) {
  const std::lock_guard lock(mutex_);
  counts_.bytes += bytes;
}

void Counter::answered(const std::string& image, const IpAddress& from, bool is_remembered) {
  const std::lock_guard lock(mutex_);
  ImageRequest request = last(image);
  request.from = from;
  ++request.answers;
  request.answered = engine::wall_clock_seconds();
  request.is_remembered = is_remembered;
  images_.put(image, std::move(request));
}

void Counter::refused(const std::string& image, const IpAddress& from, const Refused& why) {
  const std::lock_guard lock(mutex_);
  ++counts_.refusals[static_cast<std::size_t>(why.reason)];
  if (image.empty()) return;
  ImageRequest request = last(image);
  request.from = from;
  request.refused = engine::wall_clock_seconds();
  request.refusal = why.reason;
  request.why = why.why.substr(0, net::ServiceHealth::kMaxReasonBytes);
  images_.put(image, std::move(request));
}

MirrorCounts Counter::snapshot() const {
  const std::lock_guard lock(mutex_);
  MirrorCounts counts = counts_;
  images_.for_each([&](const ImageRequest& request) { counts.images.push_back(request); });
  return counts;
}

}  // namespace p2p::images
