// PartialFolder: where a download lies until it is whole, ".NAME.p2p-partial" beside the target
// NAME (in it, where that is a volume to be filled), and the lock that says that somebody is at it.
// It holds
//
//   lock       held (flock) by the process that fetches; the kernel lets go of it when that dies
//   content    the hex id of the content that all this is of
//   edition    of a blob from S3, in decimal
//   data       the file or folder, as far as it has been fetched
//   journal    storage/download/journal.h; for a blob, storage/download/journal.h
//   objects    of a folder from an origin; see storage/reuse/earlier_version.h
//   earlier    the content, objects, data and journal of the download before this one
//   data.new   is there from a failed sync on: nobody knows whether the disk has what the journal
//              does not name, whatever the kernel still shows, and it is fetched anew
//   replacing  the number (inode) of `data`, from just before it changes places with an old target
//   old        an old target, on file systems where places cannot be changed at once
//   filling    is there from just before what is in `data` moves into a volume, one by one
#pragma once

#include <filesystem>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "os/rooted.h"

namespace p2p {

class PartialFolder {
 public:
  static constexpr const char* kData = "data";
  static constexpr const char* kJournal = "journal";
  static constexpr const char* kOld = "old";
  static constexpr const char* kOwner = "content";
  static constexpr const char* kObjects = "objects";
  static constexpr const char* kEarlier = "earlier";
  // Stands for NAME in the partial folder that an update keeps inside its target.
  static constexpr const char* kUpdateName = "p2p-update";

  // Is a folder of this name one?
  static bool is_name_of_one(std::string_view name);
  static std::string name_for(const std::string& target_name);
  // Whether `name` is `partial` with a further extension after its NAME, as for another user.
  static bool is_variant_of(std::string_view name, std::string_view partial);
  // The path of one as that of its target, for people.
  static std::string target_name_of(const std::string& path);

  // Stands for NAME where another user has left the usual one.
  static std::string with_user(const std::string& target_name);

  // Makes it in `parent`, which must stay open, where there is none, and takes the lock. Both paths
  // are for errors. kExists: somebody holds the lock.
  static Result<PartialFolder> open(const Fd& parent, const std::filesystem::path& parent_path,
                                    const std::string& target_name,
                                    const std::filesystem::path& target);

  // Removes those of this user that a fetch of a new `target` has left, unless one is in use.
  static void remove_abandoned_beside(const std::filesystem::path& target);

  const Fd& fd() const { return folder_; }
  const std::filesystem::path& path() const { return path_; }  // for errors
  std::filesystem::path data_path() const { return path_ / kData; }
  // The folder of another user that this one stands in for, or empty.
  const std::filesystem::path& bypassed() const { return bypassed_; }
  bool is_new() const { return is_new_; }
  // False if the file system has no locks, so that another host may be writing here too.
  bool is_exclusive() const { return !lock_stand_in_; }

  // Makes it the content's: what is of another is set aside.
  // `keeps_links`: in a store, a second name of the data is that of another entry.
  Status claim(const ContentId& content, bool keeps_links = false);
  // The same for the data of another edition of a blob; see engine::BlobSource.
  Status claim_edition(std::uint64_t edition);

  // Nothing, where the journal is not there or cannot be read.
  Bytes read_journal() const;
  // Whole or not at all. The data it speaks of must have been synced.
  Status write_journal(ByteView bytes) const;
  // Durable on return. Needs no free space.
  Status remove_journal() const;
  // Removes one of its files or trees, even if a program has some of that open.
  Status remove_entry(const std::string& name) const;
  // Removes the journal, then the data.
  Status clear() const;

  // A sync has failed. The kernel tells that once, and calls what it could not write clean from
  // then on (fsync(2)); so it is noted for those who come later, up to the next boot at least.
  Status note_unsynced() const;
  bool may_be_unsynced() const;

  // To be called before `data` and an old target change places: after a crash claim() tells by it
  // which of them `data` is.
  Status note_replacing() const;

  // To be called before the first of `data` moves into a volume, and when all of it is back.
  Status note_filling(bool is_filling) const;
  // A crash came between, and what is in the volume is of this content.
  Result<bool> was_filling(const ContentId& content) const;

  // Does the file system keep names apart that differ only in case or normalisation? Tried here.
  Result<bool> tells_names_apart() const;

  // With all that is in it, the lock last: until then nobody else can have it.
  Status remove();

 private:
  static Result<PartialFolder> open_named(const Fd& parent,
                                          const std::filesystem::path& parent_path,
                                          const std::string& name,
                                          const std::filesystem::path& target);
  bool exclude_other_users(const std::string& usual_name);
  Status lock(const std::filesystem::path& target);
  Status set_aside() const;
  Status refuse_foreign() const;
  bool is_named_still() const;
  Result<bool> is_of(const ContentId& content) const;
  Result<bool> is_used_up(bool keeps_links) const;

  int parent_ = -1;
  std::string name_;
  std::filesystem::path path_, bypassed_;
  Fd folder_, lock_, lock_stand_in_, lock_of_users_;
  bool is_new_ = false;
};

}  // namespace p2p
