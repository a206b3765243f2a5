// HubMemory: a hub's responses for public repositories, kept for the time that the hub is down.
// Headers go into name records, and bodies into the store. Calls block; thread-safe.
//
// Files are recorded under their commit, and a branch under its name. So a snapshot never mixes
// commits, and a file is found by either.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "images/hub_path.h"
#include "images/source.h"

namespace p2p::images {

// More files of one commit are not recorded, so that a dataset does not evict all other records.
inline constexpr std::size_t kMaxRememberedFiles = 400;
// The name and headers of one record. It must fit engine::kMaxClaimBytes.
inline constexpr std::size_t kMaxHubRecordBytes = 3000;

struct HubResponse {
  int status = 200;           // or 404
  http::HttpHeaders headers;  // names in lower case
  Sha256 digest = {};         // of the body
  std::uint64_t bytes = 0;
  SharedText body = nullptr;  // to be stored; null for a large file, and after a recall
};

class HubMemory {
 public:
  HubMemory(std::string hub, MirrorParts parts) : hub_(std::move(hub)), parts_(std::move(parts)) {}

  // The name of a file in `p2p list` and `p2p images`.
  std::string name_of(const HubPath& path) const;

  void remember_file(const HubPath& path, const std::string& commit, const HubResponse& response);
  void remember_revision(const std::string& repository, const std::string& revision,
                         const std::string& commit);
  // `request`: its path and query, and the hash of its body if it has one.
  void remember_api(const std::string& request, const HubResponse& response);

  // The hub no longer shows these to everybody. A commit is never withdrawn, like a digest.
  void withdraw_revision(const std::string& repository, const std::string& revision);
  void withdraw_api(const std::string& request);

  // The response, with the name and age to log if it depends on a branch or tag.
  struct Recalled {
    HubResponse response;
    std::string movable_name = {};
    std::int64_t told = 0;
  };
  std::optional<Recalled> recall_file(const HubPath& path);
  std::optional<Recalled> recall_api(const std::string& request, const HubApiPath& path);

 private:
  std::string record_name(const HubPath& path, const std::string& commit) const;
  std::string branch_name(const std::string& repository, const std::string& revision) const;
  void withdraw(const std::string& name);
  std::optional<agent::NameRecord> look_up(const std::string& name);
  void remember(const std::string& name, const std::string& blob_name, const HubResponse& response,
                bool is_fixed);
  std::optional<Recalled> recall(const std::string& name);

  const std::string hub_;  // without its scheme
  const MirrorParts parts_;
  std::mutex mutex_;
  // The hashes of the recorded paths, by repository and commit. Guarded by mutex_.
  Recent<std::string, std::shared_ptr<std::set<std::size_t>>> files_{1000};
};

}  // namespace p2p::images
