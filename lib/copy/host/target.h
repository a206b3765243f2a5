// CopyTarget: brings one round of a source of a `p2p cp` to its place on this host, and goes on
// serving it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "copy/target_choice.h"
#include "engine/engine.h"
#include "net/loop.h"

namespace p2p::copy {

// Must live until the loop has stopped.
class CopyTarget {
 public:
  struct Handlers {
    std::function<void(const nlohmann::json&)> send;
    std::function<void(const Result<Done>&)> on_end;  // once
    // Returns another address of the source, which could not be reached.
    std::function<Result<HostPort>()> find_tunnel;
  };

  // `home`: what "~" stands for.
  CopyTarget(net::Loop& loop, engine::Engine& engine, FetchJob job, std::string home,
             Handlers handlers);

  // The source's responses to any target of this host.
  void on_marker(const Marker& marker);
  void on_kept(const Kept& kept);
  void on_source_moved(const HostPort& seeder);
  // Returns whether on_end will follow, once the verified bytes are recorded.
  bool interrupt();
  // After on_end.
  void stop_serving() { handle_.reset(); }
  const Progress& progress() const { return progress_; }
  std::uint64_t bytes_fetched() const { return bytes_fetched_; }
  // For the source, or for another process that writes the target.
  bool is_waiting() const { return is_waiting_; }

 private:
  void attempt();
  void on_chosen(const TargetChoice& choice);
  void begin(const TargetChoice& choice);
  void compare_with_objects(TargetChoice choice);
  void send_changes(const UpdatePlan& plan);
  void ask_which_copies_stay(const TargetChoice& choice);
  void compare(const TargetChoice& choice);
  void on_compared(const TargetChoice& choice, const UpdatePlan* plan,
                   const std::optional<Error>& difference);
  void open_unless_source(const TargetChoice& choice, const engine::Target& target);
  void ask_if_source(const TargetChoice& choice, std::function<void()> otherwise);
  void open(const engine::Target& target);
  void on_download_failed(const engine::Target& target, const std::vector<HostPort>& seeders,
                          const Error& why);
  void on_failed(const Error& why);
  void end(Result<Done> done);
  void end_turn();
  engine::Request request_for(const engine::Target& target) const;

  net::Loop& loop_;
  engine::Engine& engine_;
  FetchJob job_;
  const std::string home_;
  const Handlers handlers_;
  net::Timer retry_timer_{loop_, [this] { attempt(); }};
  std::unique_ptr<engine::Handle> handle_;
  std::optional<UpdateCounts> planned_;  // by the comparison before --overwrite
  std::size_t withheld_deletions_ = 0;
  std::optional<TargetChoice> awaits_kept_;
  std::vector<std::string> kept_;
  const std::uint64_t marker_id_ = random_seed();  // also of its Copies
  std::filesystem::path marked_;
  std::function<void()> unless_source_;  // until the source has looked for the marker
  std::optional<std::string> seen_in_;
  std::string turn_;  // the file of take_turn(), while this host holds it
  Progress progress_;
  std::uint64_t bytes_fetched_ = 0;
  bool is_complete_ = false, is_waiting_ = false, has_retried_ = false, is_interrupted_ = false;
};

}  // namespace p2p::copy
