#include "storage/reuse/file_pairs.h"

#include <algorithm>
#include <array>
#include <map>

#include "absl/strings/ascii.h"
#include "content/repeats.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

// Leaves out each word that has a digit, as in "lib/python3.12/libz.so.1" or "main.3f2a9c.js".
std::string without_versions(std::string_view path) {
  std::string rest;
  std::size_t word = 0;  // its start in `rest`
  bool has_digit = false;
  for (const char each : path) {
    const auto byte = static_cast<unsigned char>(each);
    if (!absl::ascii_isalnum(byte)) {
      rest += each;
      word = rest.size();
      has_digit = false;
    } else if (has_digit |= absl::ascii_isdigit(byte); has_digit) {
      rest.resize(word);
    } else {
      rest += each;
    }
  }
  return rest;
}

using PairingKey = std::pair<std::uint64_t, std::string>;
constexpr std::array<PairingKey (*)(const Entry&), 3> kPairingKeys = {
    [](const Entry& file) { return PairingKey(file.size_bytes, name_part(file.path)); },
    [](const Entry& file) { return PairingKey(0, without_versions(file.path)); },
    [](const Entry& file) { return PairingKey(file.size_bytes, ""); }};

}  // namespace

std::vector<ByteRun> find_predecessors(const Manifest& wanted, const Manifest& older) {
  const std::vector<Entry>& files = wanted.entries;
  const std::vector<std::uint64_t> old_starts = entry_offsets(older);
  const auto run_of = [&](std::size_t old) {
    return ByteRun{old_starts[old], older.entries[old].size_bytes};
  };

  std::vector<ByteRun> predecessors(files.size());
  std::vector<std::size_t> gone;
  for (std::size_t old = 0, next = 0; old < older.entries.size(); ++old) {
    const Entry& entry = older.entries[old];
    while (next < files.size() && files[next].path < entry.path) ++next;
    if (next < files.size() && files[next].path == entry.path)
      predecessors[next] = run_of(old);
    else if (entry.size_bytes > 0)
      gone.push_back(old);
  }

  for (const auto key_of : kPairingKeys) {
    std::multimap<PairingKey, std::size_t> unpaired;
    for (const std::size_t old : gone) unpaired.emplace(key_of(older.entries[old]), old);
    for (std::size_t i = 0; i < files.size() && !unpaired.empty(); ++i) {
      if (predecessors[i].bytes > 0 || files[i].size_bytes == 0) continue;
      const PairingKey key = key_of(files[i]);
      if (const auto found = unpaired.lower_bound(key);
          found != unpaired.end() && found->first == key)
        predecessors[i] = run_of(unpaired.extract(found).mapped());
    }

    gone.clear();
    for (const auto& [key, old] : unpaired) gone.push_back(old);
    std::ranges::sort(gone);
  }
  return predecessors;
}

std::vector<FilePair> pair_files(const Manifest& wanted, const Manifest& older) {
  const std::vector<ByteRun> predecessors = find_predecessors(wanted, older);
  const std::vector<std::uint64_t> starts = entry_offsets(wanted);
  std::vector<FilePair> pairs;
  for (std::size_t i = 0; i < predecessors.size(); ++i) {
    const std::uint64_t now = wanted.entries[i].size_bytes, then = predecessors[i].bytes;
    if (now > 0 && then > 0)
      pairs.push_back({{starts[i], predecessors[i].offset, std::min(now, then)}, now == then});
  }
  return pairs;
}

}  // namespace p2p
