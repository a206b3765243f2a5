#include "node/url_blob.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "content/path_rules.h"
#include "http/message.h"
#include "origin/shown_url.h"

namespace p2p::net {
namespace {

// Some servers answer no HEAD, and presigned URLs are good for GET alone: then a GET tells, of
// which the body is not read.
Result<origin::Answer> ask(origin::Client& client, origin::Request request,
                           const std::stop_token& stop) {
  request.head = true;
  auto answer = client.perform(request, {}, stop);
  if (answer && answer->status / 100 == 2 && answer->file_bytes) return answer;
  request.head = false;
  std::optional<origin::Answer> heard;
  origin::Receiver receiver;
  receiver.on_answer = [&heard](const origin::Answer& each) -> Status {
    heard = each;
    return Error{ErrorCode::kInterrupted, "its headers were all that was wanted"};
  };
  answer = client.perform(request, receiver, stop);
  if (heard) return *std::move(heard);
  return answer;
}

}  // namespace

bool is_url(std::string_view text) {
  const absl::string_view begin(text.data(), std::min<std::size_t>(text.size(), 8));
  return absl::StartsWithIgnoreCase(begin, "http://") || absl::EqualsIgnoreCase(begin, "https://");
}

std::string file_name_of_url(std::string_view url) {
  url = url.substr(0, url.find_first_of("?#"));
  const std::size_t host = url.find("://") + 3;
  const std::size_t slash = url.rfind('/');
  const auto name =
      slash == url.npos || slash < host ? std::nullopt : percent_decoded(url.substr(slash + 1));
  return name && check_name(*name) ? *name : "download";
}

Result<UrlBlob> look_at_url(std::shared_ptr<origin::Client> client, const std::string& url,
                            const std::optional<Sha256>& sha256, const std::stop_token& stop) {
  UrlBlob blob;
  blob.config.origin.url = url;
  P2P_ASSIGN(const origin::Answer answer, ask(*client, blob.config.origin, stop));
  const std::string shown = origin::shown_url(url);
  if (answer.status == 401 || answer.status == 403)
    return Error{ErrorCode::kRefused,
                 absl::StrCat(shown, " is not for everybody: the server answers ", answer.status)};
  if (answer.status / 100 == 5 || answer.status == 408 || answer.status == 429)
    return Error{ErrorCode::kUnreachable,
                 absl::StrCat("cannot read ", shown, ": the server answers ", answer.status,
                              "; try again later")};
  if (answer.status / 100 != 2)
    return Error{ErrorCode::kUsage, absl::StrCat("there is no file at ", shown,
                                                 ": the server answers ", answer.status)};
  if (!answer.file_bytes)
    return Error{
        ErrorCode::kUsage,
        absl::StrCat("the server does not say how long ", shown,
                     " is, so it cannot be cut into chunks: fetch it by another program, and "
                     "`p2p seed` it")};
  const std::string_view tag = answer.header("etag");
  const bool is_strong = tag.size() > 2 && tag.front() == '"';
  blob.config.bytes = *answer.file_bytes;
  blob.config.name = file_name_of_url(url);
  blob.config.digest = sha256;
  if (!sha256) {
    blob.config.state.etag = std::string(is_strong ? tag : "");
    blob.config.state.last_modified = std::string(answer.header("last-modified"));
  }
  blob.config.client = std::move(client);
  blob.kind = sha256 ? BlobKind::kOpen : BlobKind::kUrl;
  blob.digest = sha256 ? *sha256 : url_digest(url, tag, *answer.file_bytes);
  blob.is_shared = sha256 || is_strong;
  blob.config.resumes = blob.is_shared;
  return blob;
}

}  // namespace p2p::net
