#include "agent/detached_urls.h"

#include <utility>

#include "absl/strings/str_split.h"
#include "agent/fetch_json.h"
#include "base/json.h"
#include "engine/attempts/driver.h"
#include "engine/cache/cache.h"
#include "net/log.h"

namespace p2p::agent {
namespace {

constexpr const char* kDetachedFile = "detached";
constexpr Duration kDetachedRetryPause = std::chrono::seconds(10);

Result<engine::Request> saved_request(const std::string& line) {
  try {
    return request_of(parse_exact(line));
  } catch (const nlohmann::json::exception&) {
    return malformed_error("its saved request is corrupt");
  }
}

}  // namespace

DetachedUrls::DetachedUrls(engine::LocalEngine& engine)
    : engine_(engine),
      file_(engine.loop(), engine.store_folder() / kDetachedFile, kMaxDetachedUrlBytes) {
  file_.load([this](std::string_view text) {
    for (const absl::string_view line : absl::StrSplit(std::string(text), '\n', absl::SkipEmpty()))
      fetches_[std::string(line)].is_saved = true;
    retry_timer_.arm(net::Loop::now());
    return Status();
  });
}

Status DetachedUrls::add(const engine::Request& request, OnAccepted done) {
  P2P_TRY(check_request(request));
  P2P_TRY(file_.readable());
  const std::string line = dump_exact(FetchRequest::of(request));
  std::size_t bytes = line.size() + 1;
  for (const auto& [other, fetch] : fetches_) bytes += other == line ? 0 : other.size() + 1;
  if (bytes > kMaxDetachedUrlBytes)
    return limit_error("the detached fetches of URLs exceed ", kMaxDetachedUrlBytes,
                       " bytes of requests; wait for some, or leave out --detach");
  fetches_[line].waiting.push_back(std::move(done));
  open(line);
  return {};
}

void DetachedUrls::open(const std::string& line) {
  auto request = saved_request(line);
  if (!request) return on_failed(line, request.error());
  request->detach = request->reads = false;
  request->is_background = true;
  engine::Events events;
  events.on_open = [this, line] { on_open(line); };
  events.on_failed = [this, line](const Error& why) { on_failed(line, why); };
  events.on_complete = [this, line](const engine::FetchProgress&) {
    fetches_.erase(line);
    save();
  };
  engine::Routes routes{.own = [this] { return Result<engine::Engine*>(&engine_); }};
  fetches_.at(line).handle = std::make_unique<engine::AttemptDriver>(
      engine_.loop(), std::move(routes), *std::move(request), std::move(events));
}

void DetachedUrls::on_open(const std::string& line) {
  Fetch& fetch = fetches_.at(line);
  if (fetch.waiting.empty()) return;
  fetch.is_saved = true;
  save([waiting = std::exchange(fetch.waiting, {}),
        id = fetch.handle->content()](const Status& saved) {
    for (const OnAccepted& done : waiting) done(saved ? Result<ContentId>(id) : saved.error());
  });
}

void DetachedUrls::on_failed(const std::string& line, const Error& why) {
  Fetch& fetch = fetches_.at(line);
  fetch.handle.reset();
  for (const OnAccepted& done : std::exchange(fetch.waiting, {})) done(why);
  if (engine_.stopping()) return;
  if (fetch.is_saved && (why.code == ErrorCode::kUnreachable || why.cause == Cause::kSourceChanged))
    return retry_timer_.arm(net::Loop::now() + kDetachedRetryPause);
  if (!fetches_.extract(line).mapped().is_saved) return;
  net::log_warn("a detached fetch failed: " + why.message);
  save();
}

void DetachedUrls::retry() {
  std::vector<std::string> due;
  for (const auto& [line, fetch] : fetches_)
    if (!fetch.handle) due.push_back(line);
  for (const std::string& line : due) open(line);
}

void DetachedUrls::save(engine::OnDone done) {
  std::string text;
  for (const auto& [line, fetch] : fetches_)
    if (fetch.is_saved) text += line + "\n";
  engine_.cache().write(file_, std::move(text), std::move(done));
}

}  // namespace p2p::agent
