#include "agent/fetch_json.h"

#include <algorithm>
#include <array>

#include "content/pasted_link.h"
#include "origin/url.h"

namespace p2p::agent {
namespace {

constexpr std::array<std::string_view, 4> kDemands = {"now", "background", "on_read",
                                                      "manifest"};  // by Demand

Result<engine::Source> source_of(const FetchRequest& fetch) {
  if (fetch.id) return engine::Source(engine::StoredSource{*fetch.id});
  if (!fetch.url) {
    P2P_ASSIGN(engine::LinkSource link, parse_pasted_link(fetch.link.value_or("")));
    link.local_copy = fetch.local_copy;
    return engine::Source(std::move(link));
  }
  const auto sha256 = parse_sha256(fetch.sha256);
  if (!fetch.sha256.empty() && !sha256)
    return usage_error("invalid SHA-256: expected 64 hexadecimal digits");
  const auto caller = std::make_shared<origin::Caller>(fetch.caller.value_or(origin::Caller()));
  caller->default_login = fetch.default_login;
  if (fetch.aws) {
    const auto credentials = std::make_shared<RelayedCredentials>();
    credentials->set(*fetch.aws);
    caller->credentials = credentials;
  }
  return engine::Source(engine::UrlSource{origin::without_sas(*fetch.url), sha256, caller});
}

}  // namespace

FetchRequest FetchRequest::of(const engine::Request& request, const engine::AttemptNotes& notes,
                              const std::vector<OlderSize>& older) {
  FetchRequest fetch{request, notes};
  if (const auto* const given = request.link()) {
    Link link = *given;
    add_addresses(link.trackers, std::exchange(fetch.options.trackers, {}));
    fetch.link = link.to_string();
    fetch.local_copy = given->local_copy;
  } else if (const auto* const url = std::get_if<engine::UrlSource>(&request.source)) {
    fetch.url = url->url;
    if (url->sha256) fetch.sha256 = url->sha256->hex();
    const origin::Caller caller = url->caller ? *url->caller : origin::Caller();
    if (!nlohmann::json(caller).empty()) fetch.caller = caller;
    // A detached request is written to disk.
    if (!request.detach) fetch.default_login = caller.default_login;
  } else {
    fetch.id = std::get<engine::StoredSource>(request.source).text;
  }
  if (request.demand != engine::Demand::kNow)
    fetch.demand = kDemands.at(static_cast<std::size_t>(request.demand));
  fetch.compare = request.compares();
  if (request.older) fetch.older = older;
  return fetch;
}

Result<engine::Request> FetchRequest::checked() const {
  engine::Request request = options;
  P2P_ASSIGN(request.source, source_of(*this));
  const auto* const known = std::ranges::find(kDemands, demand.empty() ? "now" : demand);
  if (known == kDemands.end())
    return usage_error(Cause::kUnsupported, "the agent does not support the requested fetch mode");
  request.demand = static_cast<engine::Demand>(known - kDemands.begin());
  if (local_copy && !local_copy->path.is_absolute())
    return usage_error("the path of a local copy must be absolute");
  for (const OlderSize& size : older.value_or(std::vector<OlderSize>()))
    if (!size.is_valid()) return limit_error("an older version has an invalid size or chunk size");
  return request;
}

Result<engine::Request> request_of(const nlohmann::json& json) {
  P2P_ASSIGN(const auto fetch, decode_json<FetchRequest>(json));
  return fetch.checked();
}

}  // namespace p2p::agent
