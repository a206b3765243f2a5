#include "node/prefix_hash.h"

#include <algorithm>
#include <utility>

namespace p2p::net {
namespace {

// Hashed in one go, so that the threads of its disk serve others in between.
constexpr std::uint64_t kStepBytes = 64 * 1024 * 1024;

}  // namespace

struct PrefixHash::State {
  Layout layout;
  std::shared_ptr<const ChunkReader> reader;
  std::shared_ptr<BlobCheck> check;
  ChunkIndex next = 0;  // to be hashed
  Status failed;

  void hash_to(ChunkIndex end) {
    Bytes bytes;
    for (; next < end; ++next) {
      bytes.resize(layout.length_of(next));
      failed = reader->read(next, 0, bytes);
      if (!failed) return;
      check->update(bytes);
    }
  }
};

PrefixHash::PrefixHash(Loop& loop, std::filesystem::path where, Layout layout,
                       std::shared_ptr<const ChunkReader> reader, std::shared_ptr<BlobCheck> check)
    : loop_(loop),
      where_(std::move(where)),
      state_(std::make_shared<State>(State{layout, std::move(reader), std::move(check), 0, {}})) {
  if (!state_->check->needs_bytes()) state_->next = ready_ = layout.chunk_count();
}

PrefixHash::~PrefixHash() = default;

void PrefixHash::advance(const Bitfield& have) {
  if (ready_ < have.size()) ready_ = have.next_clear(ready_);
  step();
}

void PrefixHash::finish(std::function<void(const Status&)> done) {
  ready_ = state_->layout.chunk_count();
  done_ = std::move(done);
  step();
}

// What is left for the end is hashed then, however little; before that only whole steps are worth a
// job.
void PrefixHash::step() {
  if (running_) return;
  const ChunkIndex most =
      static_cast<ChunkIndex>(std::max<std::uint64_t>(kStepBytes / state_->layout.chunk_bytes, 1));
  if (!done_ && ready_ - state_->next < most) return;
  running_ = true;
  loop_.work(
      where_, Loop::Job::kLong,
      [state = state_, end = std::min(ready_, state_->next + most)] { state->hash_to(end); },
      [this, alive = std::weak_ptr<bool>(alive_)] {
        if (!alive.expired()) on_step();
      });
}

void PrefixHash::on_step() {
  running_ = false;
  if (!done_) return step();
  if (!state_->failed) return std::exchange(done_, nullptr)(state_->failed.error());
  if (state_->next < state_->layout.chunk_count()) return step();
  std::exchange(done_, nullptr)({});
}

}  // namespace p2p::net
