#include "origin/listing.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <system_error>
#include <thread>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "origin/document.h"
#include "origin/headers.h"
#include "origin/retry.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

// HEAD would not do: S3 allows it to a caller who lacks the object's KMS key.
Status check_one_object(Client& client, const Request& request, const ListOptions& options) {
  constexpr char kAdvice[] = ". Use --except to skip this object";
  const auto probed = get_first_byte(client, request, options.timeout, options.stop);
  if (!probed) {
    const Error& why = probed.error();
    return why.code == ErrorCode::kRefused ? why.reworded(why.message + kAdvice) : why;
  }
  const Answer& answer = probed->answer;
  if (is_file(answer)) return {};
  return Error{error_code_for_status(answer.status),
               absl::StrCat("cannot read ", shown_url(request.url),
                            ": the server responded with status ", answer.status,
                            is_transient(answer.status) ? "; " + advice_on_busy(answer) : kAdvice),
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

Request Listing::request_for(const Object& object) const {
  Request one = request;
  one.url += encode_path(object.path);
  return one;
}

Status check_object_access(Client& client, const Listing& listing, unsigned connections,
                           const ListOptions& options) {
  const std::size_t count = listing.objects.size();
  std::atomic<std::size_t> next = 0;
  std::mutex mutex;
  Status outcome;
  const auto check = [&] {
    for (std::size_t i = next++; i < count; i = next++) {
      const Object& object = listing.objects[i];
      if (object.bytes() == 0) continue;
      Status allowed = check_one_object(client, listing.request_for(object), options);
      if (allowed) continue;
      next = count;
      const std::lock_guard lock(mutex);
      if (outcome) outcome = std::move(allowed);
    }
  };
  std::vector<std::jthread> threads;
  try {
    while (threads.size() + 1 < std::min<std::size_t>(connections, count))
      threads.emplace_back(check);
  } catch (const std::system_error&) {
    // The threads that have started do the work.
  }
  check();
  threads.clear();
  return outcome;
}

}  // namespace p2p::origin
