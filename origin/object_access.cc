#include "origin/object_access.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <system_error>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "origin/retry.h"
#include "origin/shown_url.h"

namespace p2p::origin {
namespace {

Status check_one_object(Client& client, Request request, const ListOptions& options) {
  request.head = true;
  P2P_ASSIGN(const auto response,
             open_with_retries(client, request, options.patience, options.stop));
  const int status = response->answer().status;
  if (status == 200) return response->read(nullptr, options.stop);
  const ErrorCode code = is_transient(status)             ? ErrorCode::kUnreachable
                         : status == 401 || status == 403 ? ErrorCode::kRefused
                                                          : ErrorCode::kUsage;
  return Error{code, absl::StrCat("cannot read ", shown_url(request.url), ": the server answers ",
                                  status, ". --except leaves an object out")};
}

}  // namespace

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
