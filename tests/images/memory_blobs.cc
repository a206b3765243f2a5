#include "tests/images/memory_blobs.h"

#include "crypto/sha256.h"
#include "tests/content/memory_content.h"
#include "tests/origin/whole_response.h"

namespace p2p::test {
namespace {

constexpr std::size_t kMaxBytes = 256 * 1024 * 1024;

std::shared_ptr<engine::Reader> readable(const std::string& text) {
  const auto content = std::make_shared<MemoryContent>(text);
  auto reader =
      std::make_shared<engine::Reader>(engine::Reader::Config{content->layout(), net::Loop::now});
  reader->resume(content, Bitfield(content->layout().chunk_count(), true));
  return reader;
}

}  // namespace

MemoryBlobs::~MemoryBlobs() {
  for (std::thread& thread : threads_) thread.join();
}

void MemoryBlobs::put(const std::string& text) { stored_[sha256_of(bytes_of(text))] = text; }

std::shared_ptr<engine::Reader> MemoryBlobs::put_first_chunk(const Sha256& digest,
                                                             const std::string& text) {
  const auto content = std::make_shared<MemoryContent>(text);
  auto reader =
      std::make_shared<engine::Reader>(engine::Reader::Config{content->layout(), net::Loop::now});
  Bitfield have(content->layout().chunk_count());
  have.set(0);
  reader->resume(content, have, {.is_trusted = [](ChunkIndex) { return false; }});
  return partial_[digest] = reader;
}

void MemoryBlobs::open(engine::BlobSource order, OnOpen done) {
  orders_.push_back(order);
  if (const auto found = stored_.find(order.digest); found != stored_.end())
    return loop_.post([done, blob = readable(found->second)] { done(blob); });
  if (const auto found = partial_.find(order.digest); found != partial_.end())
    return loop_.post([done, reader = found->second] { done(reader); });
  if (hangs_) return;
  if (const auto file = order.origin.local_file) {
    Bytes bytes(file->bytes);
    (void)file->read(0, bytes);
    stored_[order.digest] = text_of(bytes);
    if (order.is_closed) closed_.insert(order.digest);
    return loop_.post([done, blob = readable(stored_[order.digest])] { done(blob); });
  }
  if (order.origin.url.empty())
    return loop_.post([done] { done(Error{ErrorCode::kUnreachable, "no peer has it"}); });
  ++reads_;
  threads_.emplace_back([this, order, done] {
    auto got = get_whole(*client_, order.origin, kMaxBytes);
    loop_.post([this, order, done, got = std::move(got)] {
      if (!got) return done(got.error());
      const std::string text(text_of(got->body));
      if (got->answer.status != 200 || sha256_of(got->body) != order.digest)
        return done(Error{ErrorCode::kCorrupt, "the origin gives something else"});
      stored_[order.digest] = text;
      if (order.is_closed) closed_.insert(order.digest);
      done(readable(text));
    });
  });
}

void MemoryBlobs::find(const Sha256& digest, BlobKind kind, OnFound done) {
  std::optional<std::uint64_t> bytes;
  if (const auto found = stored_.find(digest);
      found != stored_.end() && closed_.contains(digest) == (kind == BlobKind::kClosed))
    bytes = found->second.size();
  loop_.post([done, bytes] { done(bytes); });
}

void MemoryBlobs::remember(const std::string& name, const agent::NameRecord& record) {
  names_[name] = record;
}

void MemoryBlobs::look_up(const std::string& name, OnName done) {
  const auto found = names_.find(name);
  const auto record = found == names_.end() ? std::nullopt : std::optional(found->second);
  loop_.post([done, record] { done(record); });
}

}  // namespace p2p::test
