#include "images/file_answer.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace p2p::images {
namespace {

class TextBody : public net::HttpBody {
 public:
  TextBody(std::shared_ptr<const std::string> text, std::uint64_t first, std::uint64_t length)
      : text_(std::move(text)), left_(std::string_view(*text_).substr(first, length)) {}
  net::HttpPull read(MutableBytes out, const std::function<void()>&) override {
    if (left_.empty()) return {net::HttpPull::What::kEnd};
    const std::size_t count = std::min(out.size(), left_.size());
    std::memcpy(out.data(), left_.data(), count);
    left_.remove_prefix(count);
    return net::HttpPull::of(count);
  }

 private:
  const std::shared_ptr<const std::string> text_;
  std::string_view left_;
};

}  // namespace

std::shared_ptr<net::HttpBody> text_body(std::shared_ptr<const std::string> text,
                                         std::uint64_t first, std::uint64_t length) {
  return std::make_shared<TextBody>(std::move(text), first, length);
}

void send_file(const net::HttpRequest& request, net::HttpReply reply, FileAnswer file) {
  net::HttpHeaders headers = std::move(file.more);
  if (!file.etag.empty()) headers.emplace_back("ETag", file.etag);
  switch (net::check_conditions(request, file.etag)) {
    case net::HttpCondition::kFailed:
      return reply.text(412, "it is not the one that If-Match names");
    case net::HttpCondition::kNotModified:
      return reply.send(304, "", "", std::move(headers));
    case net::HttpCondition::kHolds:
      break;
  }
  const auto body = [&](std::uint64_t first, std::uint64_t length) {
    return request.head ? text_body(std::make_shared<std::string>(), 0, 0)
                        : file.body(first, length);
  };
  headers.emplace_back("Accept-Ranges", "bytes");
  std::string_view wanted = net::range_of(request, file.etag);
  if (file.forbids_resume && wanted.ends_with('-')) wanted = {};
  const net::HttpRange range = net::parse_range(wanted, file.bytes);
  if (range.kind != net::HttpRange::Kind::kWhole)
    headers.emplace_back("Content-Range", net::content_range(range, file.bytes));
  if (range.kind == net::HttpRange::Kind::kUnsatisfiable)
    return reply.text(416, "the range begins past the end", std::move(headers));
  headers.emplace_back("Content-Type", file.type);
  if (range.kind == net::HttpRange::Kind::kWhole)
    return reply.stream(200, std::move(headers), file.bytes, body(0, file.bytes));
  reply.stream(206, std::move(headers), range.length, body(range.first, range.length));
}

}  // namespace p2p::images
