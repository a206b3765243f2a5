// p2p inspect and p2p verify: what a link names or a path would be, and whether what lies there
// matches.
#include <memory>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "agent/json_line.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "content/part.h"
#include "content/part_check.h"
#include "content/pasted_link.h"
#include "content/peer_secret.h"
#include "crypto/digest.h"
#include "engine/unmatched_patterns.h"
#include "net/log.h"
#include "origin/url.h"
#include "storage/part_record.h"
#include "storage/scan.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/fetch_progress.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct InspectOptions : NetworkOptions {
  std::string subject, path, chunk_size;
  double patience_seconds = 5;
  bool json = false, files = false;
  PartPatterns part;
};

constexpr std::size_t kShownRanges = 20;

// A content that has a link, and the way to its manifest.
struct Subject {
  Link link;
  Job job;
};

Result<Subject> subject_of(const InspectOptions& options) {
  if (origin::is_url(options.subject))
    return Error{ErrorCode::kMalformed,
                 "not a p2p link: a file at a URL has no manifest; `p2p fetch --sha256` checks it"};
  engine::Request request;
  request.demand = engine::Demand::kManifest;
  request.timeout = from_seconds(options.patience_seconds);
  P2P_ASSIGN(Job job,
             plan_job({options.subject}, std::move(request), options, AgentUse::kIfCompatible));
  const auto* const given = std::get_if<Link>(&job.request.source);
  P2P_ASSIGN(Link link, given != nullptr ? Result<Link>(*given)
                                         : link_or_content(options.subject, options.agent));
  return Subject{std::move(link), std::move(job)};
}

Result<Manifest> manifest_of(const Subject& subject, const InspectOptions& options) {
  P2P_ASSIGN(const FoundManifest found, fetch_manifest(subject.job, options));
  return *found.manifest;
}

const char* kind_text(Entry::Kind kind) {
  switch (kind) {
    case Entry::Kind::kFile:
      return "file";
    case Entry::Kind::kExecutable:
      return "executable";
    case Entry::Kind::kEmptyFolder:
      return "folder";
    case Entry::Kind::kSymlink:
      return "link";
  }
  return "";
}

std::string counted(std::size_t count, const char* one, const char* many) {
  return absl::StrCat(count, " ", count == 1 ? one : many);
}

// What is at the top of the folder, with the size of all below it.
void print_top(const Manifest& manifest) {
  struct Top {
    std::string name;
    std::uint64_t bytes = 0;
    std::size_t files = 0;
  };
  std::vector<Top> tops;
  for (const Entry& entry : manifest.entries) {
    const std::size_t slash = entry.path.find('/');
    const bool is_folder = slash != std::string::npos || entry.kind == Entry::Kind::kEmptyFolder;
    std::string name = entry.path.substr(0, slash) + (is_folder ? "/" : "");
    if (tops.empty() || tops.back().name != name) tops.push_back({std::move(name)});
    tops.back().bytes += entry.size_bytes;
    tops.back().files += entry.kind != Entry::Kind::kEmptyFolder;
  }
  for (std::size_t i = 0; i < tops.size() && i < kShownRanges; ++i)
    print(absl::StrFormat(
        "%12s  %s%s\n", format_bytes(tops[i].bytes), tops[i].name,
        tops[i].name.back() == '/' ? "  " + counted(tops[i].files, "file", "files") : ""));
  if (tops.size() > kShownRanges)
    print(absl::StrCat("and ", tops.size() - kShownRanges, " more; --files lists everything\n"));
}

