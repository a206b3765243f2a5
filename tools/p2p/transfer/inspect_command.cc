// p2p inspect: what a link names, or what a path would be.
#include <map>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/time/time.h"
#include "base/counted.h"
#include "base/exit_code.h"
#include "base/transformed.h"
#include "base/units.h"
#include "content/bare_id.h"
#include "content/part.h"
#include "content/pasted_link.h"
#include "content/peer_secret.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "origin/url.h"
#include "os/key_file.h"
#include "storage/scan/differences.h"
#include "storage/scan/scan.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/kept_manifests.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/subject.h"
#include "tools/p2p/transfer/fetch_progress.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

struct InspectOptions : SubjectOptions {
  std::string chunk_size;
  TreeFlags tree_flags;
  bool json = false, files = false;
  PartPatterns part;
};

constexpr std::size_t kShownTops = 20;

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
  for (std::size_t i = 0; i < tops.size() && i < kShownTops; ++i)
    print(absl::StrFormat(
        "%12s  %s%s\n", format_bytes(tops[i].bytes), net::terminal_text(tops[i].name),
        tops[i].name.back() == '/' ? "  " + counted(tops[i].files, "file", "files") : ""));
  if (tops.size() > kShownTops)
    print("and ", tops.size() - kShownTops, " more; --files lists everything\n");
}

nlohmann::json metadata_json(const Metadata& metadata) {
  return {{"mode", absl::StrFormat("%04o", metadata.mode)},
          {"uid", metadata.uid},
          {"gid", metadata.gid},
          {"mtime", metadata.mtime_seconds},
          {"mtime_nanoseconds", metadata.mtime_nanoseconds},
          {"xattrs", transformed(metadata.xattrs, &Xattr::name)}};
}

// Null unless the entry is a further name of a file in an archive.
const std::string* hard_link_of(const Manifest& manifest, std::size_t entry) {
  if (!manifest.archive || manifest.archive->first_names[entry] == entry) return nullptr;
  return &manifest.entries[manifest.archive->first_names[entry]].path;
}

// Visits the chosen entries. In an archive the folders above an entry come before it, each once.
void visit_listing(const Manifest& manifest, const Part& part,
                   const std::function<void(const std::string&, const Metadata&)>& on_folder,
                   const std::function<void(std::size_t)>& on_entry) {
  std::map<std::string_view, const Metadata*> unlisted;
  if (manifest.archive)
    for (const std::string_view folder : parent_folders(manifest))
      unlisted.emplace(folder, &manifest.archive->folders[unlisted.size()]);
  const auto list_folder = [&](std::string_view path) {
    if (const auto folder = unlisted.extract(path))
      on_folder(path.empty() ? "." : std::string(path), *folder.mapped());
  };
  list_folder("");
  for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
    if (!part.chosen[i]) continue;
    const std::string_view path = manifest.entries[i].path;
    for (std::size_t end = path.find('/'); end != path.npos; end = path.find('/', end + 1))
      list_folder(path.substr(0, end));
    on_entry(i);
  }
}

void add_listing_json(const Manifest& manifest, const Part& part, nlohmann::json& json) {
  const auto on_folder = [&](const std::string& path, const Metadata& metadata) {
    json["folders"].emplace_back(metadata_json(metadata))["path"] = path;
  };
  visit_listing(manifest, part, on_folder, [&](std::size_t i) {
    const Entry& entry = manifest.entries[i];
    nlohmann::json file = {
        {"kind", kind_text(entry.kind)}, {"path", entry.path}, {"bytes", entry.size_bytes}};
    if (manifest.archive) file.update(metadata_json(manifest.archive->entries[i]));
    if (entry.is_private()) file["private"] = true;
    if (entry.audience == Audience::kGroup) file["for_group"] = true;
    if (const std::string* first = hard_link_of(manifest, i)) file["hard_link_to"] = *first;
    json["files"].push_back(std::move(file));
  });
}

