// The capabilities that each side tells in the handshake, so that a later version says new things
// only to those who understand them; docs/protocol.md, "Rules for changes", says how.
#pragma once

#include <bitset>
#include <cstdint>

namespace p2p {

// A number is never used for something else, and never goes away. Every supported version has all
// up to kSupported. All are still sent, since 0.9.0 checks 13 and 14.
enum class Ability : std::uint8_t {
  kSupported = 14,  // version 0.9.0 or later; see too_old_error()
};

// Also holds those that only a later version has a name for.
class Abilities {
 public:
  static constexpr std::uint8_t kHighest = 127;

  // All of this version.
  static Abilities own() { return up_to(static_cast<std::uint8_t>(Ability::kSupported)); }
  static Abilities up_to(std::uint8_t last) {
    Abilities all;
    for (std::uint8_t number = 1; number <= last; ++number) all.add(number);
    return all;
  }

  // From 1 to kHighest; another is ignored.
  void add(std::uint8_t number) {
    if (number >= 1 && number <= kHighest) has_.set(number);
  }
  bool has(std::uint8_t number) const { return number <= kHighest && has_.test(number); }
  bool has(Ability ability) const { return has(static_cast<std::uint8_t>(ability)); }
  bool operator==(const Abilities&) const = default;

 private:
  std::bitset<kHighest + 1> has_;
};

}  // namespace p2p