Status print_manifest(const Manifest& manifest, const ContentId& content,
                      const InspectOptions& options, const std::optional<SwarmId>& swarm = {}) {
  const Layout layout = manifest.layout();
  P2P_ASSIGN(const Part part, choose_part(manifest, options.part));
  engine::warn_of_unmatched_patterns(manifest, options.part);
  if (options.json) {
    nlohmann::json json = {
        {"content", content.hex()},          {"name", manifest.name},
        {"bytes_total", layout.total_bytes}, {"chunk_bytes", layout.chunk_bytes},
        {"chunks", layout.chunk_count()},    {"entries", manifest.entries.size()}};
    if (swarm) json["swarm"] = swarm->hex();
    if (!options.part.empty())
      json["part"] = {{"entries", part.entries}, {"of", part.chosen.size()}, {"bytes", part.bytes}};
    if (options.files)
      for (std::size_t i = 0; i < manifest.entries.size(); ++i)
        if (const Entry& entry = manifest.entries[i]; part.chosen[i])
          json["files"].push_back(
              {{"kind", kind_text(entry.kind)}, {"path", entry.path}, {"bytes", entry.size_bytes}});
    print(agent::json_line(json) + "\n");
    return {};
  }
  const std::string kind =
      manifest.root == Manifest::Root::kFile
          ? "file"
          : "folder of " + counted(manifest.entries.size(), "entry", "entries");
  print(absl::StrCat("content    ", content.hex(), "\nname       ", manifest.name, "\nkind       ",
                     kind, "\nsize       ", format_bytes(layout.total_bytes), " (",
                     layout.total_bytes, " bytes)\nchunks     ", layout.chunk_count(), " of ",
                     format_bytes(layout.chunk_bytes), "\n"));
  if (!options.part.empty())
    print("matching   " + part_text(part.entries, part.chosen.size(), part.bytes) + "\n");
  if (!options.files && options.part.empty()) {
    if (manifest.root == Manifest::Root::kFolder) print_top(manifest);
    return {};
  }
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (const Entry& entry = manifest.entries[i]; part.chosen[i])
      print(absl::StrFormat("%-10s %12u  %s%s%s\n", kind_text(entry.kind), entry.size_bytes,
                            entry.path, entry.target.empty() ? "" : " -> ", entry.target));
  return {};
}

// As trackers know it, which do not hear of the content itself.
std::optional<SwarmId> swarm_of(const Link& link, const InspectOptions& options) {
  const auto cluster_key = read_cluster_key(options.cluster_key);
  const auto psk = peer_secret(link, cluster_key ? *cluster_key : std::nullopt);
  return psk ? std::optional(swarm_id_of(link.content, *psk)) : std::nullopt;
}

Result<int> inspect_path(const InspectOptions& options) {
  for (const char* flag : {"--cluster-key", "--patience"}) warn_of_no_effect(flag, "on a path");
  ProgressLine line;
  P2P_ASSIGN(const ScanOptions how, scan_options(line, options.chunk_size));
  P2P_ASSIGN(const Scan scanned, scan_path(options.subject, how));
  line.wipe();
  for (const std::string& note : scanned.notes) net::log_warn(note);
  P2P_TRY(print_manifest(*scanned.manifest, content_id_of(encode_manifest(*scanned.manifest)),
                         options));
  return kOk;
}

Result<int> inspect_link(const InspectOptions& options) {
  warn_of_no_effect("--chunk-size", "on a link");
  P2P_ASSIGN(const Subject subject, subject_of(options));
  const Link& link = subject.link;
  if (!options.json) {
    for (const HostPort& tracker : link.trackers)
      print(absl::StrCat("tracker    ", tracker.to_string(), "\n"));
    for (const HostPort& seeder : link.seeders)
      print(absl::StrCat("seeder     ", seeder.to_string(), "\n"));
    print(absl::StrCat("closed by  ", link.secret ? "the secret in the link" : "a cluster key",
                       "\n"));
    if (const auto swarm = swarm_of(link, options)) print("swarm      " + swarm->hex() + "\n");
    P2P_TRY(flush_answer());
  }
  auto manifest = fetch_manifest(subject.job, options);
  if (!manifest) {
    if (!options.json) print(absl::StrCat("content    ", link.content.hex(), "\n"));
    return std::move(manifest).error();
  }
  // Under a cluster key that only the agent has, only the agent knows the swarm.
  const auto swarm = swarm_of(link, options);
  if (!swarm && !options.json) print("swarm      " + manifest->swarm->hex() + "\n");
  P2P_TRY(
      print_manifest(*manifest->manifest, link.content, options, swarm ? swarm : manifest->swarm));
  return kOk;
}

Result<int> inspect(const InspectOptions& options) {
  const std::string& text = options.subject;
  std::error_code ignored;
  const bool is_link =
      is_meant_as_link(text) || text == "-" || origin::is_url(text) ||
      (!std::filesystem::exists(text, ignored) && link_or_content(text, options.agent));
  return is_link ? inspect_link(options) : inspect_path(options);
}

// The manifest of the link: from the path itself where it gives the same id, else from peers.
Result<Manifest> manifest_for_verify(const Subject& subject, const InspectOptions& options,
                                     const ScanOptions& how) {
  if (auto scanned = scan_path(options.path, how);
      scanned && content_id_of(encode_manifest(*scanned->manifest)) == subject.link.content)
    return *scanned->manifest;
  return manifest_of(subject, options);
}

