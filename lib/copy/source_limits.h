// Tells which limits of this host cannot hold the shells of a `p2p cp`, each of which stays open
// until all hosts are done. It does no I/O. docs/cp.md has the measurements.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "os/resources.h"

namespace p2p::copy {

inline constexpr std::uint64_t kDescriptorsPerShell = 2;
inline constexpr std::uint64_t kMemoryPerSshProcess = std::uint64_t{1536} * 1024;
// For `cp` itself, and for the process that seeds.
inline constexpr std::uint64_t kOwnDescriptors = 32, kOwnTasks = 32;

struct SourceLimits {
  std::uint64_t descriptors = 0;
  SpareTasks tasks = {};
  std::uint64_t memory_bytes = 0;
};

struct Shortage {
  std::string text;  // names the limit, and how to raise it
  // A shell that has started may end because of it, and then cannot say so.
  bool ends_shells = true;
};

// Behind a jump host or a ProxyCommand, each shell has a second process.
std::vector<Shortage> find_shortages(std::size_t hosts, bool has_proxy, const SourceLimits& limits);

}  // namespace p2p::copy
