// The text of the units in tools/deploy/systemd, for a host that has only the binary.
#pragma once

namespace p2p::cli {

extern const char* const kAgentUnit;
extern const char* const kTrackerUnit;

}  // namespace p2p::cli
