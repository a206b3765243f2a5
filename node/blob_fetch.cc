#include "node/blob_fetch.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "content/blob.h"
#include "net/log.h"

namespace p2p::net {
namespace {

// What neighbours have is left out of what is read, as of so long ago at most.
constexpr Duration kRescanInterval = std::chrono::milliseconds(100);

}  // namespace

BlobFetch::BlobFetch(Loop& loop, BlobConfig config, const ContentId& content,
                     std::shared_ptr<Bandwidth> bandwidth)
    : loop_(loop),
      config_(std::move(config)),
      layout_{config_.bytes, blob_chunk_bytes(config_.bytes)},
      proofs_(std::make_shared<ChunkProofs>(content, layout_.chunk_count(), config_.refused)),
      bandwidth_(std::move(bandwidth)) {}

void BlobFetch::start(SwarmSession& session, const std::shared_ptr<Store>& store) {
  session_ = &session;
  store_ = store;
  hash_.emplace(loop_, store->target(), layout_, store);
  timer_.emplace(loop_, [this] {
    if (!turn_ || reader_) return;
    nowhere().none() ? timer_->arm(Loop::now() + kRescanInterval) : read();
  });
  if (turn_) read();
}

void BlobFetch::on_turn(bool reads) {
  turn_ = reads;
  if (!reads) reader_.reset();
  if (reads && session_ && !reader_) read();
}

Bitfield BlobFetch::nowhere() const {
  const peer::Swarm& swarm = session_->swarm();
  Bitfield chunks(layout_.chunk_count());
  for (auto chunk = swarm.next_nowhere(0); chunk; chunk = swarm.next_nowhere(*chunk + 1)) {
    chunks.set(*chunk);
    if (*chunk + 1 == chunks.size()) break;
  }
  return chunks;
}

void BlobFetch::read() {
  OriginReader::Handlers handlers;
  handlers.on_chunk = [this](ChunkIndex chunk) { on_read(chunk); };
  handlers.on_end = [this](const Status& read) { on_end(read); };
  reader_ = std::make_unique<OriginReader>(
      loop_,
      OriginReader::Config{config_.client, config_.origin, config_.state, layout_, store_, proofs_,
                           bandwidth_, received_bytes_},
      nowhere(), std::move(handlers));
}

void BlobFetch::on_read(ChunkIndex chunk) {
  origin_bytes_ += layout_.length_of(chunk);
  failure_.reset();
  session_->on_chunk_read(chunk);
}

void BlobFetch::on_chunk() {
  const Time now = Loop::now();
  if (now < next_look_) return;
  next_look_ = now + kRescanInterval;
  hash_->advance(session_->swarm().have());
  if (reader_) reader_->set_wanted(nowhere());
}

// Chunks that a neighbour had may be nowhere again.
void BlobFetch::on_end(const Status& read) {
  reader_.reset();
  if (read) return timer_->arm(Loop::now() + kRescanInterval);
  failure_ = read.error();
  log_warn(absl::StrCat("cannot read a file from its origin: ", read.error().message));
  turn_ = false;
  session_->on_reading_failed();
}

bool BlobFetch::is_resumable() const {
  // Without a digest, the chunks belong to an ETag that the origin has replaced.
  const bool is_outdated = !config_.digest && failure_ && failure_->code == ErrorCode::kCorrupt;
  return config_.resumes && !is_mismatch() && !is_outdated;
}

void BlobFetch::stop() {
  turn_ = false;
  reader_.reset();
}

void BlobFetch::check(std::function<void(const Status&)> done) {
  stop();
  hash_->finish([this, done = std::move(done)](const Result<Sha256>& found) {
    if (!found) return done(found.error());
    digest_ = *found;
    if (!is_mismatch()) return done({});
    done(Error{ErrorCode::kCorrupt,
               absl::StrCat("this is another file than was wanted: its SHA-256 is ", found->hex(),
                            ", not ", config_.digest->hex())});
  });
}

}  // namespace p2p::net
