// PublishRun: what `publish` does once its content can be fetched. It changes the name's list,
// prints the link and, with --wait, follows the rollout and signs its outcome.
#pragma once

#include <memory>
#include <optional>

#include "client/client.h"
#include "release/name_poller.h"
#include "release/publisher.h"
#include "tools/p2p/releases/rollout_wait.h"

namespace p2p::cli {

struct PublishPlan {
  // The next build usually overwrites the path, and this release must then still be fetchable. So
  // the agent copies it while hosts fetch it, and the link is printed only after that.
  struct PathToStore {
    client::Client agent;
    std::string path;
  };

  ListChange change;
  WaitOptions wait;
  Time started;                // --timeout counts from here
  bool keeps_seeding = false;  // the loop runs on after the record is published
  Tolerance tolerance = {};
  std::optional<PathToStore> to_store = std::nullopt;
};

class PublishRun {
 public:
  // Stops the loop when the command is to end.
  PublishRun(net::Loop& loop, release::Publisher& publisher, PublishPlan plan);
  const Result<int>& result() const { return result_; }

 private:
  void start_copy();
  void on_copied(const Status& copied);
  void on_published(const Result<Published>& published);
  Status print_published(const Release& release, bool is_repeated) const;
  void watch(const Release& release);
  void on_progress(const RolloutProgress& progress);
  void sign_outcome();
  void end(Result<int> result);

  net::Loop& loop_;
  release::Publisher& publisher_;
  PublishPlan plan_;
  Result<int> result_ =
      interrupted_error("interrupted; `p2p releases` shows whether it was published");
  std::unique_ptr<client::Connection> copy_;  // until the store has the path
  std::optional<Published> unreported_;       // waits for `copy_`
  std::shared_ptr<void> job_;
  std::optional<release::RolloutWatch> watch_;
  std::optional<RolloutDisplay> display_;
  RolloutProgress progress_;
  std::optional<ReleaseEvent> signed_event_;
  std::unique_ptr<release::NameSession> keeper_;  // gives restarted owners the record again
  net::Timer deadline_timer_;
};

}  // namespace p2p::cli
