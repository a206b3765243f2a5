// p2p verify: whether a file or folder matches a link.
#include <sys/stat.h>

#include <memory>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/units.h"
#include "client/store_client.h"
#include "content/hash_chunks.h"
#include "content/part.h"
#include "content/pasted_link.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "origin/url.h"
#include "storage/download/part_record.h"
#include "storage/download/place.h"
#include "storage/files/folders.h"
#include "storage/records/suspects.h"
#include "storage/scan/differences.h"
#include "storage/scan/scan.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/kept_manifests.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/store/image_references.h"
#include "tools/p2p/subject.h"
#include "tools/p2p/transfer/fetch_progress.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

struct VerifyOptions : SubjectOptions {
  std::vector<std::string> paths;  // at most one
  const std::string& path() const { return paths.front(); }
  TreeFlags tree_flags;
  bool same_owner = false, json = false;
};

constexpr std::size_t kShownDifferences = 20;

TreeOptions with_excludes_of(const Manifest& content, TreeOptions tree) {
  if (tree.excludes != content.excludes)
    tree.excludes.insert(tree.excludes.begin(), content.excludes.begin(), content.excludes.end());
  return tree;
}

// It is no difference, since an update leaves the permissions of an existing path as they are.
void warn_of_wider_audience(const Manifest& content, const std::filesystem::path& top) {
  std::map<std::filesystem::path, Audience> folders;
  for (const auto& [name, mark] : marks_below_top(content)) {
    const std::filesystem::path path = name.empty() ? top : top / name;
    const auto [folder, is_new] = folders.try_emplace(path.parent_path() / ".");
    if (is_new) folder->second = audience_within(folder->first).value_or(Audience::kEverybody);

    struct stat status {};
    if (stat(path.c_str(), &status) != 0) continue;
    const FolderAccess above{{.target = folder->second}};
    if (decide_access(mark, audience_of(status), above, std::nullopt)
            .audiences.is_wider_at_target())
      return net::log_warn(path.string(),
                           ": private at the source, but more users can read it here; `p2p fetch "
                           "--update --private keep` closes such paths");
  }
}

// Lists the path, with metadata if `expected` has it, and compares.
Result<std::vector<std::string>> differences_at(const VerifyOptions& options, TreeOptions tree,
                                                const Manifest& expected, const Part& part) {
  tree = with_excludes_of(expected, std::move(tree));
  tree.archive = expected.archive.has_value();
  if (!tree.archive) warn_of_no_effect("--same-owner", "on a content seeded without --archive");
  P2P_ASSIGN(Listing found, list_path(options.path(), tree, &expected));
  warn_of_wider_audience(expected, options.path());

  // The top of a release is never private.
  const bool has_closed_top = expected.archive && !expected.archive->folders.empty() &&
                              (plain_mode(expected.archive->folders[0]) & S_IXOTH) == 0;
  if (has_closed_top && !found.manifest->archive->folders.empty() &&
      release_at(real_path(options.path()).value_or(""))) {
    auto closed = std::make_shared<Manifest>(*found.manifest);
    closed->archive->folders[0].mode &= expected.archive->folders[0].mode | ~0055U;
    found.manifest = std::move(closed);
  }
  return list_differences(expected, part, *found.manifest,
                          options.same_owner ? Restore::kAll : Restore::kUnprivileged,
                          options.path());
}

using ChunkRanges = std::vector<std::pair<ChunkIndex, ChunkIndex>>;  // first and last

ChunkRanges bad_ranges(const Bitfield& good) {
  ChunkRanges ranges;
  for (ChunkIndex first = good.next_clear(0); first < good.size();) {
    const ChunkIndex end = good.next_set(first);
    ranges.emplace_back(first, end - 1);
    first = good.next_clear(end);
  }
  return ranges;
}

void print_bad_chunks(const ChunkRanges& ranges) {
  for (std::size_t i = 0; i < ranges.size() && i < kShownDifferences; ++i) {
    const auto [first, last] = ranges[i];
    print(first == last ? absl::StrCat("chunk ", first, " does not match\n")
                        : absl::StrCat("chunks ", first, " to ", last, " do not match\n"));
  }
  if (ranges.size() > kShownDifferences) print("...\n");
}

