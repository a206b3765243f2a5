// These checks refuse a `p2p cp` that would be unsafe with a participant on p2p 0.8.0. No I/O.
#pragma once

#include "copy/messages.h"

namespace p2p::copy {

// A participant that cannot run this binary, and has the oldest supported frames.
struct EarlierHost {
  // It gives this group to all new files. The name is empty if there is none.
  std::uint32_t group = 0;
  std::string group_name = {};
};

Status check_earlier_source(const Seeding& source, const SeedJob& seed, const FetchJob& job);
// `job` has no source yet.
Status check_earlier_host(const EarlierHost& host, const Seeding& source, bool is_source_earlier,
                          const FetchJob& job);

}  // namespace p2p::copy
