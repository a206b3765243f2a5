// Deployment: one change of a ReleasesFolder, made under its lock.
//
//   install     fetch or verify, pin, prepare, switch, run the command, remove old releases
//   prefetch    fetch, pin, remove earlier prefetches
//   roll back   verify, prepare, switch, run the command
//
// To verify a kept release is also to put back its missing files (release/kept_release.h), and to
// collect the data of the others that must be restored. To prepare is to restore these, to link the
// shared paths, and then to run `before` unless it has succeeded there.
// It may be destroyed or killed at any point; repeating the change completes it.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "client/agent_engine.h"
#include "net/lifetime.h"
#include "os/child_process.h"
#include "release/backend.h"
#include "release/release_check.h"
#include "release/release_repair.h"
#include "release/releases_folder.h"
#include "release/shared_paths.h"
#include "release/shell_command.h"

namespace p2p::release {

// One thread runs the syncs and waits of a ReleasesFolder in order, so the jobs of a cancelled
// deployment end before those of the next one begin. At the end they get this long.
inline constexpr Duration kFolderJobsTimeout = kChildGracePeriod + net::kLastJobsTime;

struct DeployOptions {
  std::size_t keep = 3;            // including the current release
  bool prune = true;               // false leaves the removal of old releases to a later deployment
  std::string command;             // run by sh after a switch
  std::string before;              // run by sh in the release, before the switch
  CommandOptions command_options;  // of both
  Sharing sharing;                 // besides that of the current release
  std::vector<ContentId> retain;   // kept and pinned, whatever `keep` says
  // A kept release whose files were rewritten is fetched again, and used as it is only if that
  // fails.
  bool restores = false;
  // If the agent's store is too small, other releases than `retain` are unpinned, oldest first.
  // If that does not help, they are pinned again.
  bool unpins_for_space = false;
  // Otherwise a release that still does not fit goes only to the folder, without a pin.
  bool needs_pin = false;
  // For the fetch; see engine::Request.
  Duration timeout = std::chrono::seconds(30);
  PartPatterns part;
  CopyMode copy = CopyMode::kAuto;
  Restore restore = Restore::kUnprivileged;
  bool overwrite = false;                              // also restores edited files
  std::vector<std::filesystem::path> older;            // in addition to the latest releases
  bool refuses_private = false, allows_empty = false;  // see Placement
};

// Where the files of a release can be fetched.
struct Supply {
  Backend backend;
  Link link;
};
// Called only when this host lacks some of them.
using FindSupply = std::function<Result<Supply>(const ContentId&)>;

enum class Outcome { kUnchanged, kSwitched };

struct DeployEvents {
  // The last event. It never comes from within a call, and may destroy the deployment.
  std::function<void(const Result<Outcome>&)> on_done;
  // The files of this content are about to be fetched or removed: close any handle on them.
  std::function<void(const ContentId&)> on_invalidate = nullptr;
  // The release is to be served from ReleasesFolder::served_path(), which has changed.
  std::function<void(const ContentId&)> on_moved = nullptr;
  // Passes on the handle of the completed fetch, which serves the release while it is held.
  std::function<void(std::unique_ptr<engine::Handle>, const engine::FetchProgress&)> on_fetched =
      nullptr;
  // The release is on disk. If this is set, the switch waits for resume().
  std::function<void()> on_staged = nullptr;
  // The release is current, and its command is about to run.
  std::function<void()> on_command = nullptr;
  std::function<void(const engine::FetchProgress&)> on_progress = nullptr;
  std::function<void(const engine::FetchWait&)> on_waiting = nullptr;
};

class Deployment {
 public:
  Deployment(net::Loop& loop, net::JobThreads& thread, ReleasesFolder folder, Backend backend,
             DeployOptions options, DeployEvents events);
  ~Deployment();

  // Call one of these, once. A release that the folder has is fetched only if it is damaged.
  void install(const ContentId& id, FindSupply supply);
  void install(const Link& link);
  void prefetch(const Link& link);
  // Unless `bad` is current, it only retries the command of a rollback that has yet to succeed.
  void roll_back(const ContentId& bad, FindSupply supply);

  void resume();
  // Lets a running `before` hook finish, and then ends without a switch. False, and without effect,
  // if none is running.
  bool abandon_after_before();
  const ContentId& release() const { return id_; }
  void set_retained(std::vector<ContentId> contents) { options_.retain = std::move(contents); }

  bool is_running_hook() const { return command_.has_value(); }
  bool has_failed_to_link() const { return has_failed_to_link_; }
  // A follower switches even if its command cannot safely run again, and then fails.
  bool has_skipped_command() const { return skipped_command_ && folder_.current() == id_; }
  // After on_done with an error: the hook before or after the switch did not succeed.
  const std::optional<CommandResult>& failed_command() const { return failed_command_; }

