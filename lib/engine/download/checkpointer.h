// Checkpointer: the store of one download, and all its jobs on worker threads.
//
// The order of calls is perhaps share(), then open(), checkpoint() any number of times, and
// commit(). close() may come at any point, and is the last.
#pragma once

#include <functional>
#include <memory>
#include <stop_token>

#include "engine/context.h"
#include "engine/entry_editor.h"
#include "net/lifetime.h"
#include "net/transport/events.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {

inline constexpr Duration kCheckpointInterval = std::chrono::seconds(2);

class Checkpointer {
 public:
  enum class State {
    kNew,
    kSharing,  // and then kNew again
    kOpening,
    kOpen,
    kCheckpointing,
    kCommitQueued,  // behind a checkpoint
    kCommitting,
    kClosing,  // jobs are still running
    kClosed,
  };
  using OnDamage = std::function<void(const Error&)>;

  // `where` is a path on the store's disk. With `on_damage`, all reads are verified; see
  // VerifiedChunks. `on_end` gets the first failure, or the success of the commit.
  Checkpointer(Context& context, std::filesystem::path where, OnDamage on_damage, OnDone on_end);

  State state() const { return state_; }
  bool is_closed() const { return state_ >= State::kClosing; }
  // Links the files that other entries of the cache have, and counts them as stored. Without
  // sources, `done` comes within the call.
  void share(EntryEditor& edit, SharingJob job, std::function<void()> done);
  // Null if nothing is shared.
  const std::shared_ptr<const SharedFiles>& shared() const { return shared_; }

  void open(const CacheEntry& entry, OpenStore open_store, StoreOptions options,
            std::function<void()> on_open);
  // Null until it is open.
  const std::shared_ptr<DownloadStore>& store() const { return store_; }
  const std::filesystem::path& path() const { return where_; }
  // The chunks to fetch, from on_open on. Of size 0: all.
  const Bitfield& wanted() const { return wanted_; }
  void set_encoded_manifest(Bytes encoded) { encoded_manifest_ = std::move(encoded); }
  // The swarm's access to the open store. Once. The arguments may be null; see net::ContentIo.
  std::shared_ptr<net::ContentIo> connect(std::shared_ptr<const ReusePlan> reuse,
                                          std::shared_ptr<ChunkProofs> proofs);
  // A thread is writing a chunk right now.
  bool is_writing() const;
  // Offers the chunks that are written from now on to these targets.
  void set_targets(std::vector<std::shared_ptr<RemoteTarget>> targets);
  void revoke_offers();

  // Journals `have`, unless a checkpoint is running. Unless `is_urgent`, only when one is due, and
  // only as much as needs no sync of the file system. A resume hashes the rest.
  void checkpoint(const Bitfield& have, bool is_urgent);
  // The chunks that survive a crash.
  const Bitfield& synced() const { return synced_; }
  // Whether commit() ends with a checkpoint, since only a selection of the content is stored.
  bool leaves_partial(const Bitfield& have) const;
  void commit(const Bitfield& have);
  // The commit has begun, and leaves_partial() was true.
  bool is_partial() const { return is_partial_; }

  // `job` must own all that it uses. `done` is skipped after close().
  void run(net::Loop::Job kind, std::function<void()> job, std::function<void()> done);
  // `on_closed` follows the last job, or comes within the call. `clean_up` may be null.
  void close(std::function<Status(DownloadStore&)> clean_up, std::function<void()> on_closed);

 private:
  class Writer;

  void sync(const Bitfield& have, bool commits);

  Context& context_;
  std::filesystem::path where_;
  const OnDamage on_damage_;
  const OnDone on_end_;
  std::function<void()> on_closed_;
  State state_ = State::kNew;
  Bytes encoded_manifest_;
  std::shared_ptr<DownloadStore> store_;
  std::shared_ptr<const SharedFiles> shared_;
  std::shared_ptr<const Manifest> manifest_;
  std::shared_ptr<Writer> writer_;  // from connect() on
  Bitfield wanted_, synced_, to_commit_;
  bool is_partial_ = false;
  Time next_checkpoint_ = net::Loop::now() + kCheckpointInterval;
  unsigned jobs_ = 0;
  std::stop_source stop_opening_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
