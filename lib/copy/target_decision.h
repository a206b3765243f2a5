// Decides what `p2p cp` does with its target on a host, from what choose_target() has found there.
// It has no I/O.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "copy/folder_level.h"
#include "copy/messages.h"

namespace p2p::copy {

struct TargetFacts {
  std::filesystem::path path;                   // the destination
  bool is_inside = false;                       // the copy goes into it
  std::filesystem::path place, absolute_place;  // of the copy
  Seeding location;
  std::filesystem::file_status found;
  bool leads_to_folder = false, is_empty_folder = false;
  bool has_shown_marker = false;  // the source has found this target's Marker in itself
  bool is_under_sudo = false, starts_at_home = false;
  bool may_overlap_in_container = false;
  FileSizes longer_copies = {}, longer_text = {};
  std::vector<OpenFile> open_copies = {};
  LevelVerdict level = LevelVerdict::kProceed;
  OwnGroups groups = {};
};

struct TargetChoice {
  enum class Action {
    kWrite,
    kCompare,  // `target` is for an UpdatePlan. Only --overwrite goes on to write
    kPrepare,  // the round has nothing to write, but needs prepare_round()
    kNothing,
  };
  // Whether the copy's path is a symlink. --overwrite replaces either kind itself.
  enum class Link {
    kNone,
    kNamed,    // by the user, or it stands for a file
    kUnnamed,  // PATH/NAME of a folder. Whoever can write to PATH could direct it anywhere
  };
  enum class Identity {
    kOther,
    kSameInode,  // as the source's, which proves little across mounts
    kSource,     // it may have changed since the scan, so it is never written
  };

  engine::Target target;  // its output is the copy itself
  Action action = Action::kWrite;
  Link link = Link::kNone;
  Identity identity = Identity::kOther;
  bool is_real_folder = false;  // a folder is at the copy's path, and no symlink to one
  std::string warning = {};
  // If set, only a Marker in this folder can tell whether a write would reach the source.
  std::filesystem::path to_mark = {};
  std::string backing = {};      // for that Marker
  FileSizes longer_copies = {};  // of the files in Round::half_saved, which the job would replace
  std::vector<std::string> shortened = {};  // the paths of such copies for Round::open_text
  std::vector<OpenFile> open_copies = {};   // of Round::open_files, without their hashes
};

// Errors: the target is one level off, of the wrong kind, or would be closed to its other users.
Result<TargetChoice> decide_target(const FetchJob& job, const TargetFacts& facts);

}  // namespace p2p::copy
