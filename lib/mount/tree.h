// Tree: the entries of a manifest as a file system knows them: by numbers, each in a folder.
//
// Nothing is kept but the folders and where each file begins in the content. The manifest is sorted
// by path, so that what is below a folder stands together, and a name is found by halving.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "content/manifest.h"

namespace p2p::mount {

// Numbers a file, folder or symlink. The same manifest gives the same numbers, and the hard links
// of an archive share one.
using Node = std::uint64_t;
inline constexpr Node kRoot = 1;

struct Item {
  enum class Kind { kFile, kFolder, kSymlink };
  Kind kind = Kind::kFolder;
  bool is_executable = false;
  bool is_private = false;              // by its mark
  std::uint64_t size_bytes = 0;         // of a symlink: of its target
  std::uint64_t first_byte = 0;         // of a file: within the content
  const std::string* target = nullptr;  // of a symlink
  const Metadata* metadata = nullptr;   // of an archive
  std::uint32_t links = 1;              // of a file: its names in the tree
  std::int64_t time = 0;                // of a file: its own modification time, or 0
};

// The time of the files that have none of their own, in seconds since 1970. Programs detect a
// changed file by its time, so it is derived from the id.
std::int64_t time_of(const ContentId& content);

class Tree {
 public:
  // A content that is a single file is a folder with that file in it.
  // `shown`: for each entry of the manifest; empty: all. `times`: for each entry; empty: none.
  explicit Tree(std::shared_ptr<const Manifest> manifest, const std::vector<bool>& shown = {},
                const std::vector<std::int64_t>& times = {});

  // Nothing for a number that no call has given.
  std::optional<Item> look(Node node) const;
  std::optional<Node> find(Node folder, std::string_view name) const;
  Node parent(Node folder) const;  // the root's is itself

  struct Child {
    std::string_view name;
    Node node;
    std::uint64_t next;  // the place after it
  };
  // What is in a folder, in the manifest's order: the first is at place 0. Nothing after the last.
  std::optional<Child> child(Node folder, std::uint64_t place) const;

  bool is_archive() const { return whole_archive_ != nullptr; }
  std::uint64_t total_bytes() const { return total_bytes_; }
  std::size_t items() const { return manifest_->entries.size() + folders_.size(); }

 private:
  // Its entries begin with the same name_bytes, with the '/' at their end.
  struct Folder {
    std::uint32_t first, end;  // entries
    std::uint32_t parent;      // of folders_
    std::uint32_t name_bytes;
    const Metadata* metadata = nullptr;
    bool is_private = false;
  };
  struct Archived {
    const Metadata* metadata;
    std::uint32_t first_name;  // the first shown entry that names the same file
    std::uint32_t links;       // counted in that entry
  };

  void add_metadata(const std::vector<bool>& shown);
  void describe_folders(const Manifest& whole);
  Node node_of_entry(std::uint32_t entry) const;
  std::string_view path_of(std::size_t entry) const;
  const Folder* folder_of(Node node) const;
  Node folder_at(std::uint32_t first, std::size_t name_bytes) const;

  std::shared_ptr<const Manifest> manifest_;
  std::shared_ptr<const Manifest> whole_archive_;  // with the entries that are not shown; or null
  std::vector<Archived> archived_;                 // by entry
  std::vector<Folder> folders_;                    // the root, then each before those in it
  std::vector<std::uint64_t> first_bytes_;         // by entry
  std::vector<std::int64_t> times_;                // by entry, or empty
  std::uint64_t total_bytes_ = 0;
};

}  // namespace p2p::mount