// What differs beside the bytes: entries that are missing, more, or of another kind.
std::vector<std::string> entry_differences(const Manifest& expected, const Manifest& found) {
  std::vector<std::string> differences;
  auto want = expected.entries.begin();
  auto have = found.entries.begin();
  while (want != expected.entries.end() || have != found.entries.end()) {
    if (have == found.entries.end() ||
        (want != expected.entries.end() && want->path < have->path)) {
      differences.push_back("missing: " + want++->path);
    } else if (want == expected.entries.end() || have->path < want->path) {
      differences.push_back("not in the content: " + have++->path);
    } else {
      const std::string name = want->path.empty() ? expected.name : want->path;
      if (want->kind != have->kind)
        differences.push_back(absl::StrCat(name, ": is a ", kind_text(have->kind), ", should be a ",
                                           kind_text(want->kind)));
      else if (want->target != have->target)
        differences.push_back(
            absl::StrCat(name, ": links to ", have->target, ", should link to ", want->target));
      else if (want->size_bytes != have->size_bytes)
        differences.push_back(absl::StrCat(name, ": has ", have->size_bytes, " bytes, should have ",
                                           want->size_bytes));
      ++want, ++have;
    }
  }
  return differences;
}

void print_bad_chunks(const Bitfield& good) {
  std::size_t shown = 0;
  for (ChunkIndex first = good.next_clear(0); first < good.size();) {
    const ChunkIndex end = good.next_set(first);
    if (++shown > kShownRanges) {
      print("...\n");
      return;
    }
    if (end - first == 1)
      print(absl::StrCat("chunk ", first, " does not match\n"));
    else
      print(absl::StrCat("chunks ", first, " to ", end - 1, " do not match\n"));
    first = good.next_clear(end);
  }
}

// A file that has grown, or that is not in the content, takes nothing away from its chunks.
std::string what_differs(std::size_t entries, const Bitfield& good) {
  const std::size_t bad = good.size() - good.count();
  std::string text;
  if (entries > 0) text = counted(entries, "entry differs", "entries differ");
  if (bad > 0)
    absl::StrAppend(&text, text.empty() ? "" : ", and ", bad, " of ",
                    counted(good.size(), "chunk", "chunks"), bad == 1 ? " differs" : " differ");
  else if (good.size() > 0)
    text += "; the bytes of the content are all there";
  return text;
}

// `what`: all that was checked.
int tell_verdict(const std::string& path, const std::vector<std::string>& differences,
                 const Bitfield& good, const std::string& what) {
  for (std::size_t i = 0; i < differences.size() && i < kShownRanges; ++i)
    print(differences[i] + "\n");
  if (differences.size() > kShownRanges)
    print(absl::StrCat("... and ", differences.size() - kShownRanges, " more\n"));
  print_bad_chunks(good);
  if (differences.empty() && good.all()) {
    print(absl::StrCat(path, " matches: ", what, "\n"));
    return kOk;
  }
  print(absl::StrCat(path, " does not match: ", what_differs(differences.size(), good), "\n"));
  return kCorrupt;
}

// What was fetched there is a part of the content: nothing else is asked for.
Result<int> verify_part(const Subject& subject, const PartRecord& record,
                        const InspectOptions& options) {
  ProgressLine line;
  P2P_ASSIGN(const ScanOptions how, scan_options(line, ""));
  P2P_ASSIGN(Manifest manifest, manifest_of(subject, options));
  const auto content = std::make_shared<const Manifest>(std::move(manifest));
  const Part part = record.part_of(*content);
  Manifest expected;
  for (std::size_t i = 0; i < part.chosen.size(); ++i)
    if (part.chosen[i]) expected.entries.push_back(content->entries[i]);
  P2P_ASSIGN(const Listing found, list_path(options.path));
  std::vector<std::string> differences = entry_differences(expected, *found.manifest);
  P2P_ASSIGN(const auto files, FileSet::open(content, options.path, FileSet::Mode::kRead));
  const Bitfield whole = whole_chunks(*content, part);
  P2P_ASSIGN(Bitfield good, check_chunks(*content, *files, whole, how.job));
  line.wipe();
  const std::vector<Part> parts = record.parts_of(*content);
  for (std::size_t i = 0; differences.empty() && i < parts.size(); ++i) {
    const auto ends = hash_ends(*content, parts[i], *files);
    if (ends && *ends == record.fetches[i].ends) continue;
    std::vector<std::string> names = files_with_ends(*content, parts[i]);
    if (names.size() > kShownRanges) names.resize(kShownRanges);
    differences.push_back("other first or last bytes: one of " + absl::StrJoin(names, ", "));
  }
  for (ChunkIndex chunk = 0; chunk < good.size(); ++chunk)
    if (!whole.test(chunk)) good.set(chunk);
  return tell_verdict(options.path, differences, good,
                      part_text(part.entries, part.chosen.size(), part.bytes));
}

