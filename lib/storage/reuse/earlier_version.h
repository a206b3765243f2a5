// EarlierVersion: the unfinished download of another content, which PartialFolder::claim() has set
// aside. Nothing is known of it but its files, so that of any version of p2p will do.
//
//   1. take_files() moves the files at the new content's paths into the new download.
//   2. The store hashes them, as after a crash.
//   3. give_back() copies the data that this has not confirmed, before it is overwritten.
//
// The remaining files are then an older version for storage/reuse/planner.h. A failure here only
// costs downloads, so none is reported. All of these block.
#pragma once

#include "storage/download/partial_folder.h"
#include "storage/reuse/old_contents.h"

namespace p2p {

class EarlierVersion {
 public:
  // `staged` is `manifest` with its paths in the partial folder. All three must outlive this.
  EarlierVersion(const PartialFolder& partial, const Manifest& manifest, const Manifest& staged);

  void take_files();
  bool has_taken_files() const { return !taken_.empty(); }
  void give_back(const Bitfield& unconfirmed) const;

  // Null if there is none.
  static OpenOldSources opener(const PartialFolder& partial);

 private:
  void restore_names() const;

  const PartialFolder& partial_;
  const Manifest &manifest_, &staged_;
  const Fd folder_;
  std::vector<std::size_t> taken_;  // entries
};

// An update stages its files by their numbers, which mean others in the next version. So this saves
// the paths of the files in `chunks` in their folder `data`: each as "NUMBER/PATH" and a NUL.
void save_staged_paths(const Fd& data, const Manifest& manifest, const Bitfield& chunks);

}  // namespace p2p
