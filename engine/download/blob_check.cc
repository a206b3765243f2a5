#include "engine/download/blob_check.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p::engine {
namespace {

// Hashed in one go, so that the threads of its disk serve others in between.
constexpr std::uint64_t kStepBytes = 64 * 1024 * 1024;

}  // namespace

BlobCheck::BlobCheck(std::shared_ptr<const origin::Listing> listing, bool finds_sha256)
    : listing_(std::move(listing)), finds_sha256_(finds_sha256 && !listing_->is_folder) {
  if (!listing_->objects.empty()) begin_object();
  update({});
}

bool BlobCheck::needs_bytes() const {
  return finds_sha256_ || std::ranges::any_of(listing_->objects, &origin::Object::has_digest);
}

void BlobCheck::update(ByteView bytes) {
  while (object_ < listing_->objects.size()) {
    const ByteView part = bytes.first(std::min<std::uint64_t>(left_, bytes.size()));
    if (sha256_) sha256_->update(part);
    if (git_hash_) git_hash_->update(part);
    bytes = bytes.subspan(part.size());
    left_ -= part.size();
    if (left_ > 0) return;
    end_object();
    if (++object_ < listing_->objects.size()) begin_object();
  }
}

void BlobCheck::begin_object() {
  const origin::Object& object = listing_->objects[object_];
  left_ = object.bytes();
  sha256_.reset();
  git_hash_.reset();
  if (object.sha256 || finds_sha256_) sha256_.emplace();
  if (!object.sha256 && !object.git_hash.empty()) git_hash_.emplace(left_);
}

void BlobCheck::end_object() {
  const origin::Object& object = listing_->objects[object_];
  const auto compare = [&](const char* hash, const std::string& found, const std::string& wanted) {
    if (found == wanted || !outcome_) return;
    outcome_ =
        Error{ErrorCode::kCorrupt, absl::StrCat(object.path.empty() ? "the file" : object.path,
                                                " has a checksum mismatch: its ", hash, " is ",
                                                found, ", expected ", wanted)};
  };
  if (git_hash_) compare("git hash", git_hash_->finish(), object.git_hash);
  if (!sha256_) return;
  const Sha256 found = sha256_->finish();
  if (!listing_->is_folder) file_sha256_ = found;
  if (object.sha256) compare("SHA-256", found.hex(), object.sha256->hex());
}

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

PrefixHash::PrefixHash(net::Loop& loop, std::filesystem::path where, Layout layout,
                       std::shared_ptr<const ChunkReader> reader, std::shared_ptr<BlobCheck> check)
    : loop_(loop),
      where_(std::move(where)),
      state_(std::make_shared<State>(State{layout, std::move(reader), std::move(check), 0, {}})) {
  if (!state_->check->needs_bytes()) state_->next = ready_ = layout.chunk_count();
}

void PrefixHash::advance(const Bitfield& have) {
  if (ready_ < have.size()) ready_ = have.next_clear(ready_);
  step();
}

void PrefixHash::finish(std::function<void(const Status&)> done) {
  ready_ = state_->layout.chunk_count();
  done_ = std::move(done);
  step();
}

// A hashing job starts only for a whole step, except at the end of the blob, where it takes the
// remainder of any size.
void PrefixHash::step() {
  if (running_) return;
  const ChunkIndex most =
      static_cast<ChunkIndex>(std::max<std::uint64_t>(kStepBytes / state_->layout.chunk_bytes, 1));
  if (!done_ && ready_ - state_->next < most) return;
  running_ = true;
  loop_.work(
      where_, net::Loop::Job::kLong,
      [state = state_, end = std::min(ready_, state_->next + most)] { state->hash_to(end); },
      lifetime_.guard([this] { on_step(); }));
}

void PrefixHash::on_step() {
  running_ = false;
  if (!done_) return step();
  if (!state_->failed) return std::exchange(done_, nullptr)(state_->failed.error());
  if (state_->next < state_->layout.chunk_count()) return step();
  std::exchange(done_, nullptr)({});
}

}  // namespace p2p::engine
