// Workers often start fetches of one source to one place at once. They take turns, and a fetch that
// has waited keeps the meaning of its own flags.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>

#include "storage/download/fetch_turn.h"
#include "tools/p2p/engine_choice.h"

namespace p2p::cli {

// Polls until `is_over`. False if the holder makes no progress for the timeout, which may be zero
// for none.
// If a stalled holder resumes later, it or its successor may fail with kExists.
Result<bool> await_holder(const FetchTurn& turn, Duration timeout,
                          const std::function<bool()>& is_over);
// The settings that decide which bytes a URL gives. Empty for null.
std::string variant_of(const engine::UrlSource* url);

// The job must have a target. `source_text` is the source as the user has given it.
std::unique_ptr<FetchTurn> turn_for(const Job& job, const std::string& source_text);

struct AlreadyFetched {
  FoundManifest found;
  std::filesystem::path path;
};

// Blocks while another process has the turn, and calls `on_wait` if it does. Returns
// the other's result if nothing is left to write. If the other has put another part of the source
// there, a job without --update or --overwrite is changed to add its missing files.
Result<std::optional<AlreadyFetched>> wait_for_turn(
    FetchTurn& turn, Job& job, const NetworkOptions& options,
    const std::function<void(const engine::FetchWait&)>& on_wait);

// For a job that has failed with `refusal`. Returns its target if that was in the way, but equals
// the content. Otherwise returns the refusal. It writes nothing at the target. Blocks.
Result<AlreadyFetched> find_equal_target(Job job, const NetworkOptions& options,
                                         const Error& refusal);

}  // namespace p2p::cli
