// The pins and replica requests by which a name keeps its releases. They are the name's own, so
// that no other name, and no command of the operator, ends them.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "release/name_link.h"
#include "release/release_list.h"
#include "tools/p2p/replica_call.h"

namespace p2p::cli {

class NameReferences {
 public:
  // The options must outlive this. `before`: the name's releases before this command.
  NameReferences(NameLink link, ReleaseList before, const NetworkOptions& options,
                 std::optional<agent::Client> agent);

  // Makes a request for replicas that of the release which is about to be published.
  void claim(CopiesOptions& copies);
  // Call it once that release is seeded. Unless it has replicas, the agent keeps the path.
  Status keep_next(const ContentId& content, const std::string& path);
  // Ends the references of releases that are no longer needed. Failures are logged. `is_in_doubt`:
  // the next release may have reached the name, although `after` lacks it.
  void update(const ReleaseList& after, bool is_in_doubt) const;

 private:
  struct Requests {
    struct Own {
      std::uint64_t release = 0, bytes = 0;  // of all its copies
    };
    std::map<ContentId, Own> own;
    std::uint64_t hosts = 0, free_bytes = 0;  // of the cluster
  };

  std::uint64_t next_number() const;
  void renumber(const ReleaseList& after) const;
  void update_pins(const ReleaseList& after) const;
  void withdraw_dropped(const ReleaseList& after) const;
  void withdraw_forgotten(const ReleaseList& after) const;
  bool free_space(const ContentId& next, std::uint64_t bytes);
  std::optional<Requests> requests() const;
  bool withdraw(const Link& link, std::uint64_t number, const char* why) const;
  void withdraw_unowned(const Link& link) const;

  const NameLink link_;
  const ReleaseList before_;
  const NetworkOptions& options_;
  const std::optional<agent::Client> agent_;
  const std::string owner_;
  CopiesOptions copies_;
  std::optional<ContentId> next_;
  std::set<ContentId> given_up_;      // for space
  bool has_unowned_request_ = false;  // for `next_`
};

}  // namespace p2p::cli
