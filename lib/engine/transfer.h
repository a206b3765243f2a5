// Transfer: the state machine of one content.
//
//   idle -> looking -> serving                            the storage has it, unchanged
//                   -> checking -> sealing -> serving     it has data that must be hashed first
//                   -> fetching -> sealing -> serving
//                               -> serving a part         and back, when more is selected
//
// Each request for a served content compares its file stamps, and each read is verified. A change
// or a failed read leads to checking. A failure leads to idle, with the verified chunks kept. A
// consumer completes only when its result, and its pin, survive a crash.
//
// An agent unloads the file list of an idle content, which stays announced. A request or a peer
// leads back through looking. A part without requests has no download: it is idle, but hosted.
//
// A content that is merely kept rests: no timer visits it, until a request, a new step or an edit
// wakes it.
#pragma once

#include <memory>
#include <optional>
#include <stop_token>

#include "engine/consumers.h"
#include "engine/context.h"
#include "engine/download/download.h"
#include "engine/places.h"
#include "engine/recovery.h"
#include "engine/seed/seeded_chunks.h"
#include "engine/swarm_choice.h"
#include "engine/target_check.h"
#include "engine/url/download/blob_attempts.h"
#include "net/inbox.h"
#include "net/lifetime.h"

namespace p2p::engine {

// Most steps end on another thread, and meanwhile the content may be removed, seeded or stopped. So
// their callbacks are guarded by the Stage's turn.
class Stage {
 public:
  // Expires when another step begins, and with the content.
  using Turn = std::weak_ptr<const void>;

  explicit Stage(std::function<void()> on_begin = [] {}) : on_begin_(std::move(on_begin)) {}

  Turn begin(Step next) {
    on_begin_();
    step_ = next;
    turn_ = std::make_shared<char>();
    return turn_;
  }
  Step step() const { return step_; }
  bool is(Step step) const { return step_ == step; }
  Turn turn() const { return turn_; }

 private:
  std::function<void()> on_begin_;
  Step step_ = Step::kIdle;
  std::shared_ptr<const void> turn_ = std::make_shared<char>();
};

class Transfer final : private Steps {
 public:
  // `remove` destroys the transfer, once nothing of it is worth keeping.
  Transfer(Context& context, std::shared_ptr<Storage> storage, const ContentId& id, EntryKind kind,
           std::function<void()> remove);
  ~Transfer();

  const CacheEntry& entry() const { return entry_; }
  EntryEditor& edit() {
    wake();
    return edit_;
  }
  Consumers& consumers() { return consumers_; }
  const Consumers& consumers() const { return consumers_; }
  SeededPaths& paths() { return paths_; }
  Step step() const { return stage_.step(); }
  // Null while it is not hosted.
  node::HostedSwarm* swarm() const { return swarm_; }
  // Null without a download. One that has ended goes on serving.
  const Download* last_download() const { return download_.get(); }
  // Of that download; null for the content of a link.
  const BlobFetch* blob() const { return blob_.get(); }
  // That the last download has taken from older versions.
  std::uint64_t older_bytes() const { return older_bytes_; }
  std::filesystem::path data_path() const { return storage_->data_of(entry_.record); }
  // The paths of SeedRequest::older. They are not saved.
  const std::vector<std::filesystem::path>& older_paths() const { return older_paths_; }
  void set_older_paths(std::vector<std::filesystem::path> paths) {
    older_paths_ = std::move(paths);
  }
  // False if its download in this process could not verify an object.
  bool is_verified() const { return unverified_.empty(); }
  bool is_replica() const { return context_.replicas.contains(entry_.record.content); }

