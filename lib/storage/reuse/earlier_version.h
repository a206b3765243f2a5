// EarlierVersion: the unfinished download of another content, which PartialFolder::claim() has set
// aside. The new download takes over its files:
//
// - For a link, nothing is known of it but its files, so that of any version of p2p will do.
//   take_files() moves those at the new content's paths, and the store hashes them, as after a
//   crash. give_back() then copies the data that this has not confirmed, before it is overwritten.
//   The remaining files are an older version for storage/reuse/planner.h.
// - A folder from an origin has no hashes to confirm anything. take_objects() finds its files by
//   their objects' keys, and verifies them by the earlier journal.
//
// A failure here only costs downloads, so none is reported. All of these block.
#pragma once

#include "content/object_list.h"
#include "storage/download/partial_folder.h"
#include "storage/reuse/old_contents.h"

namespace p2p {

class EarlierVersion {
 public:
  // `staged` is `manifest` with its paths in the partial folder. `partial` and `manifest` must
  // outlive this.
  EarlierVersion(const PartialFolder& partial, const Manifest& manifest,
                 std::shared_ptr<const Manifest> staged);

  void take_files();
  // Returns the hashes of the chunks that the files complete, as in SharedFiles, or nothing.
  std::vector<Digest> take_objects(const FileIds& ids, const std::stop_token& stop) const;
  bool has_taken_files() const { return !taken_.empty(); }
  void give_back(const Bitfield& unconfirmed) const;

  // Null if there is none.
  static OpenOldSources opener(const PartialFolder& partial);

 private:
  void restore_names() const;
  bool take(const Entry& earlier, std::size_t entry) const;

  const PartialFolder& partial_;
  const Manifest& manifest_;
  const std::shared_ptr<const Manifest> staged_;
  const Fd folder_;
  std::vector<std::size_t> taken_;  // entries
};

// Lists a download's objects for the next one, in a checked record "p2po" of the content id. Its
// body: u8 1 if the files have their staged names, then the encoded ObjectList.
void save_objects(const PartialFolder& partial, const ContentId& content, const ObjectList& objects,
                  bool is_staged);

// An update stages its files by their numbers, which mean others in the next version. So this saves
// the paths of the files in `chunks` in their folder `data`: each as "NUMBER/PATH" and a NUL.
void save_staged_paths(const Fd& data, const Manifest& manifest, const Bitfield& chunks);

}  // namespace p2p
