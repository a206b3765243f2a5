// A download's reports: its progress, and the reason for waiting while no data arrives.
#pragma once

#include <algorithm>
#include <cstddef>
#include <filesystem>
#include <optional>
#include <string>

#include "base/time.h"
#include "crypto/sha256.h"
#include "peer/courtesy.h"
#include "storage/update/update_counts.h"

namespace p2p::engine {

struct FetchProgress {
  std::string name;
  bool is_folder = false;
  std::uint64_t bytes_total = 0;
  std::uint64_t bytes_verified = 0;  // reused ones too
  std::uint64_t bytes_reused = 0;    // were on disk, from an earlier run or in an older content
  std::uint64_t bytes_older = 0;     // of them, in an older content
  std::uint64_t bytes_fetched = 0;   // payload received, duplicates and corrupt chunks too
  std::uint64_t bytes_origin = 0;    // of a blob: read from its origin by this host
  std::optional<Sha256> sha256;      // of a blob that is whole
  double rate = 0;                   // bytes a second, over the last two seconds
  std::size_t peers = 0;             // neighbours now
  std::size_t peers_met = 0;
  Duration elapsed{0};
  // The average rate so far as a share of the best half second: 1 is a link that was never idle. 0:
  // not known yet.
  double share_of_limit = 0;
  std::filesystem::path path;
  // Where a part is fetched: so many entries and bytes of files. The bytes above are those of the
  // chunks that hold them.
  struct PartSize {
    std::size_t entries = 0, of = 0;
    std::uint64_t bytes = 0;
  };
  std::optional<PartSize> part;
  std::optional<UpdateCounts> updated;  // once an update is complete
  std::uint64_t bytes_zero = 0;         // of bytes_reused: chunks of zeros, which nobody sends
  std::uint64_t bytes_repeated = 0;     // copied from identical files; neither reused nor fetched
  std::uint64_t bytes_in_flight = 0;    // received of chunks that are not complete yet
  // All that peers have sent, after compression. Unset if no download was needed.
  std::optional<std::uint64_t> bytes_wire = std::nullopt;
  // For how long the process should go on serving peers that need it. Not known through an agent.
  Duration courtesy = peer::kLeastCourtesy;

  std::uint64_t bytes_present() const {
    return std::min(bytes_verified + bytes_in_flight, bytes_total);
  }
};

// Names the sources of the data, such as "3 peers" or "the origin".
std::string sources_text(const FetchProgress& progress);

struct FetchWait {
  std::string what;                                    // "looking for peers"
  std::string why = {};                                // what was tried so far; may be empty
  std::optional<Duration> gives_up_in = std::nullopt;  // nothing: not as things stand

  // "looking for peers: asked tracker.example:7000; gives up in 28 s". The reason is shortened, or
  // left out, where all of it is wider than that.
  std::string text(std::size_t columns) const;
};

}  // namespace p2p::engine
