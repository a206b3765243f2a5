// How a process shares out its file descriptors, so that none of its parts takes what others need:
// a command on the agent's socket finds a free one however many peers there are.
#pragma once

#include <cstddef>

namespace p2p::net {

struct DescriptorPlan {
  // Of contents, open at a time. A process that holds none has them for connections.
  std::size_t files = 0;
  // With peers, trackers and members, in their handshake or past it.
  std::size_t connections = 0;
  // For the rest: what stands below, sockets that are just accepted, state files, the loops' own.
  std::size_t reserve = 0;
  // Clients of HTTP, and those at an address for monitoring alone.
  std::size_t http = 0, monitoring = 0;
  std::size_t commands = 0;
};

inline constexpr std::size_t kMostHttp = 256;
inline constexpr std::size_t kMostMonitoring = 32;
// What the loops of a process with a few worker threads have open, and some files.
inline constexpr std::size_t kMostOwn = 64;
// Half of the rest is for HTTP, half for commands.
inline constexpr std::size_t kMostReserved = kMostOwn + 2 * (kMostHttp + kMostMonitoring);
// What an agent has open before anybody comes, and a few commands.
inline constexpr std::size_t kLeastReserved = 32;
// More open files of contents bring nothing: opening one again is quick.
inline constexpr std::size_t kMostFiles = 1024;

// Of a limit of 64 or more each part is enough to work with.
DescriptorPlan plan_descriptors(std::size_t limit);

// Of this process, by its limit as it is now.
DescriptorPlan own_descriptor_plan();

// Lets the process hold as many descriptors as the system allows, and its contents their part. To
// be called before it has threads.
void raise_descriptor_limit();

}  // namespace p2p::net
