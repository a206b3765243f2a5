// p2p fetch: from a link to the content in its place.
#include "tools/p2p/transfer/fetch_command.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "agent/fetch_json.h"
#include "agent/service.h"
#include "base/counted.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "content/private_entries.h"
#include "engine/attempts/driver.h"
#include "engine/stream.h"
#include "engine/url/sync/checksum_comparison.h"
#include "engine/url/sync/weak_checksum.h"
#include "net/inbox.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "origin/url.h"
#include "storage/download/place.h"
#include "storage/records/hash_record.h"
#include "storage/records/url_copy.h"
#include "storage/update/plan_text.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/kept_manifests.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/transfer/concurrent_fetch.h"
#include "tools/p2p/transfer/fetch_progress.h"
#include "tools/p2p/tree_flags.h"

namespace p2p::cli {
namespace {

// A JSON line about twice a second is plenty for a machine.
constexpr Duration kJsonInterval = std::chrono::milliseconds(500);
// Maximum number of selected files to list.
constexpr std::size_t kShownFiles = 20;

void print_at_once(const nlohmann::json& json) {
  print_json(json);
  // A write error is reported at exit, and does not stop the download.
  (void)flush_answer();
}

void print_done(const engine::FetchProgress& done, const ContentId& content) {
  nlohmann::json json = agent::event_of("done", done);
  json["peers"] = done.peers_met;
  json["id"] = content.hex();
  print_at_once(json);
}

// What was chosen, before it is fetched.
void tell_part(const Manifest& manifest, const Part& part) {
  tell("fetching " + part_text(part.entries, part.chosen.size(), part.bytes) + ":");
  std::size_t left = part.entries;
  for (std::size_t i = 0; i < part.chosen.size() && part.entries - left < kShownFiles; ++i) {
    if (!part.chosen[i]) continue;
    const Entry& entry = manifest.entries[i];
    tell(absl::StrFormat("  %10s  %s", entry.is_file() ? format_bytes(entry.size_bytes) : "",
                         entry.path));
    --left;
  }
  if (left > 0) tell(absl::StrCat("  and ", left, " more"));
}

// Ordinary users expect their own ownership, so only a loss that breaks programs is reported.
void warn_of_unrestored(const Manifest& manifest, Restore restore) {
  if (!manifest.archive)
    return warn_of_no_effect("--same-owner", "on a content that was seeded without --archive");
  if (restore == Restore::kAll) return;
  const auto is_privileged = [](const Xattr& xattr) {
    return xattr.name == "security.capability" || xattr.name.starts_with("system.");
  };
  const auto loses = [&](const Metadata& each) {
    return (each.uid != 0 && geteuid() == 0) || (each.mode & S_ISUID) != 0 ||
           std::ranges::any_of(each.xattrs, is_privileged);
  };
  if (std::ranges::any_of(manifest.archive->entries, loses) ||
      std::ranges::any_of(manifest.archive->folders, loses))
    net::log_warn(manifest.name,
                  " has owners, setuid bits, capabilities or ACLs that are not "
                  "restored; pass --same-owner as root if you trust its publisher");
}

// The engine may have fetched a content of the changed objects only.
void count_unchanged(const Placement& placement, engine::FetchProgress& done) {
  if (!placement.url_copy || !placement.url_copy->objects().manifest) return;
  const std::uint64_t total = placement.url_copy->objects().manifest->layout().total_bytes;
  done.bytes_reused += total - done.bytes_total;
  done.bytes_verified = done.bytes_total = total;
}

// The counters of a grant port tell how the agent got the data, and not how this host did.
std::string granted_text(const engine::FetchProgress& done) {
  const auto& part = done.part;
  if (done.updated == UpdateCounts() || (!done.updated && part && part->entries == 0))
    return done_text(done);
  const std::string what = done.updated ? update_text(*done.updated)
                           : part       ? part_text(part->entries, part->of, part->bytes)
                                        : format_bytes(done.bytes_total);
  return absl::StrCat(done.updated ? "updated " : "fetched ", done.path.string(), ": ", what,
                      " in ", format_duration(done.elapsed), " from the agent");
}

enum class Report { kResult, kNothing };

// Shows a fetch, and ends when its output is complete.
class FetchRun {
 public:
  FetchRun(const FetchOptions& options, const Job& job, FetchTurn* turn, Report report)
      : options_(options), job_(job), turn_(turn), report_(report) {}

