#include "copy/host/sources.h"

#include <unistd.h>

#include <algorithm>

#include "copy/location.h"
#include "crypto/digest.h"
#include "engine/network.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/state_file.h"
#include "os/state_folder.h"
#include "storage/files/folders.h"

namespace p2p::copy {
namespace {

bool has_restricting_acl(const Archive& archive) {
  const auto loses_readers = [](const Metadata& each) {
    return (each.mode & ~restorable(each, true, Restore::kUnprivileged).mode & 044) != 0;
  };
  return std::ranges::any_of(archive.entries, loses_readers) ||
         std::ranges::any_of(archive.folders, loses_readers);
}

void warn_of_scanned(const SeedJob& job, const Manifest& content) {
  if (content.root == Manifest::Root::kFile && job.excludes_from_files > 0)
    net::log_warn("--exclude-from has no effect on a single file");
  if (content.archive && !job.same_owner && has_restricting_acl(*content.archive))
    net::log_warn(
        job.path,
        " has files that an ACL restricts. Without --same-owner, stricter modes replace the ACL");
}

// With -L, a missing file is the end of a dangling link.
bool is_unreadable(const SeedJob& job, const Error& why) {
  return why.cause == Cause::kPermissionDenied ||
         (job.tree.dereference && why.cause == Cause::kNotFound);
}

Result<LiveSource::Offer> first_offer(const SeedJob& job, LiveSource& live) {
  // A glob names symlinks too, which rsync keeps and scp follows.
  if (std::error_code ignored;
      job.is_one_of_several && !job.tree.dereference && is_symlink(expand_home(job.path), ignored))
    return usage_error(
        job.path, " is a symlink; pass -L to follow symlinks, or copy its folder to keep them");

  auto offer = live.first();
  if (offer) warn_of_scanned(job, *offer->scan.manifest);
  if (!offer && offer.error().cause == Cause::kNotFound && job.path.find('*') != std::string::npos)
    return offer.error().reworded(offer.error().message,
                                  "; no pattern is expanded there, so copy its folder with --only");
  if (offer || job.skips_unreadable) return offer;

  const bool has_others = job.is_one_of_several || open_folder(expand_home(job.path));
  if (!has_others || !is_unreadable(job, offer.error())) return offer;
  return offer.error().reworded(offer.error().message,
                                ". To copy the rest, pass --skip-unreadable");
}

}  // namespace

void CopySources::enqueue(std::function<void()> task) {
  tasks_.push_back(std::move(task));
  if (tasks_.size() == 1) tasks_.front()();
}

void CopySources::end_task() {
  tasks_.pop_front();
  if (!tasks_.empty()) tasks_.front()();
}

void CopySources::add(SeedJob job) {
  // The copy itself changes the hash cache, which a home folder contains.
  std::error_code ignored;
  if (const auto state = state_folder())
    if (const auto cache = relative(*state / "hashes", expand_home(job.path), ignored);
        cache.has_parent_path() && *cache.begin() != "..")
      job.tree.excludes.push_back("/" + cache.string());
  enqueue([this, job] { scan(job); });
}

void CopySources::scan(const SeedJob& job) {
  Source& source = sources_.emplace_back(Source{job, {job, config_.hashing, snapshots_}});
  const std::filesystem::path path = expand_home(job.path);
  net::run_job(
      loop_, path, net::Loop::Job::kLong,
      [&source] { return first_offer(source.job, source.live); },
      [this, &source, path](Result<Offer> offer) {
        const bool may_skip = source.job.skips_unreadable && source.job.is_one_of_several;
        const bool skips = !offer && may_skip && is_unreadable(source.job, offer.error());
        if (skips || (!offer && source.job.may_vanish && !may_exist(path))) {
          skips ? net::log_warn("skipped: ", offer.error().message)
                : warn_of_vanished(source.job.path);
          handlers_.send(Vanished{source.job.path, skips});
          sources_.pop_back();
          return end_task();
        }

        if (offer)
          source.seeding =
              describe_source(offer->scan.root, source.live.name(), *offer->scan.manifest);
        source.seeding.unreadable = source.live.unreadable();
        source.seeding.matched_excludes = source.live.matched_excludes();
        source.seeding.gitignore = source.job.gitignore;
        source.seeding.index = sources_.size() - 1;
        source.seeding.address = config_.address;
        serve(source, std::move(offer));
      });
}

void CopySources::on_message(const Rescan& rescan) {
  if (rescan.index >= sources_.size() || !sources_[rescan.index].job.tree.archive)
    return handlers_.on_failed(malformed_error("there is no such source to scan again"));

  Source& source = sources_[rescan.index];
  source.state = Source::State::kScanning;
  enqueue([this, &source, rescan] {
    net::run_job(
        loop_, source.seeding.path, net::Loop::Job::kLong,
        [&source, rescan] {
          return rescan.is_round_done ? source.live.next()
                                      : source.live.revise(rescan.earlier_sizes);
        },
        [this, &source](Result<Offer> offer) { serve(source, std::move(offer)); });
  });
}

void CopySources::on_message(const Copies& copies) {
  if (copies.index >= sources_.size() || !sources_[copies.index].job.tree.archive)
    return handlers_.on_failed(malformed_error("there is no such source to compare with"));

  enqueue([this, &source = sources_[copies.index], copies] {
    const bool is_current = copies.content == source.seeding.link.content;
    net::run_job(
        loop_, source.seeding.path, net::Loop::Job::kLong,
        [&source, copies, is_current] {
          return is_current ? source.live.compare(copies) : Result<Kept>(Kept());
        },
        [this, is_current](const Result<Kept>& kept) {
          if (!kept) return handlers_.on_failed(kept.error());
          if (is_current) handlers_.send(*kept);
          end_task();
        });
  });
}

// The engine stops serving the earlier content of the same path.
void CopySources::serve(Source& source, Result<Offer> offer) {
  if (!offer) return handlers_.on_failed(offer.error());
  source.seeding.round = offer->round;

  const auto manifest = offer->scan.manifest;
  engine::SeedRequest request{
      .paths = {expand_home(source.job.path)}, .name = manifest->name, .tree = source.job.tree};
  offer->scan.encoded = encode_manifest(*manifest);
  request.link = Link{content_id_of(offer->scan.encoded), {}, {}, secret_};
  request.scan = std::make_shared<Scan>(std::move(offer->scan));
  source.is_offered = false;
  seed(source, std::move(request));
}

void CopySources::seed(Source& source, engine::SeedRequest request) {
  engine::SeedEvents events;
  if (!source.seed) events.on_warning = net::log_warn<std::string>;
  events.on_seeded = std::bind_front(&CopySources::on_seeded, this, std::ref(source));

  // The agent's seed reads the scan until it is gone.
  if (source.through_agent) source.seed.reset();
  source.through_agent = route_.own() == nullptr ? std::optional(request) : std::nullopt;
  source.seed = route_.seed(std::move(request), std::move(events));
}

void CopySources::on_seeded(Source& source, const Result<engine::Seeded>& seeded) {
  if (!seeded && source.through_agent)
    return seeded.error().side == Side::kAgent
               ? leave_agent()
               : fail_as_changed(source.through_agent->paths.front());
  if (!seeded) return handlers_.on_failed(seeded.error());

  source.seeding.link = seeded->link;
  if (std::exchange(source.is_offered, true)) return;
  source.state = Source::State::kServing;
  handlers_.send(source.seeding);
  end_task();
}

// A host reaches all sources at one address, so they move together.
void CopySources::leave_agent() {
  for (Source& source : sources_)
    if (source.through_agent) seed(source, *source.through_agent);
  handlers_.send(Moved{route_.own()->network().addresses()});
}

void CopySources::check() {
  for (Source& source : sources_) {
    if (source.state != Source::State::kServing || !source.live.is_stale()) continue;
    source.state = Source::State::kStale;
    handlers_.send(Stale{source.seeding.index});
  }

  // Bytes have changed under an unchanged stamp, as on a faulty disk.
  if (route_.own() == nullptr) return;
  for (const engine::ContentReport& content : route_.own()->report())
    if (content.problem_kind == engine::Problem::Kind::kDamaged)
      return fail_as_changed(content.record.source());
}

void CopySources::fail_as_changed(const std::string& path) const {
  handlers_.on_failed(corrupt_error(Cause::kSourceChanged, path,
                                    " changed while it was copied; run the command again"));
}

}  // namespace p2p::copy
