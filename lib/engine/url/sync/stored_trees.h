// Keeps the list of a public commit's files in the cache entry that has some of them, so that
// hf://...@COMMIT works while the hub is down. The list is removed with its entry.
//
// The file is "tree-" and the SHA-256 of HubTree::key in hexadecimal. It is a checked record "p2pt"
// of that hash, and its body is HubTree::files.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "engine/cache/cache.h"
#include "engine/contents.h"
#include "engine/stored_list.h"
#include "origin/listing.h"

namespace p2p::engine {

// Does nothing if the listing has no tree. The entry's folder must exist.
void store_tree(Cache& cache, const ContentId& content, const origin::Listing& listing);

// The entries that are complete and public at its construction. Its calls may come from any thread.
class PublicEntries {
 public:
  PublicEntries(Cache& cache, const Contents& contents);

  // For ListOptions::stored_tree. Blocks.
  std::optional<std::string> tree(const std::string& name) const;
  // Whether they have all files of the listing. A tree also names the files that were not selected.
  // Blocks.
  bool have_files(const origin::Listing& listing) const;

 private:
  std::shared_ptr<const Catalog> catalog_;
  std::map<ContentId, StoredList> lists_;
};

}  // namespace p2p::engine