  // `is_new`: the storage is known to have nothing of the content.
  void attach(const std::shared_ptr<Consumer>& consumer, bool is_new = false);
  // Serves what the storage has, and resumes the detached requests of the record.
  void restore();
  // The same after a seeded path was copied into the store, but its peers stay connected.
  void on_moved();
  // Serves these complete files, in place of whatever it did.
  void serve(std::shared_ptr<const FileSet> files, Bytes encoded_manifest);
  // Serves the content from a target that a command has updated and verified, without reading it.
  // Does nothing unless OnlyCopies accepts it. `done` runs once the outcome is saved.
  void serve_updated(const std::string& path, const Link& link,
                     std::shared_ptr<const Manifest> manifest, const Requester& user, OnDone done);
  // See engine/cache/superseded.h. Another version is now at `path`, if that is given.
  void supersede(const std::string& path = {});
  bool accepts_updated_target() const { return only_copies_.accepts_updated_target(); }
  // Its download only opens the stored chunks, and fetches none.
  bool only_reopens_part() const { return only_reopens_part_; }
  // Evicts the less recently used half of Consumers::evictable(). False if
  // there are none.
  bool evict_chunks();
  // Notices files that were changed or deleted since they were verified, as a new request does.
  void check_files();
  // Rehashes a served content, and repairs it from peers.
  void verify();
  // The saved stamps no longer vouch for one of its files; see storage/records/suspects.h.
  void on_suspected();
  // Examines a target if the error proves that some of it is gone or has changed.
  void on_target_failed(const Error& why, bool is_gone);
  void tick();
  // Saves a changed record. Returns whether the transfer may rest: it needs no timer, and nothing
  // has woken it since the last call.
  bool flush();
  void rest(std::function<void()> on_wake) { on_wake_ = std::move(on_wake); }
  void wake();
  // Fails the handles, and ends downloads. A complete content is served on.
  void stop();

 private:
  void update();
  void remove_if_disposable() override;
  void add_users();
  bool needs_timers() const;

  Situation situation(Situation::Event event, const Error& why) const;
  void look() override;
  void on_looked(Found found);
  void check();
  void on_checked(Result<std::vector<FileStamp>> outcome);
  void check_target();
  void on_target_checked(TargetCheck::Hashes hashes, Result<TargetState> state);
  void set_aside();
  void check_stamps();
  std::function<void(const Error&)> watch_damage();
  void handle_damage();
  bool begin_repair();
  void download(bool is_new) override;
  void serve_part() override;
  void restart();
  void on_downloaded(bool is_part);
  void on_download_failed(const Download::Outcome& outcome);
  void seal(std::optional<std::vector<FileStamp>> as_checked = std::nullopt);
  void on_sealed(std::uint64_t until, Result<std::unique_ptr<FileSet>> sealed);
  void complete_consumers(std::uint64_t until);

  bool is_list_idle() const;
  void unload_list();
  void load_list();

  void host();
  void unhost() override;
  void fail(Problem problem, const Error& why);
  void fail_and_serve_on(Problem problem, const Error& why);
  void fail_unreadable(const Error& why);

  Context& context_;
  const std::shared_ptr<Storage> storage_;
  const std::function<void()> remove_;
  std::function<void()> on_wake_;  // set while it rests
  bool was_woken_ = true;
  net::Lifetime lifetime_;
  EntryEditor edit_;
  const CacheEntry& entry_ = edit_.entry();
  Consumers consumers_;
  SwarmChoice choice_{context_, *this};
  SeededPaths paths_{{context_, *this, *this, choice_}};
  OnlyCopies only_copies_{{context_, *this, *this, choice_}};
  Stage stage_{[this] { wake(); }};
  std::unique_ptr<BlobFetch> blob_;
  std::unique_ptr<Download> download_;
  node::HostedSwarm* swarm_ = nullptr;  // owned by the node
  std::stop_source stop_check_;
  // A read has failed. Readers wait until the data is hashed and offered to them anew.
  bool is_suspect_ = false;
  bool must_check_ = false;                      // look() may miss unreadable or corrupt files
  bool is_saved_complete_ = false;               // the record on the disk says so
  bool is_only_for_replicas_ = false;            // all consumers since it last had none
  bool only_reopens_part_ = false;               // no request has come since serve_part()
  std::optional<net::Inbox> damage_watch_;       // of the chunks that are offered now
  std::shared_ptr<SeededChunks> seeded_chunks_;  // null unless a seeded path is offered
  unsigned repairs_ = 0;                         // of the running download
  std::uint64_t older_bytes_ = 0;
  std::vector<std::filesystem::path> older_paths_;
  std::optional<std::int64_t> inherited_verification_;  // from a download, until it is sealed
  ListTimer list_timer_;
  BlobAttempts blob_attempts_;
  std::string unverified_;  // the download's warning, for later requests
};

}  // namespace p2p::engine
