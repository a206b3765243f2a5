#include "engine/siblings/swarm_tap.h"

#include <algorithm>
#include <condition_variable>
#include <list>
#include <set>

#include "base/units.h"
#include "engine/network.h"
#include "engine/siblings/siblings.h"

namespace p2p::engine {
namespace {

constexpr Duration kTapTick = std::chrono::milliseconds(100);
// The next single object may need the same swarm, but its peers have few slots.
constexpr Duration kTapLingerTime = std::chrono::seconds(1);
constexpr Duration kLoneTapTimeout = std::chrono::seconds(1);
constexpr std::uint64_t kTapReadAheadBytes = 2 * kMiB, kMaxTapBytes = 64 * kMiB;

}  // namespace

// The chunks that have arrived and are not read yet. Thread-safe.
class SwarmTap::Window : public ChunkReader, public ChunkWriter {
 public:
  Window(Layout layout, std::function<void()> on_need)
      : layout_(layout), on_need_(std::move(on_need)) {}

  Status read(ChunkIndex, std::uint32_t, MutableBytes) const override { return Error{}; }

  Status write_chunk(ChunkIndex chunk, ByteView bytes) override {
    auto copy = std::make_shared<const Bytes>(bytes.begin(), bytes.end());
    const std::lock_guard lock(mutex_);
    if (wanted_.erase(chunk) > 0) arrived_.push_back({chunk, std::move(copy), bytes.size()});
    // Chunks that also have other objects are never read to their end.
    const auto oldest = std::ranges::find_if(
        arrived_, [this](const Arrived& each) { return !awaited_.contains(each.chunk); });
    if (arrived_.size() > capacity() && oldest != arrived_.end()) arrived_.erase(oldest);
    changed_.notify_all();
    return {};
  }

  Status take(std::uint64_t offset, MutableBytes out, const std::stop_token& stop) {
    if (offset > layout_.total_bytes || out.size() > layout_.total_bytes - offset) return Error{};
    will_read(offset, out.size());
    while (!out.empty()) {
      const auto chunk = layout_.chunk_at(offset);
      const std::size_t first = layout_.within_chunk(offset);
      const std::size_t count = std::min(out.size(), layout_.length_of(chunk) - first);
      const auto bytes = await(chunk, count, stop);
      if (!bytes) return unreachable_error("the peers have stopped sending");
      std::copy_n(bytes->data() + first, count, out.begin());
      out = out.subspan(count);
      offset += count;
    }
    return {};
  }

  void will_read(std::uint64_t offset, std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    for (ChunkIndex chunk = layout_.chunk_at(offset);
         chunk < unrequested_.size() && layout_.offset_of(chunk) < offset + bytes; ++chunk)
      unrequested_.set(chunk);
  }

  std::vector<ChunkIndex> wanted() {
    const std::lock_guard lock(mutex_);
    return {wanted_.begin(), wanted_.end()};
  }
  bool is_awaited() {
    const std::lock_guard lock(mutex_);
    return !awaited_.empty();
  }
  // False if a read is waiting.
  bool clear() {
    const std::lock_guard lock(mutex_);
    if (!awaited_.empty()) return false;
    wanted_.clear();
    arrived_.clear();
    return true;
  }
  void close() {
    const std::lock_guard lock(mutex_);
    on_need_ = nullptr;
    arrived_.clear();
    changed_.notify_all();
  }

 private:
  struct Arrived {
    ChunkIndex chunk;
    std::shared_ptr<const Bytes> bytes;
    std::size_t unread;
  };

  std::size_t capacity() const { return kMaxTapBytes / layout_.chunk_bytes; }

  // Null after close() or `stop`.
  std::shared_ptr<const Bytes> await(ChunkIndex chunk, std::size_t count,
                                     const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    const auto find = [&] { return std::ranges::find(arrived_, chunk, &Arrived::chunk); };
    const std::size_t before = wanted_.size();
    if (find() == arrived_.end()) wanted_.insert(chunk);
    unrequested_.reset(chunk);
    const std::uint64_t last = chunk + 1 + kTapReadAheadBytes / layout_.chunk_bytes;
    for (ChunkIndex next = unrequested_.next_set(chunk);
         next <= last && next < unrequested_.size() && wanted_.size() < capacity() / 2;
         next = unrequested_.next_set(next)) {
      unrequested_.reset(next);
      if (std::ranges::count(arrived_, next, &Arrived::chunk) == 0) wanted_.insert(next);
    }
    if (on_need_ && wanted_.size() > before) on_need_();
    const auto waiting = awaited_.insert(chunk);
    // Another reader may have taken the chunk's last bytes, if two have read the same ones.
    changed_.wait(lock, stop, [&] {
      if (on_need_ && find() == arrived_.end() && wanted_.insert(chunk).second) on_need_();
      return !on_need_ || find() != arrived_.end();
    });
    awaited_.erase(waiting);
    const auto found = find();
    if (found == arrived_.end()) return nullptr;
    auto bytes = found->bytes;
    if ((found->unread -= std::min(count, found->unread)) == 0) arrived_.erase(found);
    return bytes;
  }

