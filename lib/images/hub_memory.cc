#include "images/hub_memory.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "engine/report.h"

namespace p2p::images {
namespace {

constexpr std::string_view kRememberedHeaders[] = {
    "content-type",  "etag",          "link",         "x-repo-commit",
    "x-linked-etag", "x-linked-size", "x-error-code", "x-error-message"};
constexpr char kCommitHeader[] = "x-repo-commit";

bool is_remembered_header(std::string_view name) {
  return std::ranges::count(kRememberedHeaders, name) > 0;
}

}  // namespace

std::string HubMemory::name_of(const HubPath& path) const {
  const std::string name = absl::StrCat(hub_, "/", path.repository, "/", path.file);
  return http::decode_url(name).value_or(name);
}

// Clients differ in how they encode a path.
std::string HubMemory::record_name(const HubPath& path, const std::string& commit) const {
  return absl::StrCat(name_of(path), "@", commit);
}

std::string HubMemory::branch_name(const std::string& repository,
                                   const std::string& revision) const {
  return absl::StrCat(hub_, "/", repository, "@", revision);
}

void HubMemory::remember(const std::string& name, const std::string& blob_name,
                         const HubResponse& response, bool is_fixed) {
  agent::NameRecord record{response.digest, response.bytes, engine::wall_clock_seconds()};
  record.is_fixed = is_fixed;
  record.fields["status"] = absl::StrCat(response.status);
  std::size_t bytes = name.size();
  for (const auto& [key, value] : response.headers)
    if (is_remembered_header(key) && record.fields.emplace(key, value).second)
      bytes += key.size() + value.size();
  if (bytes > kMaxHubRecordBytes) return;
  if (response.body && response.bytes > 0)
    parts_.waiting->keep({response.digest, response.bytes, {}, blob_name}, response.body);
  parts_.waiting->remember(name, std::move(record));
}

void HubMemory::remember_file(const HubPath& path, const std::string& commit,
                              const HubResponse& response) {
  if (!is_commit(commit)) return;
  remember_revision(path.repository, path.revision, commit);
  {
    const std::string key = path.repository + "@" + commit;
    const std::size_t hash = std::hash<std::string>()(path.file);
    const std::lock_guard lock(mutex_);
    if (files_.find(key) == nullptr) files_.put(key, std::make_shared<std::set<std::size_t>>());
    std::set<std::size_t>& files = **files_.find(key);
    if (files.size() == kMaxRememberedFiles && !files.contains(hash)) return;
    files.insert(hash);
  }
  remember(record_name(path, commit), name_of(path), response, true);
}

void HubMemory::remember_revision(const std::string& repository, const std::string& revision,
                                  const std::string& commit) {
  if (is_commit(revision) || !is_commit(commit)) return;
  remember(branch_name(repository, revision), "", {200, {{kCommitHeader, commit}}}, false);
}

void HubMemory::remember_api(const std::string& request, const HubResponse& response) {
  const std::string name = absl::StrCat(hub_, "/", request);
  remember(name, name.substr(0, name.find_first_of("? ")), response, false);
}

void HubMemory::withdraw(const std::string& name) {
  if (name.size() <= kMaxHubRecordBytes)
    parts_.waiting->remember(name, agent::NameRecord::withdrawal(engine::wall_clock_seconds()));
}

void HubMemory::withdraw_revision(const std::string& repository, const std::string& revision) {
  if (!revision.empty() && !is_commit(revision)) withdraw(branch_name(repository, revision));
}

void HubMemory::withdraw_api(const std::string& request) {
  withdraw(absl::StrCat(hub_, "/", request));
}

std::optional<agent::NameRecord> HubMemory::look_up(const std::string& name) {
  return parts_.waiting->look_up(name, net::Loop::now() + kOutageSearchTime);
}

std::optional<HubMemory::Recalled> HubMemory::recall(const std::string& name) {
  const auto record = look_up(name);
  if (!record || !record->fields.contains("status")) return std::nullopt;
  Recalled recalled{
      {record->fields.at("status") == "200" ? 200 : 404, {}, record->digest, record->bytes},
      record->is_fixed ? "" : name,
      record->told};
  for (const auto& [key, value] : record->fields)
    if (is_remembered_header(key)) recalled.response.headers.emplace_back(key, value);
  return recalled;
}

std::optional<HubMemory::Recalled> HubMemory::recall_file(const HubPath& path) {
  if (is_commit(path.revision)) return recall(record_name(path, path.revision));
  if (!parts_.serves_remembered_tags) return std::nullopt;
  const auto branch = recall(branch_name(path.repository, path.revision));
  if (!branch || branch->response.headers.empty()) return std::nullopt;
  auto file = recall(record_name(path, branch->response.headers.front().second));
  if (!file) return std::nullopt;
  return Recalled{std::move(file->response), branch->movable_name, branch->told};
}

std::optional<HubMemory::Recalled> HubMemory::recall_api(const std::string& request,
                                                         const HubApiPath& path) {
  if (!parts_.serves_remembered_tags) return std::nullopt;
  auto response = recall(absl::StrCat(hub_, "/", request));
  if (!response || path.revision.empty() || is_commit(path.revision)) return response;
  // The response names the branch's commit, and another request may have seen the withdrawal.
  const auto branch = look_up(branch_name(path.repository, path.revision));
  return branch && branch->is_withdrawal() ? std::nullopt : response;
}

}  // namespace p2p::images
