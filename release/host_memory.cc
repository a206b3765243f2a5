#include "release/host_memory.h"

#include "base/canonical_msgpack.h"
#include "release/release_list.h"

namespace p2p {
namespace {

constexpr std::uint32_t kMemoryElements = 11;
constexpr std::uint64_t kMaxRun = std::uint64_t{1} << 39;

}  // namespace

// Canonical msgpack: [run, canary number, machine, canary tag, passed, proven, [rejected...], why,
// output, last good or empty, its time]. A later version may append elements.
Bytes HostMemory::encode() const {
  Bytes bytes;
  CanonicalWriter writer(bytes, kMaxHostMemoryBytes);
  writer.array(kMemoryElements);
  writer.uint(run);
  writer.uint(canary_number);
  for (const std::uint32_t value : {machine, canary_tag, passed, proven}) writer.uint(value);
  writer.array(static_cast<std::uint32_t>(rejected.size()));
  for (const ReleaseTag tag : rejected) writer.uint(tag);
  writer.str(std::string_view(why).substr(0, kMaxWhyBytes));
  writer.str(std::string_view(output).substr(0, kMaxOutputBytes));
  writer.bin(last_good ? last_good->view() : ByteView());
  writer.uint(static_cast<std::uint64_t>(last_good_time));
  writer.finish();
  return bytes;
}

std::optional<HostMemory> HostMemory::decode(ByteView bytes) {
  CanonicalReader reader(bytes);
  HostMemory memory;
  const std::uint32_t elements = reader.array(kMaxMessageElements, "memory");
  if (elements < kMemoryElements) return std::nullopt;
  memory.run = reader.uint(kMaxRun, "run");
  memory.canary_number = reader.uint(UINT64_MAX, "canary");
  for (std::uint32_t* value : {&memory.machine, &memory.canary_tag, &memory.passed, &memory.proven})
    *value = static_cast<std::uint32_t>(reader.uint(UINT32_MAX, "tag"));
  memory.rejected.resize(reader.array(kMaxReleases, "rejected"));
  for (ReleaseTag& tag : memory.rejected)
    tag = static_cast<ReleaseTag>(reader.uint(UINT32_MAX, "rejected"));
  memory.why = std::string(reader.str(kMaxWhyBytes, "why"));
  memory.output = std::string(reader.str(kMaxOutputBytes, "output"));
  memory.last_good = ContentId::from_bytes(reader.bin(ContentId::kSize, "last good"));
  memory.last_good_time = static_cast<std::int64_t>(reader.uint(INT64_MAX, "time"));
  reader.skip(elements - kMemoryElements, "memory");
  return reader.finish("memory") ? std::optional(std::move(memory)) : std::nullopt;
}

}  // namespace p2p