  // Valid after a successful run().
  const ContentId& content() const { return content_; }

  Status run() {
    open();
    on_interrupt(loop_, [this] {
      is_interrupted_ = true;
      if (stream_) return end(interrupted_error("interrupted"));
      handle_ && !is_complete_ ? handle_->interrupt() : end({});
    });
    loop_.run();
    return outcome_;
  }

 private:
  bool has_agent() const { return handle_->route() != engine::Route::kOwnProcess; }

  void open() {
    const engine::Events events{[this] { on_open(); },
                                [this](const auto& progress) { on_progress(progress); },
                                [this](const auto& wait) { on_waiting(wait); },
                                [this](const auto& done) { on_complete(done); },
                                [this](const Error& why) { on_failed(why); }};
    handle_ = job_.open(loop_, job_.routes(loop_, engine_.finder(job_.members())), events);
  }

  void on_open() {
    if (options_.on_open) options_.on_open(*handle_->manifest());
    const Part* const part = handle_->part();
    if (const auto& target = job_.request.target) {
      line_.wipe();
      warn_of_unrestored(*handle_->manifest(), target->placement.restore);
      if (target->placement.updates) client::warn_of_new_subfolder(*target, *handle_->manifest());
      const engine::LinkSource* const link = job_.request.link();
      const Manifest& manifest = *handle_->manifest();
      const bool is_needed_later =
          target->placement.updates || has_private_marks(manifest) || !manifest.excludes.empty();
      if (is_needed_later && !job_.is_blob && (link == nullptr || !link->known_manifest))
        keep_manifest(handle_->content(), manifest);
      if (manifest.archive) warn_of_no_effect("--private", "on an archive, which has its modes");
    }
    if (!job_.request.reads) {
      if (options_.placement.updates) return;
      const bool is_partial = part != nullptr && part->entries != 0 && !part->all();
      if (!is_partial || !is_verbose()) return;
      line_.wipe();
      return tell_part(*handle_->manifest(), *part);
    }
    const auto sink = [](ByteView bytes) { return write_to_stdout(text_of(bytes)); };
    const auto done =
        stream_.emplace(loop_).sender<Status>(std::bind_front(&FetchRun::on_written, this));
    if (const Status started = engine::start_stream(*handle_, sink, done); !started) end(started);
  }

  void on_written(const Status& written) {
    if (!written && written.error().code == ErrorCode::kInterrupted)
      return;  // on_failed has the reason
    if (!written) return end(written);
    stream_.reset();
    if (is_complete_) linger();
  }

  void on_progress(const engine::FetchProgress& progress) {
    if (!options_.json) return line_.on_progress(progress);
    if (is_due(next_progress_)) print_at_once(agent::event_of("progress", progress));
  }

  void on_waiting(const engine::FetchWait& wait) {
    // Other waits, as for the disk, are no stall. Without a timeout they cannot be told apart.
    if (turn_ != nullptr && (wait.gives_up_in || job_.request.timeout == Duration::zero()))
      turn_->report_stall();
    if (!options_.json) return line_.on_waiting(wait);
    if (is_due(next_waiting_)) print_at_once(agent::event_of("waiting", wait));
  }

  void on_complete(engine::FetchProgress done) {
    is_complete_ = true;
    content_ = handle_->content();
    courtesy_ = done.courtesy;
    const auto copy = job_.request.target ? job_.request.target->placement.url_copy : nullptr;
    if (turn_ != nullptr) turn_->hand_over(done.path);
    if (job_.request.target && handle_->manifest() && !handle_->manifest()->excludes.empty())
      keep_copy(done.path, content_);
    if (report_ == Report::kNothing) return end({});
    if (options_.detach) {
      if (options_.json) print_json({{"event", "detached"}, {"id", handle_->content().hex()}});
      return end({});
    }
    line_.wipe();
    // An earlier attempt may have failed after its deletions.
    if (handle_->has_retried() && copy && done.updated)
      done.updated->deleted = std::max<std::uint64_t>(done.updated->deleted, copy->deleted());
    if (job_.request.target && !options_.unwanted_objects)
      count_unchanged(job_.request.target->placement, done);
    if (options_.json) {
      print_done(done, options_.pinned_as.value_or(content_));
    } else if (is_verbose()) {
      if (!job_.request.target)
        done.path = done.name + (options_.store_only ? " into the agent's store" : "");
      const bool was_cached =
          has_agent() && done.bytes_total > 0 && done.bytes_fetched + done.bytes_origin == 0;
      if (was_cached && job_.is_blob && !options_.source.sha256.empty())
        tell("found the file in the agent's store by its checksum; the URL was not downloaded");
      tell(job_.agent && job_.agent->is_remote() ? granted_text(done) : done_text(done));
      if (done.sha256 && options_.source.sha256.empty())
        tell(absl::StrCat("SHA-256 of the download: ", done.sha256->hex(),
                          " (pass it as --sha256 to verify future downloads)"));
    }
    if (!stream_) linger();
  }

