#include "engine/url/on_demand/served_chunks.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <limits>
#include <utility>

#include "base/bytes.h"
#include "base/limits.h"
#include "content/blob.h"

namespace p2p::engine {
namespace {

// The header of a checked object. Any other header is the number of pages served.
constexpr std::uint32_t kCheckedHeader = std::numeric_limits<std::uint32_t>::max();
constexpr std::uint64_t kServedPageBytes = 4096;

// It detects accidental damage, as the store's checksums do. 0 marks a chunk that was not served.
std::uint32_t slot_value_of(const Digest& digest) {
  return std::max<std::uint32_t>(get_u32(digest.view().data()), 1);
}

}  // namespace

Result<std::shared_ptr<const Fd>> create_served_file() {
  Fd file(memfd_create("served chunks", MFD_CLOEXEC));
  if (!file)
    return io_error(cause_of_errno(errno), "cannot record a mount's reads: ", std::strerror(errno));
  return std::make_shared<const Fd>(std::move(file));
}

bool is_served_file(const Fd& file) { return fcntl(file.get(), F_GET_SEALS) >= 0; }

// Each earlier object takes two further slots at most: its header, and its last, partial chunk.
ServedChunks::ServedChunks(std::shared_ptr<const Fd> file, std::size_t index,
                           std::uint64_t first_byte, std::uint64_t object_bytes)
    : file_(std::move(file)),
      header_slot_(first_byte / kMinChunkBytes + 2 * index),
      layout_{object_bytes, blob_chunk_bytes(object_bytes)} {}

Status ServedChunks::on_read(std::uint64_t offset, std::uint64_t bytes,
                             const DigestOf& digest_of) const {
  if (layout_.total_bytes <= kMaxCheckedFirstBytes) return {};
  const std::lock_guard lock(*writing_);
  P2P_TRY(record(layout_.chunk_at(offset), layout_.chunk_at(offset + bytes - 1) + 1, digest_of));

  const std::uint64_t before = header();
  if (before == kCheckedHeader) return {};
  const std::uint64_t pages = before + (bytes + kServedPageBytes - 1) / kServedPageBytes;
  return store(header_slot_,
               {static_cast<Slot>(std::min<std::uint64_t>(pages, kCheckedHeader - 1))});
}

Status ServedChunks::on_checked(const DigestOf& digest_of) const {
  if (layout_.total_bytes <= kMaxCheckedFirstBytes || header() == kCheckedHeader) return {};
  const std::lock_guard lock(*writing_);
  P2P_TRY(record(0, layout_.chunk_count(), digest_of));
  return store(header_slot_, {kCheckedHeader});
}

bool ServedChunks::has_unchecked_reads() const {
  const Slot pages = header();
  return pages > 0 && pages != kCheckedHeader;
}

ObjectDemand ServedChunks::demand() const {
  ObjectDemand demand(layout_.total_bytes);
  if (!has_unchecked_reads()) return demand;

  const std::vector<Slot> slots = load(header_slot_ + 1, layout_.chunk_count());
  for (ChunkIndex chunk = 0; chunk < slots.size(); ++chunk)
    if (slots[chunk] != 0) demand.touch(layout_.offset_of(chunk), layout_.length_of(chunk));
  demand.count_earlier_reads(header() * kServedPageBytes);
  return demand;
}

Status ServedChunks::record(ChunkIndex first, ChunkIndex end, const DigestOf& digest_of) const {
  const std::uint64_t first_slot = header_slot_ + 1 + first;
  std::vector<Slot> slots = load(first_slot, end - first);

  bool has_changed = false;
  for (ChunkIndex chunk = first; Slot & slot : slots) {
    const std::optional<Digest> digest = digest_of(chunk++);
    if (!digest) return io_error("the store has lost a chunk while it was read");
    if (slot != 0 && slot != slot_value_of(*digest))
      return corrupt_error("two downloads of it differ, so programs may have read wrong bytes");
    has_changed |= std::exchange(slot, slot_value_of(*digest)) == 0;
  }
  return has_changed ? store(first_slot, slots) : Status();
}

ServedChunks::Slot ServedChunks::header() const { return load(header_slot_, 1).front(); }

// Slots past the end of the file are 0, as those in its holes.
std::vector<ServedChunks::Slot> ServedChunks::load(std::uint64_t slot, std::uint64_t count) const {
  std::vector<Slot> values(count);
  [[maybe_unused]] const ssize_t got = pread(file_->get(), values.data(), count * sizeof(Slot),
                                             static_cast<off_t>(slot * sizeof(Slot)));
  return values;
}

Status ServedChunks::store(std::uint64_t slot, const std::vector<Slot>& values) const {
  return write_all(file_->get(), values.data(), values.size() * sizeof(Slot),
                   static_cast<off_t>(slot * sizeof(Slot)), "the record of a mount's reads");
}

}  // namespace p2p::engine
