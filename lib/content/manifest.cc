#include "content/manifest.h"

#include <algorithm>
#include <functional>
#include <numeric>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "content/group_marks.h"
#include "content/name_pattern.h"
#include "content/path_rules.h"
#include "content/private_entries.h"

namespace p2p {
namespace {

Error bad_manifest(const auto&... parts) { return malformed_error("manifest: ", parts...); }

Error over_limit(const std::string& what, std::uint64_t found, std::uint64_t limit) {
  return limit_error("manifest: ", found, " ", what, ", more than ", limit);
}

Status of_manifest(const Status& status) {
  return status ? status : bad_manifest(status.error().message);
}

Status check_fields(const Entry& entry, NameRules rules) {
  const auto about = [&] { return absl::StrCat("entry '", entry.path, "': "); };
  if (entry.kind > Entry::Kind::kSymlink)
    return bad_manifest(about(), "unknown kind ", static_cast<unsigned>(entry.kind));
  if (!entry.is_file() && entry.size_bytes != 0)
    return bad_manifest(about() + "has a size but is not a file");
  if (entry.kind == Entry::Kind::kSymlink) {
    if (entry.is_private()) return bad_manifest(about() + "is a private symlink");
    const Status target = check_symlink_target(entry.target, rules);
    return target ? target : bad_manifest(about() + target.error().message);
  }
  if (!entry.target.empty())
    return bad_manifest(about() + "has a symlink target but is not a symlink");
  return {};
}

// Sorted, no path twice, none below another. `prefixes` are the paths before, each of which all
// that follow it begin with: since the order is bytewise, every possible parent is among them
// ("a", "a.b", "a/b": the parent need not be the neighbour). Their lengths differ, so that walking
// them takes no longer than reading the path.
Status check_order(std::string_view path, std::vector<std::string_view>& prefixes) {
  if (!prefixes.empty() && path == prefixes.back())
    return bad_manifest("the path '", std::string(path), "' occurs twice");
  if (!prefixes.empty() && path < prefixes.back())
    return bad_manifest("not sorted at the path '", std::string(path), "'");
  while (!prefixes.empty() && !path.starts_with(prefixes.back())) prefixes.pop_back();
  for (const std::string_view prefix : prefixes)
    if (path[prefix.size()] == '/')
      return bad_manifest("'", std::string(path), "' is below '", std::string(prefix),
                          "', which is an entry itself");
  prefixes.push_back(path);
  return {};
}

Status check_entries(const Manifest& manifest) {
  if (manifest.entries.size() > kMaxEntries)
    return over_limit("entries", manifest.entries.size(), kMaxEntries);
  if (manifest.root == Manifest::Root::kFile) {
    if (manifest.entries.size() != 1)
      return bad_manifest("a single file must have one entry, not ", manifest.entries.size());
    const Entry& file = manifest.entries.front();
    if (!file.is_file() || !file.path.empty())
      return bad_manifest("the entry of a single file must be a file without a path");
    return check_fields(file, NameRules::kPortable);
  }
  const NameRules rules = manifest.cuts ? NameRules::kLinux : NameRules::kPortable;
  std::vector<std::string_view> prefixes;
  for (const Entry& entry : manifest.entries) {
    P2P_TRY(of_manifest(check_path(entry.path, rules)));
    P2P_TRY(check_fields(entry, rules));
    P2P_TRY(check_order(entry.path, prefixes));
  }
  return {};
}

Status check_chunks_named(const Manifest& manifest) {
  if (!is_valid_chunk_size(manifest.chunk_bytes))
    return bad_manifest("invalid chunk size of ", manifest.chunk_bytes,
                        " bytes: it must be a power of two from ", kMinChunkBytes, " to ",
                        kMaxChunkBytes);
  std::uint64_t total_bytes = 0;
  for (const Entry& entry : manifest.entries) {
    if (entry.size_bytes > kMaxContentBytes - total_bytes)
      return limit_error("manifest: with '", entry.path, "' of ", entry.size_bytes,
                         " bytes the content is larger than ", kMaxContentBytes, " bytes");
    total_bytes += entry.size_bytes;
  }
  const Layout layout{total_bytes, manifest.chunk_bytes, manifest.cuts};
  if (manifest.cuts && manifest.root == Manifest::Root::kFile)
    return bad_manifest("a single file must have chunks of equal size");
  if (!layout.has_valid_cuts()) return bad_manifest("the chunk lengths do not fit the content");
  const ChunkIndex chunks = layout.chunk_count();
  if (chunks > kMaxChunks) return over_limit("chunks", chunks, kMaxChunks);
  if (manifest.chunk_hashes.size() != chunks)
    return bad_manifest(manifest.chunk_hashes.size(), " chunk hashes for ", chunks, " chunks");
  return {};
}

Status check_private_marks(const Manifest& manifest) {
  if (manifest.archive && has_private_marks(manifest))
    return bad_manifest("an archive has modes, and no private marks");
  const auto& marked = manifest.private_folders;
  if (marked.empty()) return {};

  const std::size_t folders = parent_folders(manifest).size();
  if (folders > kMaxArchiveFolders) return over_limit("folders", folders, kMaxArchiveFolders);
  return marked.rbegin()->first < folders ? Status()
                                          : bad_manifest("a private folder does not exist");
}

Status check_excludes(const Manifest& manifest) {
  if (manifest.excludes.empty()) return {};
  if (manifest.root == Manifest::Root::kFile) return bad_manifest("a single file has no excludes");
  const auto parsed = parse_excludes(manifest.excludes);
  return parsed ? Status() : bad_manifest("an exclude is invalid: ", parsed.error().message);
}

// Spares most manifests the measuring of their encoding, which takes as long as the encoding.
bool is_surely_short(const Manifest& manifest) {
  constexpr std::uint64_t kItemBytes = 64;  // more than the numbers of an entry, chunk or attribute
  std::uint64_t bytes =
      (manifest.chunk_hashes.size() + manifest.private_folders.size()) * kItemBytes;
  for (const Entry& entry : manifest.entries)
    bytes += kItemBytes + entry.path.size() + entry.target.size();

  const auto add = [&](const Metadata& each) {
    bytes += kItemBytes;
    for (const Xattr& xattr : each.xattrs)
      bytes += kItemBytes + xattr.name.size() + xattr.value.size();
  };
  if (manifest.archive) {
    std::ranges::for_each(manifest.archive->entries, add);
    std::ranges::for_each(manifest.archive->folders, add);
  }
  return bytes < kMaxManifestBytes / 2;
}

// A '/' comes before all else, so that whatever is in a folder follows it at once.
bool comes_before(std::string_view a, std::string_view b) {
  const auto [at_a, at_b] = std::mismatch(a.begin(), a.end(), b.begin(), b.end());
  if (at_a == a.end() || at_b == b.end()) return at_a == a.end() && at_b != b.end();
  const auto rank = [](char c) { return c == '/' ? 0 : static_cast<std::uint8_t>(c); };
  return rank(*at_a) < rank(*at_b);
}

std::string_view first_components(std::string_view path, std::size_t count) {
  std::size_t end = path.find('/');
  while (--count > 0 && end != std::string_view::npos) end = path.find('/', end + 1);
  return path.substr(0, end);
}

// The folders or files that two paths name differently and that have the same key; or none.
std::pair<std::string, std::string> colliding_parts(std::string_view a, std::string_view key_a,
                                                    std::string_view b, std::string_view key_b) {
  // No key has more or fewer slashes than its path.
  for (std::size_t count = 1;; ++count) {
    const std::string_view part_of_key = first_components(key_a, count);
    if (part_of_key != first_components(key_b, count)) return {};
    const std::string_view part_a = first_components(a, count);
    const std::string_view part_b = first_components(b, count);
    if (part_a != part_b)
      return {std::string(std::min(part_a, part_b)), std::string(std::max(part_a, part_b))};
    if (part_of_key.size() == key_a.size() || part_of_key.size() == key_b.size()) return {};
  }
}

}  // namespace

Layout Manifest::layout() const {
  if (cuts) return {cuts->offsets().back(), chunk_bytes, cuts};
  Layout layout{0, chunk_bytes};
  for (const Entry& entry : entries) layout.total_bytes += entry.size_bytes;
  return layout;
}

std::uint32_t version_of(const Manifest& manifest) {
  if (const std::string marks = encode_group_marks(manifest); !marks.empty()) {
    std::vector<std::string> all = manifest.excludes;
    all.push_back(marks);
    return manifest.root == Manifest::Root::kFolder && parse_excludes(all) ? 5 : 6;
  }
  if (has_private_marks(manifest) || !manifest.excludes.empty()) return 5;
  if (manifest.cuts) return 4;
  if (manifest.archive) return 3;
  const auto has_backslash = [](const std::string& text) {
    return text.find('\\') != std::string::npos;
  };
  const bool any = has_backslash(manifest.name) ||
                   std::ranges::any_of(manifest.entries, has_backslash, &Entry::path);
  return any ? 2 : 1;
}

Status validate_manifest(const Manifest& manifest) {
  if (manifest.root != Manifest::Root::kFile && manifest.root != Manifest::Root::kFolder)
    return bad_manifest("the root is neither file nor folder");
  P2P_TRY(of_manifest(check_name(manifest.name)));
  P2P_TRY(check_entries(manifest));
  P2P_TRY(check_chunks_named(manifest));
  if (manifest.archive) P2P_TRY(validate_archive(manifest));
  P2P_TRY(check_private_marks(manifest));
  P2P_TRY(check_excludes(manifest));
  if (is_surely_short(manifest)) return {};
  const std::uint64_t bytes = encoded_manifest_bytes(manifest);
  if (bytes > kMaxManifestBytes) return over_limit("bytes", bytes, kMaxManifestBytes);
  return {};
}

Status check_manifest_memory(std::size_t entries, std::uint64_t encoded_bytes,
                             std::uint64_t memory_bytes, std::uint64_t bytes_per_entry) {
  // The encoding for peers, the decoded paths, and one copy while it is saved or sent.
  constexpr std::uint64_t kCopies = 3;
  const std::uint64_t needed = entries * bytes_per_entry + encoded_bytes * kCopies;
  const bool is_small = entries <= kMaxSmallEntries && encoded_bytes <= kMaxSmallManifestBytes;
  if (needed <= memory_bytes || is_small) return {};

  return limit_error(Cause::kOutOfResources, "a file list of ",
                     entries > 0 ? absl::StrCat(entries, " entries") : format_bytes(encoded_bytes),
                     " needs at least ", format_bytes(needed),
                     " of memory, but the memory limit here is ", format_bytes(memory_bytes),
                     "; raise that limit, or split the content");
}

std::pair<std::string, std::string> first_colliding_paths(const Manifest& manifest) {
  std::vector<std::string> keys;
  keys.reserve(manifest.entries.size());
  for (const Entry& entry : manifest.entries) keys.push_back(collision_key(entry.path));
  // In this order paths with a common beginning stand together, in whatever spelling: neighbours
  // are all there is to compare. No set of folders is built, which a hostile manifest could make
  // many times larger than itself.
  std::vector<std::size_t> order(keys.size());
  std::iota(order.begin(), order.end(), std::size_t{0});
  std::ranges::stable_sort(
      order, comes_before, [&](std::size_t i) -> auto& { return keys[i]; });
  for (std::size_t i = 1; i < order.size(); ++i) {
    const std::size_t a = order[i - 1];
    const std::size_t b = order[i];
    auto found =
        colliding_parts(manifest.entries[a].path, keys[a], manifest.entries[b].path, keys[b]);
    if (!found.first.empty()) return found;
  }
  return {};
}

}  // namespace p2p
