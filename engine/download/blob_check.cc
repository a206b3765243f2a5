#include "engine/download/blob_check.h"

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "engine/url_blob.h"

namespace p2p::engine {
namespace {

// Hashed in one go, so that the threads of its disk serve others in between.
constexpr std::uint64_t kStepBytes = 64 * 1024 * 1024;
constexpr Duration kChecksumTimeout = std::chrono::seconds(30);

}  // namespace

BlobCheck::BlobCheck(std::shared_ptr<const origin::Listing> listing, bool finds_sha256,
                     std::shared_ptr<origin::Client> client,
                     std::shared_ptr<const SharedFiles> shared)
    : listing_(std::move(listing)),
      finds_sha256_(finds_sha256 && !listing_->is_folder),
      client_(std::move(client)),
      shared_(std::move(shared)) {}

Status BlobCheck::advance(const Layout& layout, const ChunkReader& reader, std::uint64_t end,
                          const std::stop_token& stop) {
  Bytes bytes;
  std::optional<ChunkIndex> loaded;
  while (object_ < listing_->objects.size() && (position_ < end || end == layout.total_bytes)) {
    if (!object_end_) P2P_TRY(begin_object(stop));
    if (!hasher_ && !sha256_) position_ = *object_end_;
    if (position_ == object_end_) {
      end_object();
      continue;
    }
    const auto chunk = static_cast<ChunkIndex>(position_ / layout.chunk_bytes);
    bytes.resize(layout.length_of(chunk));
    if (std::exchange(loaded, chunk) != chunk) P2P_TRY(reader.read(chunk, 0, bytes));
    ByteView part = ByteView(bytes).subspan(position_ % layout.chunk_bytes);
    part = part.first(std::min<std::uint64_t>(part.size(), *object_end_ - position_));
    if (hasher_) hasher_->update(part);
    if (sha256_) sha256_->update(part);
    position_ += part.size();
  }
  return {};
}

Status BlobCheck::begin_object(const std::stop_token& stop) {
  const origin::Object& object = listing_->objects[object_];
  origin::S3Checksums::Expected expected{digest_of(object)};
  if (shared_ && shared_->has_exactly(object_)) {
    expected = {};
  } else if (!object.has_digest() && listing_->checksums && client_ && object.bytes() > 0) {
    P2P_ASSIGN(expected, listing_->checksums->find(*client_, listing_->request_for(object), object,
                                                   {kChecksumTimeout, stop}));
  }
  object_end_ = position_ + object.bytes();
  expected_ = expected.checksum;
  if (expected_.kind != Checksum::Kind::kNone)
    hasher_.emplace(expected_.kind, object.bytes(), expected.part_bytes);
  if (finds_sha256_ && !object.sha256) sha256_.emplace();
  return {};
}

void BlobCheck::end_object() {
  const origin::Object& object = listing_->objects[object_++];
  if (const std::string found = hasher_ ? hasher_->finish() : "";
      found != expected_.value && outcome_)
    outcome_ = Error{ErrorCode::kCorrupt,
                     absl::StrCat(object.path.empty() ? "the file" : object.path,
                                  " has a checksum mismatch: its ", expected_.name(), " is ",
                                  absl::BytesToHexString(found), ", expected ",
                                  absl::BytesToHexString(expected_.value))};
  if (!listing_->is_folder && outcome_) file_sha256_ = sha256_ ? sha256_->finish() : object.sha256;
  object_end_.reset();
  hasher_.reset();
  sha256_.reset();
}

struct PrefixHash::State {
  Layout layout;
  std::shared_ptr<const ChunkReader> reader;
  std::shared_ptr<BlobCheck> check;
  ChunkIndex next = 0;  // to be hashed
  Status failed;

  void hash_to(ChunkIndex end, const std::stop_token& stop) {
    failed =
        check->advance(layout, *reader, std::min(layout.offset_of(end), layout.total_bytes), stop);
    if (failed) next = end;
  }
};

PrefixHash::PrefixHash(net::Loop& loop, std::filesystem::path where, Layout layout,
                       std::shared_ptr<const ChunkReader> reader, std::shared_ptr<BlobCheck> check)
    : loop_(loop),
      where_(std::move(where)),
      state_(std::make_shared<State>(State{layout, std::move(reader), std::move(check), 0, {}})) {}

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
  if (!done_ && (!state_->failed || ready_ - state_->next < most)) return;
  running_ = true;
  loop_.work(
      where_, net::Loop::Job::kLong,
      [state = state_, end = std::min(ready_, state_->next + most), stop = stop_.get_token()] {
        state->hash_to(end, stop);
      },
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
