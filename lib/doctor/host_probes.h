// Gathers the facts of doctor/host_verdicts.h. All calls block, and change nothing.
#pragma once

#include <filesystem>
#include <stop_token>

#include "base/time.h"
#include "crypto/keyring.h"
#include "doctor/host_verdicts.h"

namespace p2p::doctor {

KeyFacts probe_key(const std::string& file, const Result<Keyring>& keys);

// Sets what the file system tells: `path`, `failure` and what is free. Returns the disk's size.
std::uint64_t probe_disk(const std::filesystem::path& path, DiskFacts& facts);

// Probes this process's libcurl, CA certificates and proxies. Proxies are contacted only if
// `is_needed`. `mirror` is ADDR:PORT, or empty.
HttpFacts probe_http(const std::string& user, bool is_needed, const std::string& mirror,
                     Duration timeout, const std::stop_token& stop);

// Why this process gets no response from `server`, which is SCHEME://HOST; empty if it gets one.
// With `only_by_proxy`, a process without proxy variables sends no request.
std::string probe_route(const std::string& server, bool only_by_proxy, Duration timeout,
                        const std::stop_token& stop);

FuseFacts probe_fuse();

}  // namespace p2p::doctor
