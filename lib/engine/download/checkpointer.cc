#include "engine/download/checkpointer.h"

#include <algorithm>
#include <mutex>
#include <utility>

#include "content/verified_chunks.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/remote_target.h"
#include "net/log.h"

namespace p2p::engine {

class Checkpointer::Writer : public ChunkWriter {
 public:
  using Targets = std::vector<std::shared_ptr<RemoteTarget>>;

  explicit Writer(std::shared_ptr<ChunkWriter> store) : store_(std::move(store)) {}

  Status write_chunk(ChunkIndex chunk, ByteView bytes) override {
    ++writes;
    for (const auto& target : targets()) target->offer(chunk, bytes);
    Status written = store_->write_chunk(chunk, bytes);
    --writes;
    return written;
  }

  Targets targets() {
    const std::lock_guard lock(mutex_);
    return targets_;
  }

  void set_targets(Targets targets) {
    const std::lock_guard lock(mutex_);
    targets_ = std::move(targets);
  }

  std::atomic<unsigned> writes = 0;  // in progress

 private:
  const std::shared_ptr<ChunkWriter> store_;
  std::mutex mutex_;
  Targets targets_;
};

Checkpointer::Checkpointer(Context& context, std::filesystem::path where, OnDamage on_damage,
                           OnDone on_end)
    : context_(context),
      where_(std::move(where)),
      on_damage_(std::move(on_damage)),
      on_end_(std::move(on_end)) {}

void Checkpointer::share(EntryEditor& edit, SharingJob job, std::function<void()> done) {
  if (job.sources.empty()) return done();

  auto wait = context_.network.wait_until_closed(job.content);
  const auto token =
      std::make_shared<std::shared_ptr<const void>>(context_.network.store_token(job.content));
  job.prepare = [wait, prepare = context_.cache->preparer(job.content, Resume::kVerify)](
                    const std::stop_token& stop) {
    wait();
    return prepare(stop);
  };
  if (job.links) job.on_suspects = context_.on_suspects;
  const auto found = std::make_shared<std::shared_ptr<const SharedFiles>>();
  const bool links = job.links;
  state_ = State::kSharing;
  run(
      net::Loop::Job::kOpen,
      [found, token, job = std::move(job), stop = stop_opening_.get_token()] {
        *found = share_files(job, stop);
        token->reset();
      },
      [this, found, links, &edit, &entry = edit.entry(), done = std::move(done)] {
        state_ = State::kNew;
        shared_ = *found;
        if (!shared_ || !links) return done();
        std::uint64_t bytes = 0;
        for (const IndexedFile& file : shared_->index) bytes += file.bytes;
        edit.set_stored(std::max(entry.partial_bytes, bytes));
        // A repair also keeps the links that it has.
        const auto index = std::make_shared<FileIndex>(shared_->index);
        const auto before = context_.cache->files().index_of(entry.record.content);
        for (std::size_t i = 0; before && i < std::min(before->size(), index->size()); ++i)
          if (!(*index)[i].stamp) (*index)[i] = (*before)[i];
        context_.cache->files().set(entry.record.content, index);
        done();
      });
}

void Checkpointer::open(const CacheEntry& entry, OpenStore open_store, StoreOptions options,
                        std::function<void()> on_open) {
  // A weak pointer to the store would expire before its destructor has released the lock.
  struct Owner {
    std::shared_ptr<const void> token;  // outlives the store
    Result<std::unique_ptr<DownloadStore>> store = interrupted_error("interrupted");
  };
  auto wait = context_.network.wait_until_closed(entry.record.content);
  const auto opened = std::make_shared<Owner>();
  opened->token = context_.network.store_token(entry.record.content);
  options.resume_job.stop = stop_opening_.get_token();
  options.shared = shared_;
  manifest_ = entry.manifest;
  wanted_ = options.selected;
  state_ = State::kOpening;
  run(
      net::Loop::Job::kOpen,
      [opened, options, wait = std::move(wait), open = std::move(open_store),
       manifest = entry.manifest] {
        wait();
        if (!options.resume_job.stop.stop_requested()) opened->store = open(manifest, options);
      },
      [this, opened, on_open = std::move(on_open)] {
        if (!opened->store) return on_end_(opened->store.error());
        store_ = {opened, opened->store->get()};
        where_ = store_->target();
        if (const Part* const part = store_->part()) wanted_ = part->chunks(*manifest_);
        synced_ = Bitfield(store_->resumed().size());
        state_ = State::kOpen;
        on_open();
      });
}

std::shared_ptr<net::ContentIo> Checkpointer::connect(std::shared_ptr<const ReusePlan> reuse,
                                                      std::shared_ptr<ChunkProofs> proofs) {
  net::ContentIo io{manifest_, manifest_->layout(),          store_,
                    store_,    std::move(encoded_manifest_), std::move(reuse),
                    proofs};
  if (on_damage_) {
    const auto hash_of = [manifest = manifest_, proofs](ChunkIndex chunk) {
      return proofs ? proofs->find(chunk).value_or(ProvenChunk()).digest
                    : manifest->chunk_hashes[chunk];
    };
    const auto verified = std::make_shared<VerifiedChunks>(
        VerifiedChunks::Config{io.layout, hash_of, store_, store_, on_damage_});
    io.reader = verified;
    io.writer = verified;
  }
  io.writer = writer_ = std::make_shared<Writer>(io.writer);
  return std::make_shared<net::ContentIo>(std::move(io));
}

bool Checkpointer::is_writing() const { return writer_ && writer_->writes > 0; }

void Checkpointer::set_targets(std::vector<std::shared_ptr<RemoteTarget>> targets) {
  writer_->set_targets(std::move(targets));
}

void Checkpointer::revoke_offers() {
  if (writer_)
    for (const auto& target : writer_->targets()) target->revoke();
}

void Checkpointer::checkpoint(const Bitfield& have, bool is_urgent) {
  if (state_ != State::kOpen || (!is_urgent && net::Loop::now() < next_checkpoint_) ||
      have.count() == synced_.count())
    return;
  if (is_urgent) return sync(have, false);
  Bitfield added = have, journaled = have;
  journaled -= added -= synced_;
  sync(journaled |= chunks_in_few_files(*manifest_, added), false);
}

bool Checkpointer::leaves_partial(const Bitfield& have) const {
  return wanted_.size() > 0 && store_->part() == nullptr && !have.all();
}

void Checkpointer::commit(const Bitfield& have) {
  is_partial_ = leaves_partial(have);
  if (state_ == State::kOpen) return sync(have, true);
  state_ = State::kCommitQueued;
  to_commit_ = have;
}

void Checkpointer::sync(const Bitfield& have, bool commits) {
  state_ = commits ? State::kCommitting : State::kCheckpointing;
  const auto written = std::make_shared<Status>();
  run(
      net::Loop::Job::kShort,
      [store = store_, have, written, is_whole = commits && !is_partial_] {
        *written = is_whole ? store->commit() : store->checkpoint(have);
      },
      [this, written, have, began = net::Loop::now()] {
        if (!*written) return on_end_(*written);
        synced_ = have;
        if (state_ == State::kCommitQueued) return sync(to_commit_, true);
        if (state_ == State::kCommitting) {
          for (const std::string& note : store_->notes()) net::log_warn(note);
          return on_end_({});
        }
        state_ = State::kOpen;
        // Checkpoints take at most a fifth of a slow disk's time.
        const Time now = net::Loop::now();
        next_checkpoint_ = now + std::max(kCheckpointInterval, (now - began) * 4);
      });
}

void Checkpointer::run(net::Loop::Job kind, std::function<void()> job, std::function<void()> done) {
  ++jobs_;
  context_.loop.work(
      store_ ? std::filesystem::path(store_->mount()) : where_, kind, std::move(job),
      lifetime_.guard([this, done = std::move(done), running = context_.network.disk_job_token()] {
        --jobs_;
        if (!is_closed()) return done();
        if (jobs_ == 0) close(nullptr, std::move(on_closed_));
      }));
}

void Checkpointer::close(std::function<Status(DownloadStore&)> clean_up,
                         std::function<void()> on_closed) {
  stop_opening_.request_stop();
  if (clean_up && store_)
    run(
        net::Loop::Job::kShort, [store = store_, clean_up] { (void)clean_up(*store); }, nullptr);
  state_ = jobs_ == 0 ? State::kClosed : State::kClosing;
  if (jobs_ == 0) return on_closed();
  on_closed_ = std::move(on_closed);
}

}  // namespace p2p::engine
