#include "copy/target_decision.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/too_old.h"
#include "os/disk_space.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;

bool may_replace(const FetchJob& job) { return job.placement.updates || job.overwrite; }

// Returns a warning, or an empty string.
Result<std::string> check_level(const FetchJob& job, const TargetFacts& facts) {
  const std::string path = facts.path, inner = facts.path / job.source.name;
  const auto refuse = [&](const std::string& written, const std::string& copy, const char* advice) {
    return usage_error("this would write ", written, ", but the copy of ", job.source.name,
                       " seems to be ", copy, "; this host was not changed. ", advice);
  };

  switch (facts.level) {
    case LevelVerdict::kTooHigh:
      return refuse(path, inner, "Omit -T, or run the command once without deleting");
    case LevelVerdict::kTooDeep:
      return refuse(inner, path, "Pass -T, with the path that is to be the copy");
    case LevelVerdict::kAmbiguousSlash:
      return refuse(inner, path, "Pass -T for that, or else omit the source's final slash");
    case LevelVerdict::kWarn:
      return absl::StrCat("writing ", inner, ", and not the files of the same names in ", path,
                          "; pass -T to update those");
    case LevelVerdict::kProceed:
      break;
  }
  return std::string();
}

// A source from `mktemp -d` is private, and would close a folder that others need.
Result<std::string> check_closing(const FetchJob& job, const TargetFacts& facts) {
  const unsigned mode = facts.location.mode;
  const bool closes = job.source.is_folder && facts.leads_to_folder &&
                      (mode & ~job.source.mode & (S_IXGRP | S_IXOTH)) != 0;
  const bool may_be_shared = job.is_copy_itself || facts.is_under_sudo;
  if (!closes || !may_be_shared) return std::string();

  const std::string text = absl::StrFormat("%s to other users, since %s has the mode %o",
                                           facts.place.string(), job.source.name, job.source.mode);
  if (!facts.is_under_sudo && (mode & S_ISVTX) == 0) return "closing " + text;
  return usage_error("this would close ", text, "; nothing was changed. Run chmod on one of them");
}

// Returns the most important warning, or an empty string.
Result<std::string> check_place(const FetchJob& job, const TargetFacts& facts) {
  P2P_ASSIGN(const std::string level, check_level(job, facts));
  P2P_ASSIGN(const std::string closing, check_closing(job, facts));
  if (!job.source.is_folder && facts.leads_to_folder)
    return exists_error(facts.place.string() + " is a folder, which no file can replace");

  if (!level.empty()) return level;
  if (!closing.empty() && may_replace(job)) return closing;
  const bool gets_own_groups = !fs::exists(facts.found) && !job.same_owner;
  for (const auto& [id, name] : job.source.project_groups)
    if (gets_own_groups && !facts.groups.contains(id))
      return absl::StrCat("you are not in the group ", name.empty() ? absl::StrCat(id) : name,
                          " here, so its members may be unable to read ", facts.place.string());
  if (facts.place.is_relative() && !job.host.empty() && !facts.starts_at_home)
    return "writing " + facts.location.path + ", since the shell does not start in the home folder";
  return std::string();
}

// A coordinator of 0.9.0 relays the rounds of a source of 0.8.0. Its extensions may begin with a
// depth, as in "/*/*.csv", and would then spare no file from deletion.
Status check_source_version(const Round& round) {
  for (const std::string& extension : round.spared_extensions)
    if (extension.find('/') != std::string::npos) return too_old_error("the source's host");
  return {};
}

Placement placement_for(const FetchJob& job) {
  Placement placement = job.placement;
  placement.is_exact = true;
  placement.restore = job.same_owner ? Restore::kAll : Restore::kUnprivileged;
  placement.access = job.same_owner ? kMirrorBelowTop : kJoinDestination;

  // The guards have judged the whole command, also if this round deletes nothing.
  const Round& round = job.source.round;
  placement.deletes &= round.kind != Round::Kind::kPartial;
  placement.updates |= job.has_written;
  placement.skipped = round.skipped;
  placement.spared_extensions = round.spared_extensions;
  placement.records_hashes = true;
  placement.round = round.number;
  placement.source_groups = job.source.groups;
  // A pattern that matches nothing is normal in a file, or may be meant for another source.
  for (const std::string& pattern : job.excludes)
    placement.excludes.push_back(
        {pattern, placement.excludes.size() >= job.excludes_from_files && !job.is_one_of_several &&
                      std::ranges::count(job.source.matched_excludes, pattern) == 0});
  return placement;
}