  const Layout layout_;
  std::mutex mutex_;  // guards the rest
  std::condition_variable_any changed_;
  std::function<void()> on_need_;                // null once it is closed
  Bitfield unrequested_{layout_.chunk_count()};  // of the chunks that will be read
  std::set<ChunkIndex> wanted_;
  std::multiset<ChunkIndex> awaited_;
  std::list<Arrived> arrived_;  // the oldest first
};

SwarmTap::SwarmTap(Context& context, HeardTable heard)
    : context_(context),
      heard_(std::move(heard)),
      window_(std::make_shared<Window>(Layout{table()->bytes, blob_chunk_bytes(table()->bytes)},
                                       [&loop = context.loop, task = lifetime_.guard([this] {
                                         on_need();
                                       })] { loop.post(task); })),
      source_(std::make_shared<ObjectSource>(ObjectSource::Kind::kPeers,
                                             std::bind_front(&Window::take, window_))),
      timer_(context.loop, [this] { tick(); }) {}

EntryRecord SwarmTap::record() const {
  return {.content = table()->content(),
          .psk = context_.network.public_psk(),
          .kind = StoredBlob{table()->digest, table()->kind, std::nullopt, table()->edition}};
}

void SwarmTap::will_read(std::uint64_t offset, std::uint64_t bytes) {
  window_->will_read(offset, bytes);
}

void SwarmTap::on_need() {
  used_at_ = net::Loop::now();
  has_joined() ? steer() : tick();
}

void SwarmTap::join() {
  node::SessionConfig config = context_.network.session_config(record());
  config.keeps_chunks = false;
  node::SessionHandlers handlers;
  handlers.on_source_failed = [](const Error&) {};
  handlers.on_alone = [this] { listing_ = Listing::kAlone; };
  swarm_ = &context_.network.node().host(std::move(config), std::move(handlers));
  listing_ = Listing::kNone;
  received_bytes_ = 0;
  progressed_ = net::Loop::now();

  const auto manifest = std::make_shared<const Manifest>(blob_manifest(table()->bytes));
  const Layout layout = manifest->layout();
  const auto io =
      std::make_shared<net::ContentIo>(net::ContentIo{manifest, layout, window_, window_});
  io->proofs = std::make_shared<ChunkProofs>(table()->content(), layout.chunk_count());
  node::SwarmSession& session = swarm_->session();
  session.core().set_manifest_known();
  steer();
  session.start(io, Bitfield(layout.chunk_count()));

  // Trackers limit the rate of announces, so a single object gets one only if its sender is slow.
  session.tell(&peer::Session::add_seeders, std::vector{heard_.sender});
  if (table()->offsets.size() > 1) announce();
}

void SwarmTap::announce() {
  listing_ = Listing::kAnnounced;
  context_.network.node().announce(*swarm_, context_.network.owners_of(record()));
}

void SwarmTap::steer() {
  swarm_->session().set_limits(limits_);
  swarm_->session().tell(&peer::Session::set_reading, window_->wanted(), true);
}

Duration SwarmTap::timeout() const {
  const node::SwarmSession& session = swarm_->session();
  const bool needs_chunks_now = table()->started != 0 && !waits_for_download_;
  const bool is_informed = !session.core().is_dialling() && !session.peer_samples().empty();
  const auto is_nowhere = [&](ChunkIndex i) { return session.core().swarm().next_nowhere(i) == i; };
  if (needs_chunks_now && is_informed && std::ranges::all_of(window_->wanted(), is_nowhere))
    return Duration::zero();

  if (session.has_connections() || session.core().is_dialling()) return kTapTimeout;
  const bool is_gone = listing_ == Listing::kAlone && session.core().peers_met() == 0;
  return is_gone ? Duration::zero() : kLoneTapTimeout;
}

void SwarmTap::tick() {
  if (!is_open() || context_.is_stopping()) return close();
  const Time now = net::Loop::now();
  const bool is_awaited = window_->is_awaited();
  if (is_awaited) used_at_ = now;
  if (now - used_at_ >= kTapLingerTime && leave_if_idle()) return;

  timer_.arm(now + kTapTick);
  if (!has_joined()) return context_.siblings->admit(shared_from_this()) ? join() : void();

  const std::uint64_t before =
      std::exchange(received_bytes_, swarm_->session().core().received_bytes());
  if (received_bytes_ > before || !is_awaited)
    progressed_ = now;
  else if (now - progressed_ >= timeout())
    return close();
  if (is_awaited && listing_ == Listing::kNone) announce();
  steer();
}

bool SwarmTap::leave_if_idle() {
  if (!window_->clear()) return false;
  leave();
  return true;
}

void SwarmTap::leave() {
  timer_.arm(kNever);
  if (has_joined()) context_.network.node().drop(std::exchange(swarm_, nullptr)->id());
}

void SwarmTap::close() {
  source_->has_failed = true;
  window_->close();
  leave();
}

void Context::close_tap(const ContentId& id) {
  if (siblings != nullptr) siblings->leave_swarm(id);
  if (const auto found = taps.extract(id))
    if (const auto tap = found.mapped().lock()) tap->close();
}

}  // namespace p2p::engine
