#include "node/url_blob.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "content/path_rules.h"
#include "http/message.h"
#include "origin/headers.h"
#include "origin/probe.h"
#include "origin/shown_url.h"

namespace p2p::net {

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
  P2P_ASSIGN(const origin::Answer answer, origin::probe(*client, url, sha256.has_value(), stop));
  const std::string shown = origin::shown_url(url);
  if (answer.status == 401 || answer.status == 403)
    return Error{ErrorCode::kRefused,
                 absl::StrCat(shown, " is not for everybody: the server answers ", answer.status)};
  if (origin::is_unavailable(answer))
    return Error{ErrorCode::kUnreachable,
                 absl::StrCat("cannot read ", shown, ": the server answers ", answer.status,
                              "; try again later")};
  if (!origin::is_file(answer))
    return Error{ErrorCode::kUsage, absl::StrCat("there is no file at ", shown,
                                                 ": the server answers ", answer.status)};
  if (!answer.file_bytes)
    return Error{
        ErrorCode::kUsage,
        absl::StrCat("the server does not say how long ", shown,
                     " is, so it cannot be cut into chunks: fetch it by another program, and "
                     "`p2p seed` it")};
  const std::string_view tag = origin::strong_etag(answer);
  blob.config.bytes = *answer.file_bytes;
  blob.config.name = file_name_of_url(url);
  blob.config.digest = sha256;
  if (!sha256) {
    blob.config.state.etag = tag;
    blob.config.state.lacks_digest = true;
    blob.config.state.last_modified = std::string(answer.header("last-modified"));
  }
  blob.needs_credentials = origin::needs_credentials(*client, url, answer, stop);
  blob.config.client = std::move(client);
  blob.kind = sha256 ? BlobKind::kOpen : BlobKind::kUrl;
  blob.digest = sha256 ? *sha256 : url_digest(url, tag, *answer.file_bytes);
  blob.config.resumes = sha256 || !tag.empty();
  return blob;
}

}  // namespace p2p::net