Result<int> verify(const InspectOptions& options) {
  P2P_ASSIGN(const Subject subject, subject_of(options));
  const Link& link = subject.link;
  if (const auto record = PartRecord::find(options.path); record && record->content == link.content)
    return verify_part(subject, *record, options);
  ProgressLine line;
  P2P_ASSIGN(ScanOptions how, scan_options(line, ""));
  P2P_ASSIGN(Manifest manifest, manifest_for_verify(subject, options, how));
  const auto expected = std::make_shared<const Manifest>(std::move(manifest));
  how.chunk_bytes = expected->chunk_bytes;
  P2P_ASSIGN(const Scan found, scan_path(options.path, how));
  if (found.manifest->root != expected->root) {
    line.wipe();
    const bool folder = found.manifest->root == Manifest::Root::kFolder;
    print(absl::StrCat(options.path, " does not match: it is a ", folder ? "folder" : "file",
                       ", and the content a ", folder ? "file" : "folder", "\n"));
    return kCorrupt;
  }
  const std::vector<std::string> differences = entry_differences(*expected, *found.manifest);
  const ChunkIndex count = expected->layout().chunk_count();
  Bitfield good(count, false);
  if (found.manifest->entries == expected->entries) {
    for (ChunkIndex i = 0; i < count; ++i)
      if (found.manifest->chunk_hashes[i] == expected->chunk_hashes[i]) good.set(i);
  } else {
    P2P_ASSIGN(const auto files, FileSet::open(expected, options.path, FileSet::Mode::kRead));
    P2P_ASSIGN(good, check_chunks(*expected, *files, Bitfield(count, true), how.job));
  }
  line.wipe();
  return tell_verdict(options.path, differences, good,
                      absl::StrCat(counted(count, "chunk", "chunks"), ", ",
                                   format_bytes(expected->layout().total_bytes)));
}

}  // namespace

void add_inspect(CommandSpec& app, Run& run) {
  auto options = std::make_shared<InspectOptions>();
  CommandSpec* command = app.add_subcommand(
      "inspect", "What a link names, or what id a path would get, without serving it");
  command
      ->add_option("LINK-OR-PATH", options->subject,
                   "A link, a file, a folder, or a name or id from `p2p list`")
      ->required();
  add_flag_option(*command, "--chunk-size", options->chunk_size, "For a path: as in seed");
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "For a link: key file of `p2p keygen`");
  add_flag_option(*command, "--patience", options->patience_seconds,
                  "For a link: seconds to look for a peer")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  command->add_flag("--files", options->files, "List the entries too")->envname("P2P_FILES");
  add_part_options(*command, options->part, "List only what matches, as `p2p fetch` chooses it",
                   "List all but what matches");
  command->add_flag("--json", options->json, "One JSON object")->envname("P2P_JSON");
  add_agent_options(*command, options->agent, true);
  command->footer("Example:\n  p2p inspect 'p2p://...#...' --files\n  p2p inspect ./release");
  command->callback([options, &run] { run = body_of(options, inspect); });
}

void add_verify(CommandSpec& app, Run& run) {
  auto options = std::make_shared<InspectOptions>();
  CommandSpec* command =
      app.add_subcommand("verify", "Does what lies at a path match a link, chunk by chunk?");
  command->add_option("LINK", options->subject, "The link, or - to read it from stdin")
      ->required()
      ->envname("P2P_LINK");
  command->add_option("PATH", options->path, "What to check")->required();
  add_file_option(*command, "--cluster-key", options->cluster_key, "Key file of `p2p keygen`");
  add_flag_option(*command, "--patience", options->patience_seconds,
                  "Seconds to look for a peer that has the manifest")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  add_agent_options(*command, options->agent, true);
  command->footer("Example:\n  p2p verify 'p2p://...#...' /srv/big.iso");
  command->callback([options, &run] { run = body_of(options, verify); });
}

}  // namespace p2p::cli
