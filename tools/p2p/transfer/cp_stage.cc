#include "tools/p2p/transfer/cp_stage.h"

#include <sys/stat.h>
#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "content/private_entries.h"
#include "copy/listed_source.h"
#include "engine/url/sync/weak_checksum.h"
#include "net/log.h"
#include "origin/url.h"
#include "os/private_file.h"
#include "os/remove_tree.h"
#include "os/temp_folder.h"
#include "storage/files/folders.h"
#include "storage/scan/scan_steps.h"
#include "storage/update/deletion_rule.h"

namespace p2p::cli {
namespace {

constexpr std::size_t kStageHashDigits = 16;

// The list of the chosen objects.
Result<ObjectList> sublist_of(const ObjectList& all, const Bitfield& chosen) {
  if (chosen.all()) return all;
  Manifest manifest{all.manifest->root, all.manifest->name};
  std::vector<FileId> ids;
  for (ChunkIndex i = chosen.next_set(0); i < chosen.size(); i = chosen.next_set(i + 1)) {
    manifest.entries.push_back(all.manifest->entries[i]);
    ids.push_back((*all.ids)[i]);
  }

  P2P_TRY(prepare_for_hashing(manifest, manifest.name, {.tree = {.cuts_at_files = true}}));
  return ObjectList{std::make_shared<const Manifest>(std::move(manifest)),
                    std::make_shared<const std::vector<FileId>>(std::move(ids)), all.unmatched};
}

// The source takes its marks from the modes, and a copy outside a setgid folder is its owner's.
Status show_group_marks(const Manifest& content, const std::filesystem::path& data) {
  auto marks = marks_below_top(content);
  marks.emplace("", mark_of_folder(content, 0));
  for (const auto& [name, mark] : marks) {
    const std::filesystem::path path = name.empty() ? data : data / name;
    struct stat status {};
    if (mark != Audience::kGroup || lstat(path.c_str(), &status) != 0) continue;
    if (chmod(path.c_str(), status.st_mode | (status.st_mode & (S_IRUSR | S_IXUSR)) >> 3) != 0)
      return system_error("set the mode of", path, errno);
  }
  return {};
}

}  // namespace

Result<CopyStage> CopyStage::open(const std::string& command, FetchOptions how) {
  const std::filesystem::path folder =
      TemporaryFolder::place() /
      absl::StrCat("p2p-cp-", geteuid(), "-",
                   chunk_digest(bytes_of(command)).hex().substr(0, kStageHashDigits));
  P2P_TRY(make_folder(folder, 0700));
  if (struct stat found{};
      lstat(folder.c_str(), &found) != 0 || found.st_uid != geteuid() || !S_ISDIR(found.st_mode))
    return exists_error(folder.string() + " belongs to another user; set TMPDIR");
  auto lock = lock_file(folder / "lock");
  if (!lock && lock.error().code == ErrorCode::kExists)
    return lock.error().reworded("the same copy is running in another process");
  if (!lock) return lock.error();

  how.output = folder / "data";
  how.placement = {.updates = true, .deletes = true, .allows_empty = true};
  how.private_entries = "keep";
  how.linger_seconds = 0;
  return CopyStage(folder, *std::move(lock), std::move(how));
}

// Returns the objects that are not to be downloaded.
Result<Bitfield> CopyStage::choose_objects(const ObjectList& all,
                                           const copy::Coordinator::Plan& plan) {
  const Manifest& listed = *all.manifest;
  if (plan.fetch.placement.deletes || plan.fetch.overwrite)
    P2P_TRY(check_has_files(listed, plan.fetch.placement.allows_empty, "empty the copies"));
  P2P_TRY(check_excludes(plan.seeds.front().tree.excludes, {listed.name}, listed));
  P2P_ASSIGN(NamePatterns excludes, parse_excludes(plan.seeds.front().tree.excludes));

  const auto count = static_cast<ChunkIndex>(listed.entries.size());
  Bitfield included(count), unwanted(count);
  std::vector<bool> staged;
  for (ChunkIndex i = 0; i < count; ++i) {
    const Entry& entry = listed.entries[i];
    const bool is_excluded = !entry.path.empty() && excludes.match(entry.path, !entry.is_file());
    const auto held = on_hosts_.find(entry.path);
    const bool is_wanted =
        !is_excluded && (held == on_hosts_.end() || held->second != (*all.ids)[i].key);
    if (!is_excluded) included.set(i);
    if (!is_excluded) staged.push_back(is_wanted);
    if (!is_wanted && entry.size_bytes > 0) unwanted.set(i);
  }

  P2P_SET(objects_, sublist_of(all, included));
  staged_ = Bitfield(included.count());
  for (ChunkIndex i = 0; i < staged_.size(); ++i)
    if (staged[i]) staged_.set(i);
  return unwanted;
}

bool CopyStage::attach_list(copy::Coordinator::Plan& plan, copy::ListedSource::Step step) const {
  // Only the download shows what its .gitignore files exclude.
  if (!objects_.manifest || plan.seeds.front().gitignore) return false;
  auto encoded = std::make_shared<const Bytes>(encode_object_list(objects_));
  if (on_hosts_.empty() && encoded->size() * plan.names.size() > kMaxSentListBytes) return false;

  plan.objects = std::move(encoded);
  plan.fetch.listed = {step, engine::weak_checksum_of(how_.source.text), copy::ranges_of(staged_),
                       plan.fetch.part.only};
  return true;
}

Result<std::optional<copy::Coordinator::Plan>> CopyStage::plan_survey(
    copy::Coordinator::Plan plan) {
  const std::optional<copy::Coordinator::Plan> none;
  const std::string& url = how_.source.text;
  const bool has_list = origin::is_url(url) &&
                        (origin::scheme_traits(url).lists_files || !how_.source.sha256.empty());
  if (!has_list || (!plan.fetch.placement.updates && !plan.fetch.dry_run)) return none;

  engine::Request request{.part = how_.part, .timeout = from_seconds(how_.timeout_seconds)};
  P2P_ASSIGN(Job job, plan_job(how_.source, std::move(request), how_, AgentUse::kIfCompatible));
  job.request.url()->compare = [&](const ObjectList& all, const auto&) -> Result<Bitfield> {
    P2P_ASSIGN(const Bitfield unwanted, choose_objects(all, plan));
    return Bitfield(unwanted.size());
  };
  P2P_TRY(fetch_manifest(std::move(job), how_));
  using enum copy::ListedSource::Step;
  if (!attach_list(plan, plan.fetch.dry_run ? kPreview : kSurvey)) return none;

  // A host that needs a single file gets it whole.
  const Manifest& listed = *objects_.manifest;
  for (std::size_t i = 0; i < listed.entries.size(); ++i)
    if (listed.root == Manifest::Root::kFolder && listed.entries[i].size_bytes > 0)
      on_hosts_.emplace(listed.entries[i].path, (*objects_.ids)[i].key);

  copy::SeedJob& seed = plan.seeds.front();
  seed.path = folder_ / "none";
  seed.name = listed.name;
  seed.tree.archive = false;
  P2P_TRY(remove_tree(seed.path));
  P2P_TRY(listed.root == Manifest::Root::kFolder
              ? make_folder(seed.path, 0700)
              : write_private_file(seed.path, "", Replace::kYes));
  seed.tree.private_entries = PrivateEntries::kOpen;
  plan.fetch.dry_run = true;
  plan.fetch.part.only.clear();
  return std::optional(std::move(plan));
}

void CopyStage::add_host(const copy::Done& response) {
  if (!response.lacking) return on_hosts_.clear();
  const std::vector<Entry>& entries = objects_.manifest->entries;
  for (const auto& [first, end] : *response.lacking)
    for (std::size_t i = first; i < std::min(end, entries.size()) && !on_hosts_.empty(); ++i)
      on_hosts_.erase(entries[i].path);
}

// An earlier run may have left other versions of the objects that are not staged.
Status CopyStage::keep_only_staged() const {
  const std::filesystem::path data = how_.output;
  P2P_ASSIGN(const ObjectList staged, sublist_of(objects_, staged_));
  P2P_TRY(make_folder(data, ACCESSPERMS));
  const Fd folder = open_folder(data);
  P2P_ASSIGN(const Surplus surplus, find_surplus(*staged.manifest, {}, folder, data));
  for (const std::string& path : surplus.all)
    if (std::remove((data / path).c_str()) != 0) return system_error("remove", data / path, errno);

  for (const Entry& entry : staged.manifest->entries) {
    if (entry.size_bytes > 0) continue;
    P2P_TRY(make_folders_beneath(folder.get(), entry.path, !entry.is_file(), data));
    if (entry.is_file())
      P2P_TRY(
          open_beneath(folder.get(), entry.path, O_WRONLY | O_CREAT | O_TRUNC, DEFFILEMODE, data));
  }
  return {};
}

Status CopyStage::download(copy::Coordinator::Plan& plan) {
  copy::SeedJob& seed = plan.seeds.front();
  seed.path = how_.output;
  FetchOptions how = how_;
  bool needs_no_data = false;
  how.unwanted_objects = [&](const ObjectList& all, const Bitfield& held) -> Result<Bitfield> {
    P2P_ASSIGN(Bitfield unwanted, choose_objects(all, plan));
    seed.name = all.manifest->name;
    seed.tree.archive = false;
    needs_no_data = (unwanted |= held) != held;
    for (ChunkIndex i = unwanted.next_clear(0); i < unwanted.size(); i = unwanted.next_clear(i + 1))
      needs_no_data &= all.manifest->entries[i].size_bytes == 0;
    if (needs_no_data) return usage_error("no object is to be downloaded");
    return unwanted;
  };
  Manifest content;
  how.on_open = [&](const Manifest& manifest) {
    content = manifest;
    seed.name = manifest.name;
    seed.tree.archive = manifest.archive.has_value();
    seed.link_excludes = manifest.excludes;
  };

  // With this umask, only the content's private files are closed to others.
  const mode_t own_umask = umask(S_IWGRP | S_IWOTH);
  const auto fetched = fetch(how);
  Status staged =
      fetched || needs_no_data ? show_group_marks(content, how_.output) : fetched.error();
  if (staged && objects_.manifest && objects_.manifest->root == Manifest::Root::kFolder)
    staged = keep_only_staged();
  umask(own_umask);

  if (!staged && staged.error().code == ErrorCode::kDiskFull)
    return staged.error().reworded(
        staged.error().message,
        ". cp downloads to this host first; set TMPDIR to a folder on a larger disk");
  attach_list(plan, copy::ListedSource::Step::kCopy);
  return staged;
}

std::optional<std::uint64_t> CopyStage::listed_bytes() const {
  return objects_.manifest ? std::optional(objects_.manifest->layout().total_bytes) : std::nullopt;
}

Status CopyStage::close(bool has_succeeded) const {
  P2P_TRY(remove_tree(folder_ / "none"));
  std::error_code ignored;
  const bool has_data =
      std::distance(std::filesystem::directory_iterator(folder_, ignored), {}) > 1;
  if (has_succeeded || !has_data) return remove_tree(folder_);

  net::log_info("the download is kept for the next run in " + folder_.string());
  return {};
}

}  // namespace p2p::cli