int print_verdict_json(const std::string& path, const std::vector<std::string>& differences,
                       const ChunkRanges& bad) {
  const bool matches = differences.empty() && bad.empty();
  nlohmann::json verdict = {
      {"path", path}, {"matches", matches}, {"differences", differences}, {"bad_chunks", bad}};
  if (!matches) verdict["cause"] = json_cause(kCorrupt);
  print_json(verdict);
  return matches ? kOk : kCorrupt;
}

// A file that has grown, or that is not in the content, takes nothing away from its chunks.
std::string what_differs(std::size_t entries, const Bitfield& good) {
  const std::size_t bad = good.size() - good.count();
  std::string text;
  if (entries > 0) text = counted(entries, "entry differs", "entries differ");
  if (bad > 0)
    absl::StrAppend(&text, text.empty() ? "" : ", and ", bad, " of ", counted(good.size(), "chunk"),
                    bad == 1 ? " differs" : " differ");
  else if (good.size() > 0)
    text += "; all chunks match";
  return text;
}

// `what`: all that was checked.
int tell_verdict(const VerifyOptions& options, const std::vector<std::string>& differences,
                 const Bitfield& good, const std::string& what) {
  const std::string& path = options.path();
  if (options.json) return print_verdict_json(path, differences, bad_ranges(good));
  for (std::size_t i = 0; i < differences.size() && i < kShownDifferences; ++i)
    print(net::terminal_text(differences[i]) + "\n");
  if (differences.size() > kShownDifferences)
    print("... and ", differences.size() - kShownDifferences, " more\n");
  print_bad_chunks(bad_ranges(good));
  if (differences.empty() && good.all()) {
    print(path, " matches: ", what, "\n");
    return kOk;
  }
  print(path, " does not match: ", what_differs(differences.size(), good), "\n");
  return kCorrupt;
}

// The path holds a part of the content, so only that part is checked.
Result<int> verify_part(const Subject& subject, const PartRecord& record, const TreeOptions& tree,
                        const VerifyOptions& options) {
  ProgressLine line;
  P2P_ASSIGN(const ScanOptions how, scan_options(line, ""));
  P2P_ASSIGN(const FoundManifest fetched, fetch_manifest(subject.job, options));
  const std::shared_ptr<const Manifest>& content = fetched.manifest;
  const Part part = record.part_of(*content);
  P2P_ASSIGN(auto differences, differences_at(options, tree, *content, part));
  P2P_ASSIGN(const auto files, FileSet::open(content, options.path(), read_mode(tree)));
  const Bitfield whole = whole_chunks(*content, part);
  // If all files are there at their sizes, a failed read is no evidence of a difference.
  const auto check = differences.empty() ? check_readable_chunks : check_chunks;
  P2P_ASSIGN(Bitfield good, check(*content, *files, whole, how.job));
  line.wipe();
  Bitfield bad = whole;
  std::vector<FileStamp> suspects = files->suspects_in(bad -= good);
  const std::vector<Part> parts = record.parts_of(*content);
  for (std::size_t i = 0; differences.empty() && i < parts.size(); ++i) {
    P2P_ASSIGN(const Digest ends, hash_ends(*content, parts[i], *files));
    if (ends == record.fetches[i].ends) continue;
    std::vector<std::string> names = files_with_ends(*content, parts[i]);
    for (const std::string& name : names)
      if (const auto status = stat_at(AT_FDCWD, options.path() + "/" + name, {}); status && *status)
        suspects.push_back(stamp_of(**status));
    if (names.size() > kShownDifferences) names.resize(kShownDifferences);
    differences.push_back("the first or last bytes differ in one of " + absl::StrJoin(names, ", "));
  }
  report_suspects(suspects);
  for (ChunkIndex chunk = 0; chunk < good.size(); ++chunk)
    if (!whole.test(chunk)) good.set(chunk);
  return tell_verdict(options, differences, good,
                      part_text(part.entries, part.chosen.size(), part.bytes));
}

