#include "origin/listing.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/time/time.h"
#include "origin/document.h"
#include "origin/headers.h"
#include "origin/object_checksums.h"
#include "origin/retry.h"
#include "origin/url.h"
#include "os/on_threads.h"

namespace p2p::origin {
namespace {

// HEAD would not do: S3 allows it to a caller who lacks the object's KMS key.
Status check_one_object(Client& client, const Listing& listing, const Object& object,
                        const ListOptions& options) {
  const Request request = listing.request_for(object);
  const std::string advice = listing.is_folder ? ". Use --except to skip this object" : "";
  const auto probed = get_first_byte(client, request, options.timeout, options.stop);
  if (!probed) {
    const Error& why = probed.error();
    return why.code == ErrorCode::kRefused ? why.reworded(why.message + advice) : why;
  }
  const Answer& answer = probed->answer;
  if (is_file(answer))
    return listing.checksums ? listing.checksums->on_response(object, answer) : Status();
  return Error{error_code_for_status(answer.status),
               absl::StrCat("cannot read ", shown_url(request.url),
                            ": the server responded with status ", answer.status,
                            is_transient(answer.status) ? "; " + advice_on_busy(answer) : advice),
               cause_of_status(answer.status)};
}

}  // namespace

std::string encode_path(std::string_view path) {
  constexpr std::string_view kPlain = "/-._~";
  std::string encoded;
  for (const char each : path) {
    const auto byte = static_cast<unsigned char>(each);
    if (absl::ascii_isalnum(byte) || kPlain.find(each) != kPlain.npos)
      encoded += each;
    else
      absl::StrAppendFormat(&encoded, "%%%02X", byte);
  }
  return encoded;
}

std::int64_t seconds_of_date(const std::string& date) {
  absl::Time time;
  if (!absl::ParseTime("%a, %d %b %E4Y %H:%M:%S GMT", date, &time, nullptr)) return 0;
  return std::max<std::int64_t>(absl::ToUnixSeconds(time), 0);
}

std::string http_date(std::int64_t seconds) {
  return absl::FormatTime("%a, %d %b %Y %H:%M:%S GMT", absl::FromUnixSeconds(seconds),
                          absl::UTCTimeZone());
}

Request Listing::request_for(const Object& object) const {
  Request one = request;
  one.url += encode_path(object.path);
  one.key += object.path;
  one.version = object.state.etag;
  return one;
}

Error Listing::on_failed(const Object& object, Error why) const {
  if (has_access_by_object && why.cause == Cause::kNotFound)
    why = {ErrorCode::kCorrupt, "a listed object is gone: " + why.message, Cause::kSourceChanged};
  const std::lock_guard lock(stale->mutex);
  if (why.cause == Cause::kSourceChanged) stale->paths.insert(object.path);
  return why;
}

std::set<std::string> Listing::stale_paths() const {
  const std::lock_guard lock(stale->mutex);
  return stale->paths;
}

void Redirects::set(const Object& object, std::string url) {
  const std::lock_guard lock(mutex_);
  urls_.put(object.path, std::move(url));
}

std::string Redirects::find(const Object& object) const {
  const std::lock_guard lock(mutex_);
  const std::string* const url = urls_.find(object.path);
  return url != nullptr ? *url : "";
}

// A connection that fails after a listing suggests a restart, which also brings status 503.
Status probe_object(Client& client, const Listing& listing, const Object& object,
                    const ListOptions& options) {
  Retries retries(while_server_restarts(options.timeout));
  Status allowed = check_one_object(client, listing, object, options);
  if (allowed || !is_connection_failure(allowed.error())) return allowed;

  while (!allowed && allowed.error().code == ErrorCode::kUnreachable && retries.wait(options.stop))
    allowed = check_one_object(client, listing, object, options);
  return allowed;
}

Status for_each_object(const Listing& listing, const std::vector<std::size_t>& objects,
                       unsigned connections, const std::function<Status(std::size_t)>& request) {
  std::mutex mutex;
  Status outcome;
  for_each_index(connections, objects.size(), [&](std::size_t i) {
    const Status done = request(objects[i]);
    if (done) return true;

    const Error why = listing.on_failed(listing.objects[objects[i]], done.error());
    const std::lock_guard lock(mutex);
    if (outcome || outcome.error().cause == Cause::kSourceChanged) outcome = why;
    return why.cause == Cause::kSourceChanged;
  });
  return outcome;
}

}  // namespace p2p::origin