// `metadata` may be null.
void print_entry(const Entry& entry, const Metadata* metadata, const std::string* hard_link) {
  std::string line = absl::StrFormat("%-10s %12u  ", kind_text(entry.kind), entry.size_bytes);
  if (metadata != nullptr)
    absl::StrAppendFormat(
        &line, "%04o %11s  %s  ", metadata->mode, absl::StrCat(metadata->uid, ":", metadata->gid),
        absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", absl::FromUnixSeconds(metadata->mtime_seconds),
                         absl::UTCTimeZone()));
  absl::StrAppend(&line, entry.path, entry.target.empty() ? "" : " -> ", entry.target);
  if (entry.is_private())
    line += entry.audience == Audience::kGroup ? " (private, group)" : " (private)";
  if (hard_link != nullptr) absl::StrAppend(&line, " (hard link to ", *hard_link, ")");
  if (metadata != nullptr && !metadata->xattrs.empty())
    absl::StrAppend(&line, " [", absl::StrJoin(transformed(metadata->xattrs, &Xattr::name), ", "),
                    "]");
  print(net::terminal_text(line) + "\n");  // an attribute's name may have a newline
}

void print_listing(const Manifest& manifest, const Part& part) {
  const auto on_folder = [](const std::string& path, const Metadata& metadata) {
    print_entry({Entry::Kind::kEmptyFolder, path, 0, ""}, &metadata, nullptr);
  };
  visit_listing(manifest, part, on_folder, [&](std::size_t i) {
    print_entry(manifest.entries[i], manifest.archive ? &manifest.archive->entries[i] : nullptr,
                hard_link_of(manifest, i));
  });
}

std::vector<std::string> private_folders_of(const Manifest& manifest) {
  const std::vector<std::string_view> folders = parent_folders(manifest);
  std::vector<std::string> paths;
  for (const auto& [i, mark] : manifest.private_folders)
    paths.emplace_back(i == 0 ? "." : folders[i]);
  return paths;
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
    if (manifest.archive) json["archive"] = true;
    if (manifest.cuts) json["chunking"] = "files";
    if (!manifest.private_folders.empty()) json["private_folders"] = private_folders_of(manifest);
    if (!manifest.excludes.empty()) json["excludes"] = manifest.excludes;
    if (options.files) add_listing_json(manifest, part, json);
    print_json(json);
    return {};
  }
  const std::string kind =
      manifest.root == Manifest::Root::kFile
          ? "file"
          : "folder of " + counted(manifest.entries.size(), "entry", "entries");
  print("content    ", content.hex(), "\nname       ", manifest.name, "\nkind       ", kind,
        "\nsize       ", format_bytes(layout.total_bytes), " (", layout.total_bytes,
        " bytes)\nchunks     ", layout.chunk_count(), manifest.cuts ? " of up to " : " of ",
        format_bytes(layout.chunk_bytes), manifest.cuts ? ", cut at file borders\n" : "\n");
  if (manifest.archive)
    print("archive    with modes, owners, times, hard links and extended attributes\n");
  std::size_t marks = 0;
  for_each_mark(manifest, [&](Audience) { ++marks; });
  if (marks > 0) print("private    ", counted(marks, "file or folder", "files or folders"), "\n");
  if (!manifest.excludes.empty())
    print("excludes   ", net::terminal_text(absl::StrJoin(manifest.excludes, " ")), "\n");
  if (!options.part.empty())
    print("matching   " + part_text(part.entries, part.chosen.size(), part.bytes) + "\n");
  if (!options.files && options.part.empty()) {
    if (manifest.root == Manifest::Root::kFolder) print_top(manifest);
    return {};
  }
  print_listing(manifest, part);
  return {};
}

// As trackers know it, which do not hear of the content itself.
std::optional<SwarmId> swarm_of(const Link& link, NetworkOptions options) {
  use_joined_cluster(options, link);
  const Keyring keys = read_cluster_keys(options.cluster_key).value_or({});
  const auto psk = peer_secret(link, keys.empty() ? std::nullopt : std::optional(keys[0]));
  return psk ? std::optional(swarm_id_of(link.content, *psk)) : std::nullopt;
}

