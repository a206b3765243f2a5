#include "engine/url/sync/stored_trees.h"

#include <set>
#include <utility>

#include "content/checked_record.h"
#include "crypto/sha256.h"
#include "engine/url/sync/url_blob.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"

namespace p2p::engine {
namespace {

constexpr RecordKind kTreeRecord{
    "list of a commit's files", {'p', '2', 'p', 't'}, 1, "of another commit"};
constexpr std::size_t kMaxTreeRecordBytes = origin::kMaxHubTreeBytes + 1024;

std::filesystem::path tree_path(const Catalog& catalog, const ContentId& content,
                                const Sha256& key) {
  return catalog.manifest_path(content).replace_filename("tree-" + key.hex());
}

}  // namespace

void store_tree(Cache& cache, const ContentId& content, const origin::Listing& listing) {
  if (!listing.tree) return;
  cache.change([content, tree = listing.tree](const Catalog& catalog) -> Status {
    const Sha256 key = sha256_of(bytes_of(tree->key));
    const std::filesystem::path path = tree_path(catalog, content, key);
    const std::string record(text_of(wrap_record(kTreeRecord, key.view(), bytes_of(tree->files))));
    P2P_ASSIGN(const auto old, read_replaceable_file(path, kMaxTreeRecordBytes));
    return old == record ? Status() : write_private_file(path, record, Replace::kYes);
  });
}

PublicEntries::PublicEntries(Cache& cache, const Contents& contents) : catalog_(cache.catalog()) {
  for (const auto& [id, transfer] : contents.all())
    if (const CacheEntry& entry = transfer->entry();
        entry.is_complete() && entry.record.is_blob() && entry.record.blob()->is_public)
      if (cache.files().contains(id)) lists_.try_emplace(id, &cache, entry);
}

std::optional<std::string> PublicEntries::tree(const std::string& name) const {
  const Sha256 key = sha256_of(bytes_of(name));
  for (const auto& [id, list] : lists_) {
    const auto record = read_state_file(tree_path(*catalog_, id, key), kMaxTreeRecordBytes);
    if (record && !*record) continue;
    const auto files =
        record ? unwrap_record(kTreeRecord, key.view(), bytes_of(**record)) : record.error();
    if (files) return std::string(text_of(*files));
    net::log_warn(files.error().message);
  }
  return std::nullopt;
}

bool PublicEntries::have_files(const origin::Listing& listing) const {
  std::set<Digest> missing;
  for (const origin::Object& object : listing.objects)
    if (object.bytes() > 0) missing.insert(FileId::of_digest(digest_of(object)).key);
  for (const auto& [id, list] : lists_)
    if (const auto index = missing.empty() ? nullptr : list.index())
      for (const IndexedFile& file : *index) missing.erase(file.key);
  return missing.empty();
}

}  // namespace p2p::engine
