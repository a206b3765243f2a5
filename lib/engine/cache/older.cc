#include "engine/cache/older.h"

#include <algorithm>
#include <map>

#include "absl/strings/ascii.h"
#include "base/transformed.h"
#include "content/zeros.h"

namespace p2p::engine {
namespace {

// Bytes of a name in another alphabet are letters as well.
bool is_letter(char byte) {
  const auto value = static_cast<unsigned char>(byte);
  return absl::ascii_isalpha(value) || value >= 0x80;
}

std::size_t digits_at(std::string_view name, std::size_t at) {
  const std::size_t start = at;
  while (at < name.size() && absl::ascii_isdigit(static_cast<unsigned char>(name[at]))) ++at;
  return at - start;
}

bool are_alike(const Version& a, const Version& b) {
  const auto [less, more] = std::minmax(a.bytes, b.bytes);
  return more / kMaxOlderRatio <= less && (b.resembles || (stem_of(a.name) == stem_of(b.name) &&
                                                           part_of(a.name) == part_of(b.name)));
}

Version version_of(const EntryRecord& record) {
  return {record.content, record.name, record.bytes, record.added};
}

bool resembles_stored(const Manifest& wanted, const CacheEntry& stored) {
  if (stored.unloaded) return resembles(*stored.unloaded->sample, wanted);
  return stored.manifest && resembles(wanted, *stored.manifest);
}

}  // namespace

std::string stem_of(std::string_view name) {
  std::string stem;
  for (const char byte : name) {
    if (absl::ascii_isdigit(static_cast<unsigned char>(byte)) && !stem.empty()) break;
    if (is_letter(byte)) stem += absl::ascii_tolower(static_cast<unsigned char>(byte));
  }
  return stem;
}

std::string_view part_of(std::string_view name) {
  constexpr std::string_view kOf = "-of-", kPart = ".part";
  for (std::size_t at = name.find('-'); at != name.npos; at = name.find('-', at + 1)) {
    const std::size_t number = digits_at(name, at + 1);
    const std::size_t of = at + 1 + number;
    if (number == 0 || name.substr(of, kOf.size()) != kOf) continue;
    const std::size_t count = digits_at(name, of + kOf.size());
    if (count > 0) return name.substr(at, 1 + number + kOf.size() + count);
  }
  for (std::size_t at = name.find(kPart); at != name.npos; at = name.find(kPart, at + 1)) {
    const std::size_t number = digits_at(name, at + kPart.size());
    if (number > 0) return name.substr(at, kPart.size() + number);
  }
  return {};
}

bool resembles(const Manifest& wanted, const Manifest& other) {
  constexpr std::size_t kSamples = 16;
  std::size_t same_paths = 0;
  for (std::size_t i = 0; i < kSamples && !wanted.chunk_hashes.empty(); ++i) {
    const std::size_t chunk = i * wanted.chunk_hashes.size() / kSamples;
    if (chunk < other.chunk_hashes.size() &&
        wanted.chunk_hashes[chunk] == other.chunk_hashes[chunk] &&
        other.chunk_hashes[chunk] != zero_chunk_digest(other.chunk_bytes))
      return true;
    const std::string& path = wanted.entries[i * wanted.entries.size() / kSamples].path;
    if (!path.empty() && std::ranges::binary_search(other.entries, path, {}, &p2p::Entry::path))
      ++same_paths;
  }
  return 2 * same_paths > kSamples;
}

std::vector<ContentId> older_versions(const Version& wanted, std::vector<Version> others) {
  if (wanted.bytes < kMinOlderBytes) return {};
  std::erase_if(others, [&](const Version& one) {
    return one.content == wanted.content || !are_alike(wanted, one);
  });
  std::sort(others.begin(), others.end(), [](const Version& a, const Version& b) {
    return a.added != b.added ? a.added > b.added : a.content < b.content;
  });
  if (others.size() > kMaxOlder) others.resize(kMaxOlder);
  return transformed(others, &Version::content);
}

bool lends_whole(const CacheEntry& entry) {
  return entry.is_complete() && !entry.record.has_updated_target();
}

// Compares the newest first, since a store may have thousands of versions.
std::vector<ContentId> newest_versions(const CacheEntry& wanted,
                                       const std::vector<const CacheEntry*>& stored) {
  std::multimap<std::int64_t, const CacheEntry*, std::greater<>> by_age;
  for (const CacheEntry* const other : stored) by_age.emplace(other->record.added, other);

  std::vector<ContentId> ids;
  for (const auto& [added, other] : by_age) {
    Version version = version_of(other->record);
    version.resembles = !other->record.is_blob() && resembles_stored(*wanted.manifest, *other);
    if (!older_versions(version_of(wanted.record), {version}).empty())
      ids.push_back(version.content);
    if (ids.size() == kMaxOlder) break;
  }
  return ids;
}

}  // namespace p2p::engine
