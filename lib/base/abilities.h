// The capabilities that a peer has beyond the first release of version 0.1.0. Each side
// tells its own in the handshake, so that a later version says new things only to those who
// understand them; docs/protocol.md, "Rules for changes", says how.
#pragma once

#include <bitset>
#include <cstdint>
#include <initializer_list>

namespace p2p {

// A number is never used for something else, and never goes away.
enum class Ability : std::uint8_t {
  // Skips what it does not know in messages: elements behind those it knows, and messages
  // with a number that it does not know.
  kSkipsUnknown = 1,
  // Takes what it is sent in fragments, over several TCP connections.
  kParallelConnections = 2,
  // Takes data frames whose payload is packed by zstd.
  kUnpacks = 3,
  // Sends nothing of its own choice but what the other side has said that it wants.
  kHeedsWanted = 4,
  // Understands the local addresses of hosts behind NAT, and keeps them within their site.
  kSites = 5,
  // Accepts a compressed data frame that spans several missing ranges of a chunk.
  kUnpacksRanges = 6,
  // Responds to replica frames, if only by closing their stream.
  kReplicas = 7,
  // Responds to RepeatsRequest, and gives no chunk that the other side holds back.
  kRepeats = 8,
  // As an owner, responds to ConnectBack.
  kConnectsBack = 9,
  // Understands Join::extra.
  kExtraConnections = 10,
  // Accepts manifests above kMaxSmallManifestBytes and kMaxSmallEntries.
  kLargeManifests = 11,
  // Understands OutlineRequest::ranges and DetailRequest::scope.
  kOutlineRanges = 12,
  // Understands Heartbeat, Bye::source_silence_ms and Announce::reachable.
  kCrowds = 13,
};

// Also holds those that only a later version has a name for.
class Abilities {
 public:
  static constexpr std::uint8_t kHighest = 127;

  constexpr Abilities() = default;
  Abilities(std::initializer_list<Ability> abilities) {
    for (const Ability ability : abilities) add(static_cast<std::uint8_t>(ability));
  }
  // All of this version.
  static Abilities own() {
    return {Ability::kSkipsUnknown,   Ability::kParallelConnections,
            Ability::kUnpacks,        Ability::kHeedsWanted,
            Ability::kSites,          Ability::kUnpacksRanges,
            Ability::kReplicas,       Ability::kRepeats,
            Ability::kConnectsBack,   Ability::kExtraConnections,
            Ability::kLargeManifests, Ability::kOutlineRanges,
            Ability::kCrowds};
  }

  // From 1 to kHighest; another is ignored.
  void add(std::uint8_t number) {
    if (number >= 1 && number <= kHighest) has_.set(number);
  }
  bool has(std::uint8_t number) const { return number <= kHighest && has_.test(number); }
  bool has(Ability ability) const { return has(static_cast<std::uint8_t>(ability)); }
  bool none() const { return has_.none(); }
  bool operator==(const Abilities&) const = default;

 private:
  std::bitset<kHighest + 1> has_;
};

}  // namespace p2p
