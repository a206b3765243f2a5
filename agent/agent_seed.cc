#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "absl/strings/str_cat.h"
#include "agent/agent.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "node/own_address.h"
#include "storage/hash_record.h"

namespace p2p::agent {
namespace {

constexpr Duration kLookTime = std::chrono::seconds(1);
// Of a seeded folder with more files a sample is looked at: it happens each minute.
constexpr std::size_t kMostFilesSeen = 10'000;

// Is what was seeded there still, as far as can be told without reading it? `manifest` may be null.
Problem look_at_source(const std::filesystem::path& path,
                       std::shared_ptr<const Manifest> manifest) {
  struct stat there {};
  if (stat(path.c_str(), &there) != 0) {
    const int failure = errno;
    const bool is_gone = failure == ENOENT || failure == ENOTDIR;
    return {Problem::Kind::kMissing,
            is_gone ? path.string() + " is gone" : system_error("look at", path, failure).message};
  }
  if (!manifest) return {};
  const auto files = FileSet::open(std::move(manifest), path, FileSet::Mode::kRead);
  const Status seen = files ? (*files)->check_lengths(kMostFilesSeen) : Status(files.error());
  if (seen) return {};
  const bool has_changed = seen.error().code == ErrorCode::kCorrupt;
  return {has_changed ? Problem::Kind::kChanged : Problem::Kind::kMissing, seen.error().message};
}

}  // namespace

struct Agent::ScanJob {
  SeedOrder order;
  std::function<void(Result<Link>)> done;
  Result<Scan> scanned = Error{};
  Bytes encoded;
};

// What is known of the path from the last time is not hashed again.
void Agent::seed(SeedOrder order, std::function<void(Result<Link>)> done) {
  auto job = std::make_shared<ScanJob>();
  job->order = std::move(order);
  job->done = std::move(done);
  if (stopping())
    return later([job] { job->done(Error{ErrorCode::kInterrupted, "the agent is stopping"}); });
  std::optional<ContentId> before;
  for (const auto& [id, content] : contents_)
    if (content.holding.source == job->order.path) before = id;
  work_at(
      job->order.path, net::Loop::Job::kLong,
      [job, before, store = catalog_, stop = stop_jobs_.get_token()] {
        ScanOptions options;
        options.chunk_bytes = job->order.chunk_bytes;
        options.name = job->order.name;
        options.job.stop = stop;
        options.job.progress = [&](std::uint64_t hashed, std::uint64_t total) {
          if (job->order.on_progress && !stop.stop_requested())
            job->order.on_progress(hashed, total);
        };
        if (before && !job->order.rehash)
          if (auto known = store->load_record(*before))
            options.known = std::make_shared<HashRecord>(*std::move(known));
        job->scanned = scan_path(job->order.path, options);
        if (job->scanned) job->encoded = encode_manifest(*job->scanned->manifest);
      },
      [this, job] { on_scanned(job); });
}

void Agent::on_scanned(const std::shared_ptr<ScanJob>& job) {
  if (!job->scanned) return job->done(job->scanned.error());
  if (stopping()) return job->done(Error{ErrorCode::kInterrupted, "the agent is stopping"});
  const ContentId id = content_id_of(job->encoded);
  const SeedOrder& order = job->order;
  if (order.on_notes) order.on_notes(job->scanned->notes);
  if (order.link && order.link->content != id)
    return job->done(Error{ErrorCode::kCorrupt,
                           absl::StrCat(order.path.string(), " is not what the link names")});
  // A path that has changed is another content.
  for (auto& [other, content] : contents_) {
    if (content.holding.source != order.path || other == id) continue;
    net::log_info(absl::StrCat(order.path.string(), " has changed: content ", other.short_hex(),
                               " is no longer served"));
    const ContentId gone = other;
    answer(gone, Error{ErrorCode::kCorrupt, order.path.string() + ", where it was, has changed"});
    if (contents_.contains(gone)) forget(gone);
    break;
  }
  const bool known = contents_.contains(id);
  if (!known)
    if (Status room = make_room_for_one_more(false); !room)
      return job->done(std::move(room).error());
  Content& content = contents_[id];
  // What the store holds itself is not served from a place that others may change; and it stays, as
  // a path would.
  const bool is_held = known && content.holding.in_store() &&
                       content.holding.state == Holding::State::kComplete &&
                       !content.stage.is(Step::kIdle);
  const auto tell = [this, job, id](const Status& saved) {
    job->done(saved ? link_of(id) : Result<Link>(saved.error()));
  };
  if (!is_held) return serve_source(id, *job, known, tell);
  content.holding.pinned = true;
  save(content, tell);
}

// From where it lies. What is known of the content keeps its secret, and so its link.
void Agent::serve_source(const ContentId& id, ScanJob& job, bool known, OnDone on_saved) {
  Content& content = contents_.at(id);
  const SeedOrder& order = job.order;
  Holding holding;
  holding.content = id;
  holding.state = Holding::State::kComplete;
  if (known && !content.is_unknown) {
    holding.psk = content.holding.psk;
    holding.has_link_secret = content.holding.has_link_secret;
  } else {
    holding.psk = psk_for_seed(order);
    holding.has_link_secret =
        order.link ? order.link->secret.has_value() : config_.cluster_keys.empty();
  }
  if (order.link) {
    holding.trackers = order.link->trackers;
    holding.seeders = order.link->seeders;
    holding.members = order.link->members;
  }
  net::add_addresses(holding.trackers, order.trackers);
  holding.name = job.scanned->manifest->name;
  holding.bytes = job.scanned->manifest->layout().total_bytes;
  holding.pinned = content.holding.pinned;
  holding.added = known ? content.holding.added : wall_clock_seconds();
  holding.source = order.path.string();
  const bool was_in_store = known && content.holding.in_store();
  const std::uint64_t bytes = was_in_store ? disk_bytes_of(content) : 0;
  content.holding = std::move(holding);
  content.manifest = job.scanned->manifest;
  content.is_unknown = content.detached = content.has_damaged = false;
  content.partial_bytes = 0;
  touch(content);
  serve(id, std::move(job.scanned->files));
  on_disk(
      [holding = content.holding, encoded = job.encoded,
       record = std::move(job.scanned->record)](const Catalog& store) -> Status {
        P2P_TRY(store.save_manifest(holding.content, encoded));
        P2P_TRY(store.save_record(holding.content, record));
        return store.save(holding);
      },
      std::move(on_saved));
  if (is_awaited(content)) check_stamps(id);
  if (!was_in_store) return;
  on_disk([id](const Catalog& store) { return store.remove_data(id); });
  empty_removed(bytes);
}

// Whether what was seeded is there still. One look at a time at each, since a disk may not answer.
void Agent::look_after_sources(Time now) {
  for (auto& [id, content] : contents_) {
    if (content.holding.in_store() || content.is_unknown) continue;
    if (content.asked_source != kNever) {
      if (now - content.asked_source >= kDiskPatience)
        content.problem = {
            Problem::Kind::kNoAnswer,
            absl::StrCat("the disk with ", content.holding.source, " does not answer")};
      continue;
    }
    content.asked_source = now;
    auto found = std::make_shared<Problem>();
    work_at(
        content.holding.source, net::Loop::Job::kShort,
        [path = content.holding.source, manifest = content.manifest, found] {
          *found = look_at_source(path, manifest);
        },
        [this, id = id, found] { on_source_seen(id, std::move(*found)); });
  }
}

void Agent::look_at_sources(std::function<void()> done) {
  const Time now = net::Loop::now();
  look_after_sources(now);
  wait_for_sources_.push_back(std::move(done));
  later([this, now] { tell_seen(now); });
}

// Whoever waits does so for the looks that began just now, not for a disk that hangs.
void Agent::tell_seen(Time now) {
  const auto is_pending = [now](const auto& each) {
    const Time asked = each.second.asked_source;
    return asked != kNever && now - asked < kLookTime;
  };
  if (std::any_of(contents_.begin(), contents_.end(), is_pending)) return;
  for (const auto& done : std::exchange(wait_for_sources_, {})) done();
}

void Agent::on_source_seen(const ContentId& id, Problem found) {
  Content* const seen = content(id);
  if (!seen) return;
  seen->asked_source = kNever;
  later([this] { tell_seen(net::Loop::now()); });
  const Problem::Kind before = seen->problem.kind;
  if (found.kind != Problem::Kind::kNone) {
    absl::StrAppend(&found.text, ": put it back, or forget it by `p2p rm ", id.hex().substr(0, 12),
                    "`");
    seen->problem = std::move(found);
  } else if (before == Problem::Kind::kMissing || before == Problem::Kind::kChanged ||
             before == Problem::Kind::kNoAnswer) {
    seen->problem = {};
    if (seen->stage.is(Step::kIdle)) want(id);  // it was not there at the start
  }
}

Secret Agent::psk_for_seed(const SeedOrder& order) const {
  if (order.link && order.link->secret) return *order.link->secret;
  return config_.cluster_keys.empty() ? Secret::random() : config_.cluster_keys[0];
}

}  // namespace p2p::agent