bool may_share_disk(const Seeding& a, const Seeding& b) {
  return a.disk == kSharedDisk || b.disk == kSharedDisk;
}

// Across network file systems, equal inode numbers prove little, and different ones nothing.
bool is_surely_same(const Seeding& a, const Seeding& b) {
  if (a.inode != b.inode) return false;
  return may_share_disk(a, b) ? a.path == b.path && a.ctime_ns == b.ctime_ns : a.disk == b.disk;
}

TargetChoice::Link link_of(const FetchJob& job, const TargetFacts& facts) {
  if (!fs::is_symlink(facts.found)) return TargetChoice::Link::kNone;
  return facts.is_inside && job.source.is_folder ? TargetChoice::Link::kUnnamed
                                                 : TargetChoice::Link::kNamed;
}

}  // namespace

Result<TargetChoice> decide_target(const FetchJob& job, const TargetFacts& facts) {
  using Action = TargetChoice::Action;
  using Identity = TargetChoice::Identity;
  const Seeding& source = job.source;
  TargetChoice choice{.target = {.output = facts.place}, .link = link_of(job, facts)};
  Placement& placement = choice.target.placement;
  choice.is_real_folder = fs::is_directory(facts.found);
  P2P_TRY(check_source_version(source.round));
  P2P_SET(choice.warning, check_place(job, facts));
  placement = placement_for(job);

  const bool is_unnamed_link = choice.link == TargetChoice::Link::kUnnamed;
  const bool stops_at_link = source.is_folder ? is_unnamed_link : fs::is_symlink(facts.found);
  const bool is_source =
      !stops_at_link && (facts.has_shown_marker || is_surely_same(facts.location, source));
  const bool has_source_inode = facts.location.inode == source.inode;
  if (has_source_inode) choice.identity = Identity::kSameInode;
  if (is_source) choice.identity = Identity::kSource;

  const bool has_data = source.is_folder ? facts.leads_to_folder : fs::exists(facts.found);
  const bool is_shared = may_share_disk(facts.location, source) || facts.may_overlap_in_container;
  const bool needs_proof = (may_replace(job) || has_source_inode) && has_data && !stops_at_link;
  if (needs_proof && is_shared)
    choice.to_mark = source.is_folder ? facts.place : facts.absolute_place.parent_path();
  if (source.is_folder) choice.backing = facts.location.backing;

  if (is_source) {
    choice.action = Action::kCompare;
    placement.updates = true;
    placement.deletes = false;
  } else if (fs::exists(facts.found) && (!placement.updates || is_unnamed_link)) {
    if (!facts.is_empty_folder) choice.action = Action::kCompare;
    placement.updates = true;
    placement.deletes |= job.overwrite && !facts.is_empty_folder;
  }
  placement.updates |= !placement.skipped.empty();

  if ((may_replace(job) || job.has_written) && !is_source) {
    choice.longer_copies = facts.longer_copies;
    choice.open_copies = facts.open_copies;
    for (const auto& [path, bytes] : facts.longer_text)
      choice.shortened.push_back(path.empty() ? facts.place : facts.place / path);
  }

  // With -L, the source lacks the files that replace its symlinks in a copy.
  const bool is_proven_source = is_source && (facts.has_shown_marker || !is_shared);
  const bool has_work = source.round.has_files() || (source.is_folder && placement.deletes);
  if (!has_work || (is_proven_source && !job.dereferences))
    choice.action = choice.action == Action::kWrite ? Action::kPrepare : Action::kNothing;
  return choice;
}

}  // namespace p2p::copy
