// The folder of the agent's store, and what p2p-agent.service needs to use one on another disk.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "doctor/finding.h"

namespace p2p::cli {

// Whether an agent has run with this folder as its store.
bool is_store(const std::filesystem::path& folder);
// Fails if the folder has other people's files, which must be neither closed nor handed to the
// agent. Sockets, logs and the files in `own` are the agent's.
Status check_can_become_store(const std::filesystem::path& folder,
                              const std::vector<std::filesystem::path>& own = {});
// Fails if the service's sandbox cannot be opened for this path.
Status check_service_can_use(const std::filesystem::path& store);

// Creates the store for the service's user, and writes the unit's drop-in. An empty path stands for
// the default store, which needs neither. Returns whether anything has changed.
Result<bool> prepare_service_store(const std::filesystem::path& store);

// Whether p2p has written no drop-in, and the service can use the store as it is. False if in
// doubt.
bool works_without_drop_in(const std::filesystem::path& store);

// Names --store, if another local disk has much more free space than that of `folder`.
std::optional<std::string> larger_disk_advice(const std::filesystem::path& folder);

// For an agent that cannot open its store. Adds the cure if its service is not set up for it.
Error explain_unusable_store(const std::filesystem::path& store, const Error& why);
// The same from outside the sandbox, by the unit's settings.
doctor::Findings check_store_sandbox(const std::filesystem::path& store);

}  // namespace p2p::cli
