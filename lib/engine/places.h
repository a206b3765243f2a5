// The rules for data outside the store: when a Transfer gives up such a place, and returns to it.
#pragma once

#include "engine/consumers.h"
#include "engine/swarm_choice.h"

namespace p2p::engine {

// The steps of a Transfer that these rules may take.
class Steps {
 public:
  virtual void unhost() = 0;
  virtual void look() = 0;
  virtual void download(bool is_new) = 0;
  // Serves the stored chunks of an incomplete entry, which must have no consumers.
  virtual void serve_part() = 0;
  virtual void remove_if_disposable() = 0;

 protected:
  ~Steps() = default;
};

struct PlaceRules {
  Context& context;
  Transfer& transfer;
  Steps& steps;
  SwarmChoice& choice;
};

// Paths that a user has seeded. Their files are never changed.
class SeededPaths : PlaceRules {
 public:
  explicit SeededPaths(const PlaceRules& rules) : PlaceRules(rules) {}

  // Serves the first spare path in place of the present path or stored data. False without one.
  bool use_spare_path(bool keeps_path = false);
  // The same if the seeded path cannot be read. Unless it is lost, it stays as the last spare.
  bool fail_over(const Error& why);
  // The seeded path is gone or has changed. Returns whether another source takes its place: a spare
  // path, or else peers, if a fetch waits.
  bool leave(const Error& why);
  // Undoes a failed replacement of a seeded path by a download, since the path may come back.
  void return_to_path();
  void reset() { failovers_ = 0; }

 private:
  unsigned failovers_ = 0;  // from paths that may be intact
};

// The targets of large fetches, of `--copy none` and of updates, which their users may delete at
// any time.
class OnlyCopies : PlaceRules {
 public:
  explicit OnlyCopies(const PlaceRules& rules) : PlaceRules(rules) {}

  bool needs_store() const;
  // Whether the entry may be served from a target that a command has just updated.
  bool accepts_updated_target() const;
  // The consumer whose target the next download writes to. Null: the store.
  std::shared_ptr<Consumer> next_recipient() const;
  // The same once the manifest is known, for a large content; see engine/large_content.h.
  std::shared_ptr<Consumer> offering_recipient();
  // Whether a download of some chunks into the store must give way to this new consumer's target.
  bool takes_over(const Consumer& consumer) const;
  // The recipient's target has its files. They are not the whole content, so they are not served.
  void on_part_placed();
  // Remaining requests download the content again. Without any, the entry is removed,
  // unless it has the chunks of an update.
  void leave(const std::string& why);
  // The same for a target of which the agent can serve nothing; see LostTargets.
  void lose(const std::string& why);
  // The target has lost some chunks. Returns whether it goes on serving the others, which it does
  // unless a request needs them all.
  bool keep_rest(const Error& why);
  // After a move into the store has failed, or has needed only a part of an updated target. If the
  // target is damaged, it is left again.
  bool return_to_target();

 private:
  // Whether the consumer goes on with a new download if the target is left.
  Consumers::Filter needs_data() const;
  void fail_others(const Error& why, const Consumers::Filter& goes_on);
};

}  // namespace p2p::engine
