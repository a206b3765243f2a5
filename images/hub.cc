#include "images/hub.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/json_depth.h"
#include "crypto/sha256.h"
#include "images/challenge.h"
#include "images/file_answer.h"
#include "origin/probe.h"

namespace p2p::images {
namespace {

using nlohmann::ordered_json;

constexpr std::string_view kPrefix = "/hf/";
constexpr int kOk = 200, kFirstError = 400, kUnauthorized = 401, kForbidden = 403, kNotFound = 404;
constexpr int kRangeNotSatisfiable = 416;
constexpr std::size_t kCommitDigits = 40;
// By it a hub says what a file is in place of leading to where it lies.
constexpr char kAccept[] = "application/vnd.xet-fileinfo+json, */*";
constexpr char kOtherStoreField[] = "xetHash";

// Clients tell by these what is wrong, and which revision they have.
constexpr std::string_view kPassedHeaders[] = {"etag",          "x-repo-commit",
                                               "x-error-code",  "x-error-message",
                                               "x-total-count", "www-authenticate"};

std::string encoded_path(std::string_view path) {
  std::string encoded;
  for (;;) {
    const std::size_t end = std::min(path.find('/'), path.size());
    encoded += url_encoded(path.substr(0, end));
    if (end == path.size()) return encoded;
    encoded.push_back('/');
    path.remove_prefix(end + 1);
  }
}

bool is_commit(std::string_view revision) {
  return revision.size() == kCommitDigits &&
         revision.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

std::string_view unquoted(std::string_view etag) {
  if (etag.starts_with("W/")) etag.remove_prefix(2);
  if (etag.size() >= 2 && etag.front() == '"' && etag.back() == '"')
    etag = etag.substr(1, etag.size() - 2);
  return etag;
}

// A browser must not take it for a page of ours.
std::string plain_type(std::string_view type) {
  if (type.starts_with("application/json")) return "application/json";
  return type.starts_with("text/") ? "text/plain; charset=utf-8" : "application/octet-stream";
}

net::HttpHeaders passed_headers(const origin::Answer& answer) {
  net::HttpHeaders headers;
  for (const auto& header : answer.headers)
    if (std::find(std::begin(kPassedHeaders), std::end(kPassedHeaders), header.first) !=
        std::end(kPassedHeaders))
      headers.push_back(header);
  return headers;
}

void remove_field(ordered_json& json) {
  if (json.is_object()) json.erase(kOtherStoreField);
  if (json.is_structured())
    for (ordered_json& item : json) remove_field(item);
}

}  // namespace

std::string without_other_store(std::string text) {
  if (text.find(kOtherStoreField) == std::string::npos || is_nested_too_deeply(text)) return text;
  ordered_json json = ordered_json::parse(text, nullptr, false);
  if (json.is_discarded()) return text;
  remove_field(json);
  return json.dump();
}

// What the hub says of a file.
struct Hub::File {
  origin::Answer answer;
  origin::Request request;  // by which it is read
  std::string commit;       // its revision
  std::optional<LfsPointer> large;
  bool is_closed = false;
};

origin::Request Hub::request(const std::string& path, const std::string& authorization) const {
  origin::Request request{url_ + "/" + path};
  if (!authorization.empty()) request.headers.emplace_back("Authorization", authorization);
  return request;
}

void Hub::record(int status) const {
  origin::is_unavailable({.status = status})
      ? upstream_.on_failure(absl::StrCat("it responds with status ", status))
      : upstream_.on_success();
}

void Hub::record(const Error& failure) const {
  if (source_->waiting().has_ended()) return;
  upstream_.on_failure(failure.code == ErrorCode::kInterrupted ? "the request timed out"
                                                               : failure.message);
}

Result<origin::Client::Whole> Hub::get(const origin::Request& request, Time until) const {
  auto whole = client_->get(request, kMaxHubAnswerBytes, source_->waiting().stop_at(until));
  whole ? record(whole->answer.status) : record(whole.error());
  return whole;
}

Result<Hub::File> Hub::look(const HubPath& path, const std::string& authorization,
                            Time until) const {
  File file;
  file.request = request(absl::StrCat(encoded_path(path.repository), "/resolve/",
                                      url_encoded(path.revision), "/", encoded_path(path.file)),
                         authorization);
  origin::Request question = file.request;
  question.headers.emplace_back("Accept", kAccept);
  question.headers.emplace_back("Range", "bytes=0-0");
  // The whole file comes where ranges are not understood: what it is, is known before that.
  bool is_known = false;
  std::size_t left = kMaxPointerBytes;
  // A hub describes a large file in its redirect to the CDN. The first description counts.
  const auto describe = [&file](const origin::Answer& answer) {
    if (file.commit.empty()) file.commit = answer.header("x-repo-commit");
    const auto digest = parse_sha256(unquoted(answer.header("x-linked-etag")));
    std::uint64_t bytes = 0;
    if (!file.large && digest &&
        absl::SimpleAtoi(std::string(answer.header("x-linked-size")), &bytes))
      file.large = LfsPointer{*digest, bytes};
  };
  const auto asked = client_->perform(question,
                                      {[&](const origin::Answer& answer) -> Status {
                                         file.answer = answer;
                                         is_known = true;
                                         return {};
                                       },
                                       [&](ByteView bytes) -> Status {
                                         if (bytes.size() > left)
                                           return Error{ErrorCode::kLimit, "that is enough"};
                                         left -= bytes.size();
                                         return {};
                                       },
                                       describe},
                                      source_->waiting().stop_at(until));
  if (!is_known) return asked.error();
  if (file.answer.status == kRangeNotSatisfiable) file.answer.status = kOk;  // an empty file
  if (file.answer.status >= kFirstError) return file;
  describe(file.answer);
  const bool is_from_cdn = file.answer.header("x-repo-commit").empty();
  if (file.commit.empty() || (is_from_cdn && !file.large))
    P2P_TRY(look_at_pointer(path, file, until));
  return file;
}

Status Hub::look_at_pointer(const HubPath& path, File& file, Time until) const {
  const auto authorization =
      std::find_if(file.request.headers.begin(), file.request.headers.end(),
                   [](const auto& header) { return header.first == "Authorization"; });
  const std::string caller =
      authorization == file.request.headers.end() ? "" : authorization->second;
  const std::string revision = url_encoded(path.revision);
  const auto pointer = client_->get(request(absl::StrCat(encoded_path(path.repository), "/raw/",
                                                         revision, "/", encoded_path(path.file)),
                                            caller),
                                    kMaxPointerBytes, source_->waiting().stop_at(until));
  if (!pointer && pointer.error().code != ErrorCode::kLimit) return pointer.error();
  if (pointer && !file.large && origin::is_unavailable(pointer->answer))
    return Error{ErrorCode::kUnreachable,
                 absl::StrCat("the hub responds with status ", pointer->answer.status,
                              " when asked for the file's SHA-256")};
  if (pointer && !file.large && pointer->answer.status == kOk)
    file.large = parse_lfs_pointer(text_of(pointer->body));
  if (is_commit(path.revision)) {
    file.commit = path.revision;
    return {};
  }
  const bool has_kind =
      path.repository.starts_with("datasets/") || path.repository.starts_with("spaces/");
  const auto info = get(request(absl::StrCat("api/", has_kind ? "" : "models/",
                                             encoded_path(path.repository), "/revision/", revision),
                                caller),
                        until);
  if (!info) return info.error();
  if (is_nested_too_deeply(text_of(info->body)))
    return Error{ErrorCode::kMalformed, "the hub's response is nested too deeply"};
  const auto json = ordered_json::parse(text_of(info->body), nullptr, false);
  if (json.is_object() && json.contains("sha") && json["sha"].is_string() &&
      is_commit(json["sha"].get<std::string>()))
    file.commit = json["sha"].get<std::string>();
  return {};
}

void Hub::send_small(const net::HttpRequest& request, const File& file, net::HttpReply reply,
                     Time until) const {
  const auto whole = get(file.request, until);
  if (!whole) return reply.text(502, whole.error().message);
  if (whole->answer.status != kOk)
    return reply.send(whole->answer.status, plain_type(whole->answer.header("content-type")),
                      std::string(text_of(whole->body)), passed_headers(whole->answer));
  const auto text = std::make_shared<const std::string>(text_of(whole->body));
  // The branch may have moved since look(), and clients cache a file under its commit.
  const std::string commit(whole->answer.header("x-repo-commit"));
  send_file(request, std::move(reply),
            {plain_type(whole->answer.header("content-type")),
             std::string(whole->answer.header("etag")),
             text->size(),
             {{"X-Repo-Commit", commit.empty() ? file.commit : commit}},
             [text, counter = counter_](std::uint64_t first, std::uint64_t length) {
               counter->add_bytes(length);
               return text_body(text, first, length);
             }});
}

void Hub::send_large(const net::HttpRequest& request, const HubPath& path, File file,
                     net::HttpReply reply, Time until) const {
  const std::string name =
      absl::StrCat(url_.substr(url_.find("://") + 3), "/", path.repository, "/", path.file);
  const std::string there = file.request.url;
  const LfsPointer large = *file.large;
  std::shared_ptr<engine::Reader> readable;
  if (!request.head) {
    auto opened = source_->waiting().open(
        {large.digest, large.bytes, std::move(file.request), name, file.is_closed}, until,
        [counter = counter_, name] { counter->add_hit(name); });
    const bool fits = opened && (*opened)->size() == large.bytes;
    if (!fits) {
      const std::string why =
          opened ? "it has another length than its hub says" : opened.error().message;
      counter_->refused(name, request.remote.address, {Refusal::kFailed, why});
      const ErrorCode code = opened ? ErrorCode::kMalformed : opened.error().code;
      if (code == ErrorCode::kCorrupt) return reply.text(502, why);
      // A redirect would bypass the check of a first part that the client keeps, or of a file that
      // is slow to open because it has failed before.
      const bool lacks_room = code == ErrorCode::kDiskFull || code == ErrorCode::kLimit;
      if (const std::lock_guard lock(mutex_);
          (request.has("range") || !lacks_room) && sent_unchecked_.find(large.digest) != nullptr)
        return reply.text(503, "the file cannot be verified now: " + why);
      // The client can still have it from there.
      return reply.text(302, "it cannot be read here: " + why, {{"Location", there}});
    }
    readable = *std::move(opened);
    if (const std::lock_guard lock(mutex_); !readable->was_checked())
      sent_unchecked_.put(large.digest, true);
  }
  counter_->answered(name, request.remote.address, false);
  const std::string etag = absl::StrCat("\"", large.digest.hex(), "\"");
  send_file(request, std::move(reply),
            {"application/octet-stream",
             etag,
             large.bytes,
             {{"X-Repo-Commit", file.commit},
              {"X-Linked-ETag", etag},
              {"X-Linked-Size", absl::StrCat(large.bytes)}},
             [readable, counter = counter_](std::uint64_t first, std::uint64_t length) {
               return counted_body(engine::http_body(readable, first, length), counter);
             },
             readable && readable->had_mismatch()});
}

void Hub::answer_file(const net::HttpRequest& request, const HubPath& path,
                      net::HttpReply reply) const {
  const Time until = net::Loop::now() + kHubTime;
  const std::string authorization(request.header("authorization"));
  // What everybody may have is shared with everybody: so the first question is without credentials.
  auto file = look(path, "", until);
  const int status = file ? file->answer.status : 0;
  if (!authorization.empty() &&
      (status == kUnauthorized || status == kForbidden || status == kNotFound)) {
    file = look(path, authorization, until);
    if (file) file->is_closed = true;
  }
  file ? record(file->answer.status) : record(file.error());
  if (!file) return reply.text(502, file.error().message);
  if (file->answer.status >= kFirstError)
    return reply.text(file->answer.status,
                      absl::StrCat("the hub answers ", file->answer.status, " for this file"),
                      passed_headers(file->answer));
  if (file->large) return send_large(request, path, *std::move(file), std::move(reply), until);
  send_small(request, *file, std::move(reply), until);
}

void Hub::pass(const net::HttpRequest& request, std::string_view path, net::HttpReply reply) const {
  origin::Request question = this->request(
      absl::StrCat(encoded_path(path), request.query.empty() ? "" : "?", request.query),
      std::string(request.header("authorization")));
  const auto got = get(question, net::Loop::now() + kHubTime);
  if (!got) return reply.text(502, got.error().message);
  net::HttpHeaders headers = passed_headers(got->answer);
  // Long lists go on at another address, which is to be asked here too.
  const std::string_view link = got->answer.header("link");
  const std::string start = absl::StrCat("<", url_, "/");
  if (link.starts_with(start) && link.find("rel=\"next\"") != link.npos)
    headers.emplace_back(
        "Link", absl::StrCat("<http://", std::string(request.header("host")), std::string(kPrefix),
                             std::string(link.substr(start.size()))));
  const std::string type = plain_type(got->answer.header("content-type"));
  std::string text(text_of(got->body));
  if (type == "application/json") text = without_other_store(std::move(text));
  counter_->add_bytes(request.head ? 0 : text.size());
  reply.send(got->answer.status, type, std::move(text), std::move(headers));
}

void Hub::answer(const net::HttpRequest& request, net::HttpReply reply) const {
  const std::string_view path = std::string_view(request.path).substr(kPrefix.size());
  if (!is_safe_hub_path(path))
    return reply.text(400, "a path at the hub has no '.' or '..' segment and no leading slash");
  if (const auto file = parse_hub_path(path); file && !path.starts_with("api/"))
    return answer_file(request, *file, std::move(reply));
  if (path.starts_with("api/") || path.find("/raw/") != path.npos)
    return pass(request, path, std::move(reply));
  reply.text(404, "there is /hf/REPO/resolve/REVISION/PATH, /hf/REPO/raw/... and /hf/api/...");
}

}  // namespace p2p::images
