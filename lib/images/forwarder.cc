#include "images/forwarder.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "crypto/sha256.h"

namespace p2p::images {
namespace {

// RFC 9110, 7.6.1, and the framing, which each connection does anew.
constexpr std::string_view kHopHeaders[] = {
    "connection", "keep-alive",        "proxy-connection", "proxy-authenticate",  "te",
    "trailer",    "transfer-encoding", "upgrade",          "proxy-authorization", "content-length"};
// Cookies belong to the mirror's address. Bodies must come uncompressed to be checked.
constexpr std::string_view kOwnRequestHeaders[] = {"host", "expect", "cookie", "accept-encoding"};
// These would set a browser's policy for the mirror's address.
constexpr std::string_view kOwnResponseHeaders[] = {
    "set-cookie", "alt-svc", "strict-transport-security", "content-security-policy",
    "x-content-type-options"};

http::HttpHeaders end_to_end(http::HttpHeaders headers, std::span<const std::string_view> own) {
  std::vector<std::string> named;
  for (const auto& [name, value] : headers)
    if (name == "connection")
      for (const absl::string_view option : absl::StrSplit(value, ','))
        named.push_back(absl::AsciiStrToLower(absl::StripAsciiWhitespace(option)));
  std::erase_if(headers, [&](const auto& each) {
    using std::ranges::count;
    return count(kHopHeaders, each.first) + count(own, each.first) + count(named, each.first) > 0;
  });
  return headers;
}

std::optional<std::uint64_t> body_length(const origin::Answer& answer) {
  std::uint64_t length = 0;
  if (!answer.header("transfer-encoding").empty() ||
      !absl::SimpleAtoi(std::string(answer.header("content-length")), &length))
    return std::nullopt;
  return length;
}

bool is_whole_file(const origin::Answer& answer) {
  if (answer.status != 206) return answer.status == 200;
  return answer.file_bytes &&
         answer.header("content-range") ==
             http::content_range({http::HttpRange::Kind::kPart, 0, *answer.file_bytes},
                                 *answer.file_bytes);
}

}  // namespace

origin::Request forwarded_request(const http::HttpRequest& request, std::string url) {
  origin::Request forwarded{std::move(url), request.head,
                            end_to_end(request.headers, kOwnRequestHeaders)};
  forwarded.method = request.method;
  if (!request.method.empty()) forwarded.body = request.body;
  return forwarded;
}

std::string UrlMap::apply(std::string_view url, std::string_view host) const {
  const bool is_absolute = url.starts_with(upstream + from);
  if (!is_absolute && (!url.starts_with(from) || url.starts_with("//"))) return std::string(url);
  url.remove_prefix((is_absolute ? upstream.size() : 0) + from.size());
  std::string mapped = is_absolute && !host.empty() ? "http://" + std::string(host) : "";
  mapped.append(to).append(url);
  if (!parameter.empty()) mapped.append(url.find('?') == url.npos ? "?" : "&").append(parameter);
  return mapped;
}

std::string UrlMap::apply_to_links(std::string_view links, std::string_view host) const {
  std::string mapped;
  for (;;) {
    const std::size_t open = links.find('<'), close = links.find('>', open);
    if (close == links.npos) return mapped.append(links);
    mapped.append(links.substr(0, open + 1));
    mapped.append(apply(links.substr(open + 1, close - open - 1), host));
    links.remove_prefix(close);
  }
}

http::HttpHeaders forwarded_headers(const origin::Answer& answer, const UrlMap& urls,
                                    std::string_view host) {
  http::HttpHeaders headers = end_to_end(answer.headers, kOwnResponseHeaders);
  std::erase_if(headers,
                [](const auto& each) { return each.first.starts_with("access-control-"); });
  for (auto& [name, value] : headers) {
    if (name == "location") value = urls.apply(value, host);
    if (name == "link") value = urls.apply_to_links(value, host);
  }
  if (answer.header("content-type").empty())
    headers.emplace_back("content-type", "application/octet-stream");
  // A browser must not run the upstream's pages as the mirror's own.
  headers.emplace_back("content-security-policy", "sandbox");
  return headers;
}

Status Forwarder::read_limited(origin::Response& response,
                               const std::function<Status(ByteView)>& on_bytes,
                               const std::stop_token& stop) const {
  net::BlockingThrottle throttle(limits_.bandwidth);
  ++*limits_.connections;
  Status read = response.read(
      [&](ByteView bytes) -> Status {
        if (!throttle.receive(bytes.size(), stop)) return interrupted_error("interrupted");
        return on_bytes(bytes);
      },
      stop);
  --*limits_.connections;
  return read;
}

// The last byte waits for the check, since a client may take a file of full length for complete.
Status Forwarder::stream_checked(Call& call, origin::Response& response, const Sha256& digest,
                                 Output& output) const {
  Sha256Hasher hasher;
  Bytes held;
  const auto pass = [&](ByteView bytes) -> Status {
    if (bytes.empty()) return {};
    hasher.update(bytes);
    held.insert(held.end(), bytes.begin(), bytes.end() - 1);
    P2P_TRY(output.write(held));
    held.assign(1, bytes.back());
    return {};
  };
  P2P_TRY(read_limited(response, pass, call.stop));
  if (hasher.finish() != digest)
    return corrupt_error("digest mismatch in the upstream's file: expected sha256:" + digest.hex());
  return output.write(held);
}

Status Forwarder::relay(Call& call, origin::Response& response, const Relay& how) const {
  counter_->add(&MirrorCounts::forwarded);
  const origin::Answer& answer = response.answer();
  ResponseHead head{answer.status, forwarded_headers(answer, how.urls, call.request.header("host")),
                    body_length(answer)};
  if (how.edit_headers) how.edit_headers(head.headers);
  Output output(call, head, *counter_);
  Status read;
  if (call.request.head) {
    // The response has no body.
  } else if (how.digest && is_whole_file(answer)) {
    read = stream_checked(call, response, *how.digest, output);
  } else {
    std::optional<Buffer> buffer;
    if (how.on_whole && answer.status == 200) buffer.emplace(kMaxRelayedWholeBytes);
    const auto pass = [&](ByteView bytes) -> Status {
      if (buffer && buffer->append(bytes)) return {};
      if (buffer) P2P_TRY(output.write(bytes_of(*buffer->text())));
      buffer.reset();
      return output.write(bytes);
    };
    read = how.digest ? read_limited(response, pass, call.stop) : response.read(pass, call.stop);
    if (read && buffer) {
      send_whole(call, head, *how.on_whole(buffer->text()), *counter_);
      return {};
    }
  }
  if (read) output.finish();
  return output.has_begun() ? Status() : read;
}

}  // namespace p2p::images