  void on_failed(const Error& why) { end(is_complete_ && !stream_ ? Status() : why); }

  void linger() {
    // A pipeline waits for this process, so only a typed --linger delays it.
    if (is_interrupted_ || (job_.request.reads && origin_of("--linger") != "--linger"))
      return end({});
    if (options_.linger_seconds.value_or(0) <= 0)
      return end({}, options_.linger_seconds ? Duration::zero() : courtesy_);
    if (has_agent()) {
      warn_of_no_effect("--linger", "with an agent, which keeps seeding");
      return end({});
    }
    net::log_info("seeding until --linger ends; stop with Ctrl-C");
    linger_timer_.arm(net::Loop::now() + from_seconds(*options_.linger_seconds));
  }

  void end(const Status& outcome, Duration drain = Duration::zero()) {
    if (outcome_) outcome_ = outcome;
    engine_.stop(drain, [this] { loop_.stop(); });
    stream_.reset();
    handle_.reset();
  }

  bool is_verbose() const { return !options_.json && net::logs(net::LogLevel::kInfo); }

  bool is_due(Time& next) const {
    if (report_ == Report::kNothing || net::Loop::now() < next) return false;
    next = net::Loop::now() + kJsonInterval;
    return true;
  }

  const FetchOptions& options_;
  const Job& job_;
  FetchTurn* const turn_;  // null without a target
  const Report report_;
  FetchLine line_;
  net::Loop loop_;
  OwnEngine engine_{loop_, options_};
  std::unique_ptr<engine::AttemptDriver> handle_;
  std::optional<net::Inbox> stream_;  // while stdout is written
  Duration courtesy_{};               // applies without --linger
  net::Timer linger_timer_{loop_, [this] { end({}); }};
  Time next_progress_, next_waiting_;
  bool is_complete_ = false, is_interrupted_ = false;
  ContentId content_;
  Status outcome_;
};

void print_change(const UpdatePlan::Line& line, bool as_json) {
  if (!as_json)
    return print(absl::StrFormat("%-8s %s%s\n", word_for(line.change),
                                 net::terminal_text(line.path),
                                 line.detail.empty() ? "" : " (" + line.detail + ")"));
  nlohmann::json json = {
      {"event", "change"}, {"change", word_for(line.change)}, {"path", line.path}};
  if (!line.detail.empty()) json["detail"] = line.detail;
  print_json(json);
}

// For --dry-run. Without --rehash, it downloads nothing from an object store or a hub.
Status preview_update(Job job, const NetworkOptions& options, bool as_json) {
  const std::uint64_t max_deletes = job.request.target->placement.max_deletes;
  const auto* const url = std::get_if<engine::UrlSource>(&job.request.source);
  const bool may_download = url == nullptr || !origin::scheme_traits(url->url).lists_files ||
                            job.request.target->placement.rehashes;
  const bool goes_by_versions =
      !may_download && engine::weak_checksum_of(url->url) == WeakChecksum::kClientMd5;
  P2P_ASSIGN(const auto plan, plan_update(std::move(job), engine_starter(options), may_download));
  const std::string path = plan->target();
  for (const std::string& note : notes_of(*plan, max_deletes)) net::log_warn(note);
  for (const UpdatePlan::Line& line : plan->lines()) print_change(line, as_json);
  const UpdateCounts counts = plan->counts();
  if (counts.unverified > 0)
    net::log_warn(counted(counts.unverified, "file"), " in ", path,
                  " could not be compared without a download, and may differ; "
                  "pass --rehash to download and compare");
  if (goes_by_versions && counts.replaced > 0)
    net::log_info(
        "a blob also counts as replaced if only its metadata has changed; "
        "pass --rehash to download and compare");
  if (as_json) {
    nlohmann::json updated = counts;
    updated["unverified"] = counts.unverified;
    print_json({{"event", "done"}, {"dry_run", true}, {"path", path}, {"updated", updated}});
    return {};
  }
  P2P_TRY(flush_answer());
  if (net::logs(net::LogLevel::kInfo))
    tell(counts == UpdateCounts() ? path + " is up to date"
                                  : absl::StrCat("dry run, nothing was changed in ", path,
                                                 "; pending: ", update_text(counts)));
  return {};
}

void skip_objects(engine::UrlSource& url,
                  const decltype(FetchOptions::unwanted_objects)& unwanted) {
  url.compare = [unwanted, compare = url.compare](const ObjectList& objects,
                                                  const std::stop_token& stop) -> Result<Bitfield> {
    P2P_ASSIGN(const Bitfield held, compare(objects, stop));
    return unwanted(objects, held);
  };
}

Result<int> run_fetch(const FetchOptions& options, Job& job, FetchTurn* turn,
                      Report report = Report::kResult) {
  track_objects(job.request);
  const auto copy = job.request.target ? job.request.target->placement.url_copy : nullptr;
  if (copy && options.unwanted_objects) skip_objects(*job.request.url(), options.unwanted_objects);
  if (options.dry_run) {
    P2P_TRY(preview_update(job, options, options.json));
    return kOk;
  }

  const Status fetched = FetchRun(options, job, turn, report).run();
  if (fetched) return kOk;
  if (const std::size_t gone = copy ? copy->deleted() : 0; gone > 0)
    net::log_warn(gone, " of the files and folders that the source lacks are deleted already");
  return fetched.error();
}

void show_wait(const FetchOptions& options, const engine::FetchWait& wait) {
  if (options.json) print_at_once(agent::event_of("waiting", wait));
  net::log_info(wait.what);
}

// Reports an existing copy as the result of this command, which still needs its own pin.
Result<int> adopt_result(const FetchOptions& options, Job job, const AlreadyFetched& other,
                         const char* verdict) {
  const Manifest& manifest = *other.found.manifest;
  if (options.on_open) options.on_open(manifest);
  job.request.target.reset();
  if (job.request.pin) P2P_TRY(run_fetch(options, job, nullptr, Report::kNothing));
  engine::FetchProgress done{manifest.name, manifest.root == Manifest::Root::kFolder};
  done.bytes_verified = done.bytes_reused = done.bytes_total = manifest.layout().total_bytes;
  done.path = other.path;
  done.updated = UpdateCounts();
  if (options.json)
    print_done(done, other.found.content);
  else if (net::logs(net::LogLevel::kInfo))
    tell(other.path.string() + verdict);
  return kOk;
}

// For a job whose target is then written without the agent.
Result<ContentId> pin_in_store(const FetchOptions& options, Job job) {
  job.request.target.reset();
  FetchRun run(options, job, nullptr, Report::kNothing);
  P2P_TRY(run.run());
  return run.content();
}

Result<engine::Request> fetch_request(const FetchOptions& options) {
  const bool stays_in_store = options.store_only || options.detach;
  if (stays_in_store && !options.output.empty())
    return usage_error(options.detach ? "--detach" : "--store-only",
                       " fetches only into the agent's store, and cannot write -o ", options.output,
                       "; omit -o, and later run `p2p fetch LINK -o ", options.output,
                       "` to copy it from the store");
  engine::Request request{.reads = options.output == "-"};
  if (request.reads && options.json)
    return usage_error("--json and -o - would both write to stdout");
  P2P_ASSIGN(Placement placement, read_write_options(options, !stays_in_store && !request.reads));
  placement.restore = options.same_owner ? Restore::kAll : Restore::kUnprivileged;
  if (!stays_in_store && !request.reads)
    request.target = {std::nullopt, options.overwrite && !placement.updates, options.copy,
                      placement};
  if (request.target && !options.output.empty()) request.target->output = options.output;
  request.part = options.part;
  // A variable or a configuration file may set --from for all fetches.
  if (origin_of("--from") == "--from" || !(origin::is_url(options.source.text) || options.detach))
    request.older = engine::older_at({options.older.begin(), options.older.end()});
  request.timeout = from_seconds(options.timeout_seconds);
  request.pin = options.pin;
  request.detach = options.detach;
  return request;
}

}  // namespace

Result<Placement> read_write_options(const WriteOptions& options, bool has_target) {
  Placement placement = options.placement;
  const bool overwrites = options.overwrite && !placement.updates;
  placement.deletes |= placement.deletes_before || (placement.deletes_excluded && !overwrites);
  placement.private_entries = parse_private_flag(options.private_entries);
  if (overwrites && !placement.private_entries) placement.private_entries = PrivateEntries::kKeep;

  for (const auto& [is_given, flag] :
       {std::pair(placement.updates, "--update"), std::pair(placement.allocates, "--allocate"),
        std::pair(options.same_owner, "--same-owner")})
    if (is_given && !has_target)
      return usage_error(
          flag, " needs a target path, and cannot be combined with -o -, --store-only or --detach");
  for (const auto& [is_given, flag] :
       {std::pair(placement.deletes_before, "--delete-before"),
        std::pair(placement.deletes, "--delete"), std::pair(options.dry_run, "--dry-run"),
        std::pair(placement.rehashes, "--rehash")})
    if (is_given && !placement.updates) return usage_error(flag, " needs --update");
  if (placement.max_deletes != UINT64_MAX && !placement.deletes)
    return usage_error("--max-delete needs --delete");
  if (placement.allows_empty && !placement.deletes && !overwrites)
    return usage_error("--allow-empty needs --delete or --overwrite");
  if (placement.updates && options.overwrite && origin_of("--overwrite") == "--overwrite")
    return usage_error(
        "--update and --overwrite cannot be combined: --update replaces changed files, "
        "--overwrite the whole target");
  return placement;
}

Result<int> fetch(const FetchOptions& given) {
  FetchOptions options = given;
  P2P_ASSIGN(const engine::Request request, fetch_request(options));
  const bool is_whole_download = !request.reads && !request.older && request.part.empty();
  const bool is_plain =
      is_whole_download && (options.limits.given_flags().empty() || demands_agent(options.agent));
  AgentUse use = is_plain ? AgentUse::kIfRunning : AgentUse::kIfCompatible;
  if (options.store_only || options.detach || options.pin) use = AgentUse::kRequired;
  P2P_ASSIGN(Job job, plan_job(options.source, request, options, use));
  if (request.target && !job.agent) warn_of_no_effect("--copy", "without an agent");
  const auto turn =
      request.target && !options.dry_run ? turn_for(job, options.source.text) : nullptr;
  if (turn) {
    P2P_ASSIGN(const auto other,
               wait_for_turn(*turn, job, options, std::bind_front(show_wait, std::cref(options))));
    if (other) {
      turn->release();
      return adopt_result(options, job, *other, " was fetched by the other process");
    }
  }
  if (auto* const link = job.request.link(); link != nullptr && options.placement.updates)
    link->known_manifest = kept_encoded_manifest(link->content);
  use_joined_cluster(options, job.request);
  if (options.placement.rehashes && needs_origin(job, options)) {
    if (job.request.pin && !options.dry_run) P2P_SET(options.pinned_as, pin_in_store(options, job));
    use_only_origin(job, options);
  }

  // A target that appears during the download is another program's, and no earlier result.
  // An only copy is checked after on_open.
  const bool is_only_copy = request.target && request.target->copy == CopyMode::kNone;
  bool has_begun = false;
  options.on_open = [&](const Manifest& manifest) {
    has_begun = !is_only_copy;
    if (given.on_open) given.on_open(manifest);
  };
  const Job planned = job;
  const Result<int> fetched = run_fetch(options, job, turn.get());
  if (fetched || has_begun || !request.target) return fetched;
  P2P_ASSIGN(const AlreadyFetched equal, find_equal_target(planned, options, fetched.error()));
  if (turn) turn->release();
  warn_of_no_effect("--linger", "on a target that is up to date, unless you pass --update");
  return adopt_result(options, planned, equal, " is up to date");
}

FlagSpec* add_write_options(CommandSpec& command, WriteOptions& options) {
  FlagSpec* const overwrite =
      add_option(command, "--overwrite", options.overwrite,
                 "Replace an existing target; only a folder replaces a folder");
  add_option(
      command, "--update", options.placement.updates,
      "Update an existing copy in place: replace only the files that differ, each atomically")
      ->group(FlagGroup::kUpdate)
      ->frequent();
  add_option(command, "--delete", options.placement.deletes,
             "With --update: delete files that are not in the content")
      ->group(FlagGroup::kUpdate)
      ->frequent();
  add_option(command, "--delete-before", options.placement.deletes_before,
             "Like --delete, but before the download, for a disk that cannot hold both versions. "
             "If that frees too little, outdated files are deleted first too")
      ->group(FlagGroup::kUpdate);
  add_option(command, "--delete-excluded", options.placement.deletes_excluded,
             "Like --delete, and also delete the files that match the source's excludes")
      ->group(FlagGroup::kUpdate);
  add_option(command, "--max-delete N", options.placement.max_deletes,
             "With --delete: fail, and change nothing, if more files and folders would be deleted")
      ->range(0, UINT32_MAX)
      ->group(FlagGroup::kUpdate);
  add_option(command, "--allow-empty", options.placement.allows_empty,
             "With --delete or --overwrite: empty the copy if the source has no files")
      ->group(FlagGroup::kUpdate);
  add_option(command, "--dry-run", options.dry_run, "With --update: only list what would change")
      ->group(FlagGroup::kUpdate)
      ->frequent();
  add_option(command, "--rehash", options.placement.rehashes,
             "With --update: also hash the files that look unchanged since the last update")
      ->group(FlagGroup::kUpdate);
  add_option(command, "--same-owner", options.same_owner,
             "Restore the owners, setuid bits, capabilities and ACLs of a content that was "
             "seeded with --archive. Needs root, and a publisher that you trust")
      ->group(FlagGroup::kWriting);
  add_own_option(command, "--private MODE", &options.private_entries,
                 "For files that are private at the source: `keep` closes existing ones too, and "
                 "`open` gives new ones the usual modes")
      ->one_of({"keep", "open"})
      ->group(FlagGroup::kWriting);
  add_option(command, "--allocate", options.placement.allocates,
             "Allocate disk space for zeros instead of writing sparse files")
      ->group(FlagGroup::kWriting);
  return overwrite;
}

void add_fetch(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "fetch", fetch, "Download a file or folder by its link or URL");
  add_option(
      *command, "LINK", options->source.text,
      "A link; an https://, s3://, gs://, az:// or hf:// URL, which one host downloads for "
      "all; a "
      "name or id from `p2p list`; or - or @/PATH to read a link or URL from stdin or a file")
      ->required()
      ->envname("P2P_LINK");
  add_flag_option(*command, "-o,--output PATH", options->output,
                  "Where to write: a new name, FOLDER/ to write into a folder, or - for stdout. "
                  "The content's name by default");
  add_source_options(*command, options->source, "P2P_");
  add_flag_option(
      *command, "--from PATH", options->older,
      "Reuse data from an older version on this disk, which may be the target of --overwrite")
      ->group(FlagGroup::kUpdate);
  add_part_options(*command, options->part,
                   "Fetch only the files that match this .gitignore pattern, like '*.json' or "
                   "docs/. Adds to an earlier partial fetch of a link into the same target",
                   "Skip the matching files");
  add_flag_option(*command, "--linger", options->linger_seconds,
                  "Keep seeding for this long after the fetch, like 5m; if peers are still "
                  "downloading, the default is 2s, or up to a tenth of a slow fetch")
      ->time(seconds_from(0));
  add_stall_timeout_option(
      *command, options->timeout_seconds,
      "Fail if no peer has the missing data for this long, like 5m; 0 waits forever. If given, an "
      "unreachable server is also retried for this long");
  add_network_options(*command, *options);
  add_origin_options(*command, *options);
  add_json_flag(*command, options->json, kJsonEventsHelp)->envname("P2P_JSON");
  add_flag_option(*command, "--store-only", options->store_only,
                  "Fetch only into the agent's store")
      ->group(FlagGroup::kAgent);
  add_flag_option(*command, "--detach", options->detach,
                  "Return at once, and let the agent fetch into its store, also across restarts")
      ->group(FlagGroup::kAgent);
  add_flag_option(*command, "--pin", options->pin,
                  "Protect the content from eviction until `p2p unpin`")
      ->group(FlagGroup::kAgent);
  add_copy_option(*command, options->copy, true);
  add_write_options(*command, *options)->envname("P2P_OVERWRITE");
  command->footer(
      "Example:\n"
      "  p2p fetch 'p2p://...#...' -o /srv/big.iso --linger 5m\n"
      "  p2p fetch 'p2p://...#...' -o /srv/app --update --delete\n"
      "  p2p fetch s3://models/llama/ --only '*.json' -o llama\n"
      "  p2p fetch @/run/grant --agent tcp://node:7950    with a link from `p2p grant`");
}

}  // namespace p2p::cli
