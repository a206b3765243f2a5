// EntryFinisher: gives a staged entry what the writes of its chunks have not: its existence if it
// is empty, its length, its mode, or its symlink.
#pragma once

#include "storage/download/staging.h"

namespace p2p {

class EntryFinisher {
 public:
  // `root` holds the entries, and `shown` is the staged data's name in errors.
  EntryFinisher(int root, std::filesystem::path shown, StoreJob& job)
      : root_(root), shown_(std::move(shown)), job_(job) {}

  Status finish_file(const Entry& entry);
  Status repair_file(const Entry& entry);
  Status finish_link(const Entry& entry) const;

 private:
  const int root_;
  const std::filesystem::path shown_;
  StoreJob& job_;
  Looker looker_{root_, shown_};
};

}  // namespace p2p