 private:
  // Each step starts the next one, at once or from a callback.
  Status on_disk(std::function<Status(ReleasesFolder&)> job, std::function<Status()> then);
  Status begin_install();
  Status begin_roll_back(const ContentId& bad);
  Status resume_roll_back(const ContentId& bad);
  Status inherit_sharing();
  bool lacks_manifest() const;
  Status fetch_manifest();
  Status verify();
  ReleaseUse intended_use() const;
  Status on_verified(const ReleaseChanges& changes);
  Status on_unusable(const Error& why);
  Error refusal_of_rollback(const Error& why) const;
  Status put_back_missing();
  Status refuse_hook(const ReleaseChanges::LinkedToOutput& linked);
  bool will_run_command() const;
  Status collect_for_use();
  Status on_collected(const Result<ReleaseRepair::Pointer>& repair);
  // `then` gets a repair with all its data, or null if there is nothing to do.
  using OnCollected = std::function<Status(const Result<ReleaseRepair::Pointer>&)>;
  Status collect(RepairOrder order, Duration timeout, OnCollected then);
  Status fetch_for(const ReleaseRepair::Pointer& repair, Duration timeout, const OnCollected& then);
  Status apply_repair(std::function<Status()> then);
  Status replace(const std::string& reason);
  Status fetch();
  engine::Routes routes_for(const client::Job& job, const Backend& backend);
  Status on_fetched(const engine::FetchProgress& progress, bool has_added);
  Status on_fetch_failed(const Error& why);
  Status free_space(const Error& why, const std::function<void(bool has_freed)>& done);
  void undo_unpinning(const std::function<void()>& then);
  void pin(std::function<Status()> then);
  Status on_staged();
  Status keep_current(const Status& intact);
  Status prepare_current();
  Status tolerate_if_following(const Status& status) const;
  Status link_shared(std::function<Status(const Status& linked)> then);
  Status prepare();
  Status run_before();
  void log_skipped_before(const char* reason) const;
  std::map<std::string, std::string> hook_environment() const;
  Status mark_before(ReleasesFolder::Before state, std::function<Status()> then);
  Status switch_current();
  Status run_command();
  // `failure` begins the error if the hook fails.
  Status run_hook(const std::string& script, std::string failure, std::function<Status()> then);
  void prune();
  void restore_pins(const std::function<void()>& then);
  void pin_next(const std::function<void()>& then);
  void prune_next();
  void remove(const ContentId& id);
  void finish(const Result<Outcome>& outcome);

  void fail_unless(const Status& status);
  std::string owner() const;
  // These succeed at once without an agent. A failed listing is empty.
  void set_pinned(const ContentId& id, bool pinned, const engine::OnChanged& done);
  void list(std::vector<ContentId> ids,
            const std::function<void(const std::vector<engine::ListedContent>&)>& done);

  net::Loop& loop_;
  net::JobThreads& thread_;
  ReleasesFolder folder_;
  Backend backend_;
  DeployOptions options_;
  DeployEvents events_;
  const std::shared_ptr<Fd> lock_ = std::make_shared<Fd>();  // used only on `thread_`
  ContentId id_;
  enum class Goal { kInstall, kPrefetch, kRollBack };
  Goal goal_ = Goal::kInstall;
  FindSupply supply_;
  enum class BeforeHook { kNotRunning, kRunning, kAbandoned };
  BeforeHook before_hook_ = BeforeHook::kNotRunning;  // running until its success is recorded
  std::optional<ContentId> replaced_;                 // the release that was current before `id_`
  std::filesystem::path damaged_;                     // the release, while it is fetched again
  std::unique_ptr<engine::AttemptDriver> fetch_, fetched_;
  std::optional<client::AgentEngine> agent_;
  bool is_only_rewritten_ = false;  // `damaged_` is usable
  bool has_put_back_ = false, has_fetched_ = false;
  bool has_tried_new_copy_ = false;
  bool repairs_current_ = false;          // which counts as a switch
  Sharing sharing_;                       // with that of the current release
  RepairOrder to_restore_;                // as the verification has found
  ReleaseRepair::Pointer repair_;         // until the command is sure to run
  std::optional<Error> skipped_command_;  // the reason
  std::set<ContentId> unpinned_;          // to free space
  std::set<ContentId> ended_pins_;        // those of them that had a pin, and are in the folder
  std::optional<ShellCommand> command_;   // while a hook runs
  std::optional<CommandResult> failed_command_;
  bool has_failed_to_link_ = false;
  std::set<ContentId> obsolete_, lacking_pins_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::release
