// WalkReport: what a walk tells the user. Notes give a count and a few examples; refusals are all
// listed.
#pragma once

#include <array>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"

namespace p2p {

// Gets a line for each path that cannot be seeded: the reason, and the flag that leaves it out.
using OnRefused = std::function<void(const std::string& line)>;

class WalkReport {
 public:
  enum Topic : std::size_t {
    kSocket,
    kFifo,
    kDevice,
    kUnfinished,
    kUnreadableLostAndFound,
    kOutsideLink,
    kPrivate,
    kSetuid,
    kBackslash,
    kDeep,
    kTopics
  };

  // `on_refused` may be null. It is called only if there is more than one refusal.
  explicit WalkReport(OnRefused on_refused) : on_refused_(std::move(on_refused)) {}

  void note(Topic topic, const std::string& example);
  // A sentence for each topic that was noted.
  std::vector<std::string> notes() const;

  // `path` is within the content; empty for its root, which cannot be left out.
  void refuse(Error why, const std::string& path);
  std::size_t refused() const { return refused_; }
  // The error of the whole walk, if anything was refused.
  Status verdict(const std::filesystem::path& root) const;

 private:
  struct Noted {
    std::size_t count = 0;
    std::vector<std::string> examples;
  };

  OnRefused on_refused_;
  std::array<Noted, kTopics> noted_;
  std::size_t refused_ = 0;
  std::optional<Error> first_refusal_;
};

}  // namespace p2p