// A scan with the wrong cuts or excludes costs a pass, so a large folder is worth a short wait for
// the manifest. Returns null if it is not at hand.
std::shared_ptr<const Manifest> manifest_at_hand(Subject subject, const TreeOptions& tree,
                                                 const VerifyOptions& options) {
  constexpr std::uint64_t kLargeBytes = std::uint64_t{1} << 30;
  if (auto kept = kept_manifest(subject.link.content)) return kept;
  const auto listing = list_path(options.path(), tree);
  if (!listing || listing->manifest->root == Manifest::Root::kFile) return nullptr;
  if (listing->manifest->layout().total_bytes < kLargeBytes) return nullptr;

  subject.job.request.timeout = std::chrono::seconds(1);
  const auto fetched = fetch_manifest(std::move(subject.job), options);
  return fetched ? fetched->manifest : nullptr;
}

Result<int> verify_whole(const Subject& subject, const TreeOptions& tree,
                         const VerifyOptions& options) {
  ProgressLine line;
  P2P_ASSIGN(ScanOptions how, scan_options(line, ""));
  const auto scan_like = [&](const Manifest& content) {
    how.tree = with_excludes_of(content, tree);
    how.tree.cuts_at_files = content.cuts.has_value();
    how.chunk_bytes = content.chunk_bytes;
    how.expected = std::nullopt;
    return scan_path(options.path(), how);
  };
  how.tree = tree;
  how.expected = subject.link.content;
  std::shared_ptr<const Manifest> expected = manifest_at_hand(subject, tree, options);
  Result<Scan> scanned =
      expected ? scan_like(*expected)
               : scan_with_either_cuts(how, std::bind_front(scan_path, options.path()));
  line.wipe();

  // A path with the link's id needs no peer.
  if (!expected && scanned && content_id_of(encode_manifest(*scanned->manifest)) == how.expected)
    expected = scanned->manifest;
  if (!expected) {
    const auto fetched = fetch_manifest(subject.job, options);
    if (!fetched) return with_tree_advice(fetched.error(), options.path());
    expected = fetched->manifest;
    // It may have failed for an excluded file.
    if (!scanned && !expected->excludes.empty()) scanned = scan_like(*expected);
  }
  if (!scanned) return scanned.error();
  const Manifest& found = *scanned->manifest;
  if (found.root != expected->root) {
    const std::string difference = found.root == Manifest::Root::kFolder
                                       ? "it is a folder, but the content is a file"
                                       : "it is a file, but the content is a folder";
    if (options.json) return print_verdict_json(options.path(), {difference}, {});
    print(options.path(), " does not match: ", difference, "\n");
    return kCorrupt;
  }
  P2P_ASSIGN(const auto differences,
             differences_at(options, tree, *expected, whole_part(*expected)));
  const ChunkIndex count = expected->layout().chunk_count();
  Bitfield good(count, false), bad(count, true);
  P2P_ASSIGN(const auto files, FileSet::open(expected, options.path(), read_mode(tree)));
  const auto has_same_bytes = [](const Entry& a, const Entry& b) {
    return a.path == b.path && a.is_file() == b.is_file() && a.size_bytes == b.size_bytes;
  };
  if (std::ranges::equal(found.entries, expected->entries, has_same_bytes) &&
      found.layout() == expected->layout()) {
    for (ChunkIndex i = 0; i < count; ++i)
      if (found.chunk_hashes[i] == expected->chunk_hashes[i]) good.set(i);
  } else {
    P2P_ASSIGN(good, check_chunks(*expected, *files, Bitfield(count, true), how.job));
  }
  report_suspects(files->suspects_in(bad -= good));
  line.wipe();
  return tell_verdict(
      options, differences, good,
      absl::StrCat(counted(count, "chunk"), ", ", format_bytes(expected->layout().total_bytes),
                   expected->archive ? ", and their metadata" : ""));
}

