// BlobFetch: what a download of a blob does beside its swarm: reads from the origin when it is this
// host's turn, and checks the whole against its digests.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>

#include "engine/fetch_sample.h"
#include "engine/siblings/sibling_search.h"
#include "engine/url/download/blob_check.h"
#include "engine/url/download/origin_reader.h"
#include "net/jobs.h"
#include "node/swarm/swarm_session.h"
#include "peer/origin_fallback.h"
#include "storage/download/store.h"

namespace p2p::engine {

struct CheckNote;

struct BlobConfig {
  // Its objects, with their digests or else the versions that the origin must serve.
  std::shared_ptr<const origin::Listing> listing;
  std::shared_ptr<const Manifest> manifest;      // without hashes
  std::string shown_name = {};                   // to those who may know names
  std::shared_ptr<OriginHost> origin = nullptr;  // null: only peers are asked
  RefusedSigners refused = {};
  // The content id identifies the bytes, by a SHA-256 or a strong ETag, so a partial download is
  // kept and resumed.
  bool resumes = true;
  // Reads all chunks from the origin at once. The caller must request none from peers.
  bool origin_only = false;
  // False if readers need not wait for check(). They fail afterwards if it does.
  bool awaits_check = true;
  FileIds ids = nullptr;
  // Without ids: the manifest as a peer has it, whose chunk hashes find the files in the cache.
  std::shared_ptr<const Manifest> claimed = nullptr;
  ObjectPlaces places = {};  // objects that need not be read from the origin
  bool borrows = true;       // other blobs are searched for its objects
  // See BlobSource. Until it has passed, the caller must request no chunk from peers.
  std::shared_ptr<AccessCheck> access = nullptr;
};

class BlobFetch {
 public:
  BlobFetch(Context& context, BlobConfig config, const CacheEntry& entry);
  ~BlobFetch() { stop_access_.request_stop(); }

  const Manifest& manifest() const { return *config_.manifest; }
  const origin::Listing& listing() const { return *config_.listing; }
  const std::shared_ptr<const Manifest>& claimed() const { return config_.claimed; }
  // After check(), that of a single file has its SHA-256.
  FileIds ids() const;
  const std::shared_ptr<ChunkProofs>& proofs() const { return proofs_; }
  struct Handlers {
    std::function<void(const Error&)> on_store_failed;
    std::function<void(const Status&)> on_access;  // BlobConfig::access has passed or failed
  };
  // When the session's swarm has started.
  void start(node::SwarmSession& session, const net::ContentIo& io,
             std::shared_ptr<const SharedFiles> shared, Handlers handlers);
  // As in SessionHandlers.
  void on_turn(bool reads);
  void on_chunk(ChunkIndex chunk);
  // Chunks that reads wait for or come to next, the most urgent first.
  void set_urgent(const std::vector<ChunkIndex>& chunks, bool is_waiting);
  // Call it after set_urgent(). While it is true, only chunks that have been urgent are read.
  void set_on_demand(bool is_on_demand);
  // Call it several times a second. `timeout` is the shortest of the waiting requests.
  void tick(Time now, Duration timeout);
  // Nothing more is read from the origin.
  void stop();
  // All chunks are here: kCorrupt where they are not the file that was wanted. If the
  // access check fails, only Handlers::on_access is called.
  void check(bool contradicts_shared, std::function<void(const Status&)> done);
  // What it turned out to be, after check().
  const std::optional<Sha256>& digest() const { return digest_; }

  // After check(); see BlobCheck.
  std::string warning() const { return check_ ? check_->warning() : ""; }

  // check() found another digest than the expected one.
  bool is_mismatch() const { return mismatch_.has_value(); }
  const std::optional<Mismatch>& mismatch() const { return mismatch_; }
  bool awaits_check() const { return config_.awaits_check; }
  // Whether a later download can use the chunks stored so far, but for those of mismatch().
  bool is_resumable() const;

  bool has_origin() const { return config_.origin != nullptr; }
  bool is_origin_only() const { return config_.origin_only || awaits_access(); }
  bool is_checking_access() const { return is_checking_access_; }
  // Whether the origin can no longer complete this chunk, since one of its objects has changed.
  bool is_spoiled(ChunkIndex chunk) const { return spoiled_.test(chunk); }
  bool reading() const { return reader_ != nullptr; }
  auto health() const { return reader_ ? reader_->health() : OriginReader::Health(); }
  // Of what was read so far.
  std::uint64_t origin_bytes() const {
    return read_bytes_ - std::min(read_bytes_, borrowed_bytes());
  }
  const ObjectSources& sources() const { return *sources_; }
  std::uint64_t borrowed_bytes() const { return sources_->store_bytes + sources_->peer_bytes; }
  // Also counts incomplete and skipped chunks, which can take minutes under a low rate limit.
  std::uint64_t received_bytes() const { return *received_bytes_; }
  // Why the origin gave nothing when it was last asked.
  const std::optional<Error>& failure() const { return failure_; }
  void describe(FetchSample& sample) const;

 private:
  enum class Reading { kNothing, kUrgent, kRest };
  bool awaits_access() const;
  bool needs_peers() const;
  void check_access(std::function<void()> then = nullptr);
  void check_postponed();
  void apply(const CheckNote& note);
  void end_check();
  unsigned connections() const;
  void limit_sample_turn(Time now);
  void give_up_turn();
  void update_shortcut(Time now);
  void update_reader();
  void on_read(ChunkIndex chunk);
  void on_end(const Status& read);
  bool bypasses_peers() const;
  Bitfield due() const;
  Bitfield wanted() const;

  Context& context_;
  net::Loop& loop_;
  const CacheEntry& entry_;
  BlobConfig config_;
  const Layout layout_;
  const std::shared_ptr<ChunkProofs> proofs_;
  const std::shared_ptr<std::atomic<std::uint64_t>> received_bytes_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  node::SwarmSession* session_ = nullptr;
  std::shared_ptr<ChunkWriter> writer_;
  Handlers handlers_;
  std::function<void(const Status&)> on_checked_;
  std::optional<peer::OriginFallback> fallback_;  // from start() to stop(), if there is an origin
  std::uint64_t peer_chunks_ = 0;
  std::optional<BlobCheck> check_;
  std::shared_ptr<const ReusePlan> reuse_;  // reads the shared files
  std::vector<ChunkIndex> urgent_;
  std::optional<Bitfield> undemanded_;  // see set_on_demand()
  Time blocks_peers_since_ = kNever;
  bool has_yielded_ = false;  // its turn, which perhaps no other host has taken
  peer::OriginShortcut shortcut_;
  Reading reading_ = Reading::kNothing;
  const std::shared_ptr<ObjectSources> sources_ = std::make_shared<ObjectSources>();
  std::optional<SiblingSearch> search_;
  std::unique_ptr<OriginReader> reader_;
  bool turn_ = false, is_waiting_ = false;
  std::optional<Mismatch> mismatch_;
  std::uint64_t read_bytes_ = 0;
  std::optional<Error> failure_;
  std::optional<Sha256> digest_;
  Time next_look_ = Time::min();
  Bitfield spoiled_{layout_.chunk_count()};

  bool is_checking_access_ = false;
  std::stop_source stop_access_;
  net::JobThreads access_thread_{loop_, 1};
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
