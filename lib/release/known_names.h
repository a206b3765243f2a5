// The links of the names that this user publishes or follows on this host. They let a command take
// a plain name, which keeps the link's secret out of shell histories. All calls block.
#pragma once

#include <string>
#include <vector>

#include "release/name_link.h"

namespace p2p::release {

// A failure is only logged.
void remember_name(const NameLink& link);
// The most recently used first.
std::vector<NameLink> known_names();
// kMalformed if the name is unknown, as for any text that is no link. kUsage if it belongs to
// several publishers.
Result<NameLink> find_known_name(const std::string& name);

}  // namespace p2p::release
