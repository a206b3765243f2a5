// The hosts of `p2p cp`, as pdsh, Slurm and MPI write them. All errors are kUsage or kLimit.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p::copy {

inline constexpr std::size_t kMaxCopyHosts = 20'000;
inline constexpr std::size_t kMaxHostNameBytes = 320;  // with "USER@"
inline constexpr std::size_t kMaxHostFileBytes = std::size_t{4} << 20;

struct RemotePath {
  std::string hosts, path;
};
// Splits HOSTS:PATH at the first colon outside of brackets. Nothing if a slash comes first.
std::optional<RemotePath> split_remote_path(std::string_view text);
// Refuses HOST:PORT:PATH, which would be a relative path that begins with the port.
Status check_no_port(const RemotePath& remote);

// The names as one list with ranges, which HostList::add() reads.
std::string host_ranges(const std::vector<std::string>& names);

// Keeps the order, and each host once. A name is safe as an argument of ssh.
class HostList {
 public:
  // "a,user@b,gpu[01-16,20],r[1-2]n[1-4],[2001:db8::7]"
  Status add(std::string_view list);
  // Such lists between blanks or lines. It skips comments, and settings like "slots=4".
  Status add_file(std::string_view text);
  const std::vector<std::string>& names() const { return names_; }

 private:
  Status add_pattern(std::string_view pattern);

  std::vector<std::string> names_;
  std::set<std::string> known_;
};

}  // namespace p2p::copy
