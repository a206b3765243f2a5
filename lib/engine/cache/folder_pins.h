// FolderPins: ends the pin of a `deploy` or `follow` folder once the release is gone from it.
//
// A missing path alone proves nothing: its volume may be unmounted, or the agent may run in a
// container. So the agent records the volume on which it has seen the release, and ends the pin
// only if the release is missing from that volume, or from a folder of releases that it can see.
#pragma once

#include <filesystem>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/id.h"
#include "net/lifetime.h"
#include "net/loop.h"

namespace p2p::engine {

class Contents;

// Returns the path of the pinned release, or nothing if the owner of the pin is not a folder.
std::optional<std::filesystem::path> pinned_release(const std::string& owner,
                                                    const std::string& hex_id);

class FolderPins {
 public:
  using Unpin = std::function<void(const ContentId&, const std::string& owner)>;

  FolderPins(net::Loop& loop, Contents& contents, Unpin unpin);

  // Checks all pins. `done` waits at most a second for disks that do not respond.
  void check(std::function<void()> done = nullptr);
  // Call it for a new pin.
  void check(const ContentId& id, const std::string& owner);

 private:
  struct Sighting;
  void on_checked(const ContentId& id, const std::string& owner, const Sighting& sighting);
  void end_waits();

  net::Loop& loop_;
  Contents& contents_;
  const Unpin unpin_;
  std::set<std::pair<ContentId, std::string>> running_;
  std::vector<std::function<void()>> waiting_;
  net::Timer wait_timer_{loop_, [this] { end_waits(); }};
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