// Files that the origin's checksums do not confirm are downloaded and compared.
Result<int> verify_url(Job job, const TreeOptions& tree, VerifyOptions options) {
  P2P_ASSIGN(const std::filesystem::path path, real_path(options.path()));
  job.request.demand = engine::Demand::kNow;
  job.request.part.except = tree.excludes;
  job.request.target = {
      .output = path,
      .placement = {.updates = true, .deletes = true, .rehashes = true, .allows_empty = true}};
  if (needs_origin(job, options)) use_only_origin(job, options);
  track_objects(job.request);
  P2P_ASSIGN(const auto plan, plan_update(job, engine_starter(options)));
  std::vector<std::string> differences;
  for (const UpdatePlan::Line& line : plan->lines())
    if (line.change != Change::kMetadata)
      differences.push_back((line.change == Change::kAdd      ? "missing: "
                             : line.change == Change::kDelete ? "extra: "
                                                              : "different: ") +
                            net::terminal_text(line.path));
  return tell_verdict(options, differences, {},
                      absl::StrCat(tree.excludes.empty() ? "all" : "the selected", " files of ",
                                   origin::without_sas(options.subject)));
}

Result<int> verify_in_store(const VerifyOptions& options) {
  const auto agent =
      options.agent.never ? usage_error("--no-agent was given") : require_agent(options.agent);
  if (!agent) warn_of_forbidden_agent(options.agent);
  if (!agent && !agent_listens(options.agent))
    return usage_error("PATH is required, unless this host's agent is to verify its own copy");
  P2P_TRY(agent);
  P2P_ASSIGN(const std::string text, read_link_text(options.subject));
  const auto link = parse_pasted_link(text);
  const std::string content = link ? link->content.hex() : text;
  P2P_ASSIGN(auto image, ImageReferences::find(*agent, content));
  P2P_ASSIGN(const agent::Verified done,
             image ? image->verify(options.timeout_seconds)
                   : client::verify_stored(*agent, content, options.timeout_seconds));

  if (options.json)
    print_json({{"name", done.name},
                {"bytes", done.bytes},
                {"matches", true},
                {"repaired", done.repaired}});
  else
    print("the agent's copy of ", net::terminal_text(done.name),
          done.repaired ? " was corrupt, and is repaired: " : " matches: ",
          format_bytes(done.bytes), "\n");
  return kOk;
}

Result<int> verify_path(const Subject& subject, const TreeOptions& tree,
                        const VerifyOptions& options) {
  if (is_listed_url(options.subject)) return verify_url(subject.job, tree, options);
  P2P_TRY(PartRecord::check_readable(options.path()));
  const auto record = PartRecord::find(options.path());
  return record && record->content == subject.link.content
             ? verify_part(subject, *record, tree, options)
             : verify_whole(subject, tree, options);
}

Result<int> verify(const VerifyOptions& options) {
  if (options.paths.empty()) return verify_in_store(options);
  P2P_ASSIGN(const TreeOptions tree, read_tree_flags(options.tree_flags, {options.path()}));
  P2P_ASSIGN(const Subject subject, subject_of(options));
  P2P_ASSIGN(const int verdict, verify_path(subject, tree, options));
  // Connecting tells the agent of the files that did not match.
  if (const auto& agent = subject.job.agent; verdict != kOk && agent && !agent->is_remote())
    (void)client::Client::at(agent->socket());
  return verdict;
}

}  // namespace

void add_verify(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "verify", verify, "Check a file, a folder or the agent's copy against a link");
  add_option(*command, "LINK", options->subject,
             "The link, an s3://, gs://, az:// or hf:// URL, a name or id from `p2p list`, "
             "or - to read it from stdin")
      ->required()
      ->envname("P2P_LINK");
  add_option(*command, "PATH", options->paths,
             "The copy to check. Without it, the agent rehashes and repairs its own")
      ->at_most_one();
  add_option(*command, "--same-owner", options->same_owner,
             "For an archive: also check owners, setuid bits, capabilities and ACLs");
  add_json_flag(*command, options->json);
  add_selection_flags(*command, options->tree_flags);
  add_request_options(*command, options->source);
  add_cluster_key_option(*command, *options)->group(FlagGroup::kNetwork);
  add_stall_timeout_option(
      *command, options->timeout_seconds,
      "How long to look for a peer that has the manifest, or the data for a repair");
  add_agent_options(*command, options->agent, true);
  command->footer("Example:\n  p2p verify 'p2p://...#...' /srv/big.iso\n  p2p verify big.iso");
}

}  // namespace p2p::cli
