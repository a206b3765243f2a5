#include "net/transport/descriptor_plan.h"

#include <fcntl.h>
#include <sys/resource.h>

#include <algorithm>

#include "os/rooted.h"
#include "storage/files/open_files.h"

namespace p2p::net {
namespace {

// Where the system does not tell: what POSIX promises at least would not do.
constexpr std::size_t kUsualLimit = 1024;
// With fewer a content of many files is opened and closed all the time.
constexpr std::size_t kLeastFiles = 32;
// One that watches, one that asks whether we live, and a person.
constexpr std::size_t kLeastMonitoring = 4;
// As many as most processes of ours have open at once; their table takes 32 KiB.
constexpr std::size_t kUsualDescriptors = 4096;

// Linux doubles a process's table of descriptors when it is full. Where there are threads, all that
// open a file or a socket then wait for some 15 ms (expand_fdtable() in its fs/file.c). So the
// table gets its usual size before there are any.
void enlarge_descriptor_table(std::size_t limit) {
  const Fd any(open("/", O_PATH | O_CLOEXEC));
  const auto highest = static_cast<int>(std::min(limit, kUsualDescriptors)) - 1;
  if (any) [[maybe_unused]]
    const Fd last(fcntl(any.get(), F_DUPFD_CLOEXEC, highest));
}

}  // namespace

DescriptorPlan plan_descriptors(std::size_t limit) {
  DescriptorPlan plan;
  plan.reserve = std::clamp(limit / 4, std::min(limit / 2, kLeastReserved), kMostReserved);
  const std::size_t rest = limit - plan.reserve;
  plan.files = std::clamp(rest / 4, std::min(rest / 2, kLeastFiles), kMostFiles);
  plan.connections = limit - plan.reserve - plan.files;
  const std::size_t clients = plan.reserve - std::min(plan.reserve / 2, kMostOwn);
  plan.commands = clients / 2;
  plan.monitoring =
      std::clamp(clients / 16, std::min(clients / 4, kLeastMonitoring), kMostMonitoring);
  plan.http = clients - plan.commands - plan.monitoring;
  return plan;
}

DescriptorPlan own_descriptor_plan() {
  rlimit limit{};
  const bool known = getrlimit(RLIMIT_NOFILE, &limit) == 0;
  return plan_descriptors(known ? static_cast<std::size_t>(limit.rlim_cur) : kUsualLimit);
}

void raise_descriptor_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
  enlarge_descriptor_table(limit.rlim_cur);
  // Beside those that are kept open: what threads read at the moment, and the locks of downloads.
  set_open_file_budget(own_descriptor_plan().files * 3 / 4);
}

}  // namespace p2p::net
