#include "copy/source_limits.h"

#include "absl/strings/str_cat.h"
#include "base/counted.h"
#include "base/units.h"

namespace p2p::copy {

std::vector<Shortage> find_shortages(std::size_t hosts, bool has_proxy,
                                     const SourceLimits& limits) {
  std::vector<Shortage> found;
  const std::string need = "the shells of " + counted(hosts, "host") + " need about ";

  if (const std::uint64_t descriptors = hosts * kDescriptorsPerShell + kOwnDescriptors;
      descriptors > limits.descriptors)
    found.push_back({absl::StrCat(need, descriptors, " open files here, but ", limits.descriptors,
                                  " are allowed; raise `ulimit -Hn`"),
                     false});

  const std::uint64_t processes = hosts * (has_proxy ? 2 : 1);
  for (const auto& [spare, name] : {std::pair(limits.tasks.of_user, "`ulimit -u`"),
                                    {limits.tasks.of_cgroup, "TasksMax or pids.max"}})
    if (spare && processes + kOwnTasks > *spare)
      found.push_back({absl::StrCat(need, processes + kOwnTasks, " processes here, but only ",
                                    *spare, " more are allowed; raise ", name)});

  if (const std::uint64_t memory = processes * kMemoryPerSshProcess; memory > limits.memory_bytes)
    found.push_back({absl::StrCat(need, format_bytes(memory), " of memory here, but there is ",
                                  format_bytes(limits.memory_bytes),
                                  "; raise the job's memory limit, or use a larger host")});
  return found;
}

}  // namespace p2p::copy