// The scan of a copy that `fetch` has made of a content with excludes, if it still has that id.
std::optional<Scan> scan_as_copy(const std::string& path, ScanOptions how) {
  how.expected = how.tree.excludes.empty() ? content_of_copy(path) : std::nullopt;
  const auto content = how.expected ? kept_manifest(*how.expected) : nullptr;
  if (!content) return std::nullopt;

  how.tree.excludes = content->excludes;
  how.on_refused = nullptr;
  auto scanned = scan_path(path, how);
  if (!scanned || content_id_of(encode_manifest(*scanned->manifest)) != how.expected)
    return std::nullopt;
  scanned->notes = {path +
                    " is a copy, and is shown with the excludes of its source; `seed` applies "
                    "those only with --link"};
  return *std::move(scanned);
}

Result<int> inspect_path(const InspectOptions& options) {
  for (const char* flag : {"--cluster-key", "--stall-timeout"})
    warn_of_no_effect(flag, "on a path");
  ProgressLine line;
  P2P_ASSIGN(ScanOptions how, scan_options(line, options.chunk_size));
  P2P_ASSIGN(how.tree, read_tree_flags(options.tree_flags, {options.subject}));
  std::optional<Scan> copy = scan_as_copy(options.subject, how);
  P2P_ASSIGN(const Scan scanned, copy ? *std::move(copy) : scan_path(options.subject, how));
  line.wipe();
  for (const std::string& note : scanned.notes) net::log_warn(note);
  P2P_TRY(print_manifest(*scanned.manifest, content_id_of(encode_manifest(*scanned.manifest)),
                         options));
  return kOk;
}

Result<int> inspect_link(const InspectOptions& options) {
  warn_of_no_effect("--chunk-size", "on a link");
  warn_of_unused_tree_flags("on a link");
  P2P_ASSIGN(const Subject subject, subject_of(options));
  if (is_listed_url(options.subject)) {
    P2P_ASSIGN(const FoundManifest listed, fetch_manifest(subject.job, options));
    P2P_TRY(print_manifest(*listed.manifest, listed.content, options));
    return kOk;
  }
  const Link& link = subject.link;
  if (!options.json) {
    for (const HostPort& tracker : link.trackers) print("tracker    ", tracker.to_string(), "\n");
    for (const HostPort& seeder : link.seeders) print("seeder     ", seeder.to_string(), "\n");
    print("requires   ", link.secret ? "the secret in the link" : "a cluster key", "\n");
    if (const auto swarm = swarm_of(link, options)) print("swarm      " + swarm->hex() + "\n");
    P2P_TRY(flush_answer());
  }
  auto manifest = fetch_manifest(subject.job, options);
  if (!manifest) {
    if (!options.json) print("content    ", link.content.hex(), "\n");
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
  const bool is_link =
      is_meant_as_link(text) || text == "-" || names_link_file(text) || origin::is_url(text);
  if (is_link) return inspect_link(options);

  std::error_code ignored;
  const bool is_stored_content =
      !std::filesystem::exists(text, ignored) && link_or_content(text, options);
  if (is_stored_content) return inspect_link(options);

  auto code = inspect_path(options);
  if (code || !looks_like_id(text) || std::filesystem::exists(text, ignored)) return code;
  return code.error().reworded("this host has no path or content ", text, ". ", kHowToGetLink);
}

}  // namespace

void add_inspect(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "inspect", inspect, "Show what a link contains, or the id that a path would get");
  add_option(*command, "LINK-OR-PATH", options->subject,
             "A link, an s3://, gs://, az:// or hf:// URL, a file, a folder, or a name or id "
             "from `p2p list`")
      ->required();
  add_flag_option(*command, "--chunk-size SIZE", options->chunk_size,
                  "For a path: the chunk size, as in `p2p seed`");
  add_tree_flags(*command, options->tree_flags);
  add_cluster_key_option(*command, *options)->group(FlagGroup::kNetwork);
  add_stall_timeout_option(*command, options->timeout_seconds,
                           "For a link: how long to look for a peer");
  add_flag_option(*command, "--files", options->files, "List every file");
  add_part_options(*command, options->part, "List only the matching files, as in `p2p fetch`",
                   "Do not list the matching files");
  add_json_flag(*command, options->json)->envname("P2P_JSON");
  add_agent_options(*command, options->agent, true);
  command->footer("Example:\n  p2p inspect 'p2p://...#...' --files\n  p2p inspect ./release");
}

}  // namespace p2p::cli
