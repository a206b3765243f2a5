#include "copy/host/target.h"

#include <algorithm>
#include <utility>

#include "client/dry_run.h"
#include "copy/listed_source.h"
#include "copy/location.h"
#include "copy/round_tracker.h"
#include "copy/target_turn.h"
#include "net/jobs.h"
#include "net/log.h"
#include "node/node.h"
#include "os/resources.h"
#include "storage/update/plan_text.h"

namespace p2p::copy {
namespace {

using Action = TargetChoice::Action;
using Identity = TargetChoice::Identity;

constexpr Duration kTargetRetryPause = std::chrono::milliseconds(300);

// A comparison runs on a worker thread, so it cannot use the host's engine.
Result<std::unique_ptr<engine::LocalEngine>> start_comparing_engine(net::Loop& loop,
                                                                    const client::Job& job) {
  engine::EngineConfig config;
  if (job.request.demand != engine::Demand::kManifest)
    config.network = {.listen = node::default_listen_endpoint(), .threads = pool_sizes().workers};
  auto local = std::make_unique<engine::LocalEngine>(loop, std::move(config));
  P2P_TRY(local->start());
  return local;
}

}  // namespace

CopyTarget::CopyTarget(net::Loop& loop, engine::Engine& engine, FetchJob job, std::string home,
                       Handlers handlers)
    : loop_(loop),
      engine_(engine),
      job_(std::move(job)),
      home_(std::move(home)),
      handlers_(std::move(handlers)) {
  attempt();
}

void CopyTarget::end_turn() { release_turn(std::exchange(turn_, "")); }

void CopyTarget::end(Result<Done> done) {
  end_turn();
  if (done) {
    done->index = job_.source.index;
    done->round = job_.source.round.number;
    done->kept = kept_;
  }
  handlers_.on_end(done);
}

bool CopyTarget::interrupt() {
  is_interrupted_ = true;
  if (!marked_.empty()) (void)set_marker(marked_, marker_id_, false);
  retry_timer_.arm(kNever);
  end_turn();
  if (!handle_ || is_complete_) return false;
  handle_->interrupt();
  return true;
}

void CopyTarget::attempt() {
  const auto turn = std::make_shared<std::string>(turn_);
  net::run_job(
      loop_, expand_home(job_.path, home_), net::Loop::Job::kShort,
      [=, is_retry = has_retried_, job = job_, home = home_,
       seen = seen_in_.value_or("")]() -> Result<TargetChoice> {
        P2P_ASSIGN(TargetChoice choice, choose_target(job, home, seen));
        // A comparison may have failed only because another host was writing.
        const bool prepares = choice.action == Action::kWrite || choice.action == Action::kPrepare;
        const bool may_write = job.overwrite || prepares;
        const bool needs_turn = !job.dry_run && (may_write || is_retry);
        if (needs_turn && turn->empty())
          P2P_SET(*turn, take_turn(*choice.target.output, *job.source.link.secret));
        if (!job.dry_run && prepares) P2P_TRY(prepare_round(job, choice.target));
        return choice;
      },
      [this, turn](const Result<TargetChoice>& choice) {
        turn_ = *turn;
        if (is_interrupted_) return end_turn();
        choice ? on_chosen(*choice) : on_failed(choice.error());
      });
}

void CopyTarget::on_chosen(const TargetChoice& choice) {
  if (!choice.warning.empty()) net::log_warn(choice.warning);
  if (choice.action == Action::kPrepare || choice.action == Action::kNothing)
    return end(Done{*choice.target.output, 0, UpdateCounts()});

  // A copy that is only compared, or is overwritten, gets all objects.
  if (job_.listed &&
      (choice.action == Action::kWrite || job_.listed->step != ListedSource::Step::kCopy) &&
      !job_.overwrite)
    return compare_with_objects(choice);

  // The source itself has longer and newer files than its scan, as soon as a job writes to it.
  const bool has_longer_files =
      !choice.longer_copies.empty() || !choice.shortened.empty() || !choice.open_copies.empty();
  if (choice.identity != Identity::kOther && (has_longer_files || !job_.source.round.has_files()))
    return ask_if_source(choice, [=, this] { begin(choice); });
  begin(choice);
}

void CopyTarget::begin(const TargetChoice& choice) {
  if (!choice.longer_copies.empty())
    return handlers_.send(
        Shrunk{job_.source.index, job_.source.link.content, choice.longer_copies});
  if (!choice.open_copies.empty()) return ask_which_copies_stay(choice);
  if (!choice.shortened.empty())
    net::log_warn("a shorter version that is still being written replaces ",
                  name_files(choice.shortened));

  const Round& round = job_.source.round;
  const bool may_withhold =
      round.kind == Round::Kind::kWithheldDeletions || !round.spared_extensions.empty();
  const bool reports = job_.dry_run || job_.lists;
  if (may_withhold || reports || choice.action == Action::kCompare) return compare(choice);
  open_unless_source(choice, choice.target);
}

void CopyTarget::compare_with_objects(TargetChoice choice) {
  net::run_job(
      loop_, *choice.target.output, net::Loop::Job::kLong,
      [job = job_, target = choice.target] { return compare_objects(job, target); },
      [this, choice](const Result<ComparedObjects>& compared) mutable {
        if (is_interrupted_) return;
        if (!compared) return on_failed(compared.error());
        choice.target.placement.url_copy = compared->copy;
        if (!compared->plan) return begin(choice);
        if (choice.action == Action::kCompare && !compared->plan->lines().empty())
          return end(explain_difference(choice, *compared->plan));

        if (job_.listed->step == ListedSource::Step::kPreview) send_changes(*compared->plan);
        Done done{*choice.target.output, 0, compared->plan->counts()};
        done.updated->replaced += std::exchange(done.updated->unverified, 0);
        done.lacking = compared->lacking;
        end(done);
      });
}

void CopyTarget::send_changes(const UpdatePlan& plan) {
  const std::string prefix =
      job_.is_one_of_several && job_.source.is_folder ? job_.source.name + "/" : "";
  // An earlier round of a dry run has reported all other changes, and has left them undone.
  const bool reports_only_deletions = job_.dry_run && !job_.source.round.has_files();
  for (const UpdatePlan::Line& line : plan.lines())
    if (!reports_only_deletions || line.change == Change::kDelete)
      handlers_.send(PendingChange{word_for(line.change), prefix + line.path, line.detail,
                                   job_.listed.has_value()});
  if (job_.dry_run)
    for (const std::string& note : notes_of(plan, job_.placement.max_deletes)) net::log_warn(note);
}

void CopyTarget::ask_which_copies_stay(const TargetChoice& choice) {
  net::run_job(
      loop_, *choice.target.output, net::Loop::Job::kLong,
      [choice] { return hash_copies(choice.open_copies, *choice.target.output); },
      [this, choice](std::vector<OpenFile> copies) {
        if (is_interrupted_) return;
        awaits_kept_ = choice;
        handlers_.send(
            Copies{marker_id_, job_.source.index, job_.source.link.content, std::move(copies)});
      });
}

void CopyTarget::on_kept(const Kept& kept) {
  if (kept.id != marker_id_ || !awaits_kept_ || is_interrupted_) return;
  TargetChoice choice = *std::exchange(awaits_kept_, std::nullopt);
  choice.open_copies.clear();

  kept_.clear();
  for (const OpenFile& file : kept.files) {
    choice.target.placement.skipped.emplace_back(file.entry, file.entry + 1);
    kept_.push_back(job_.source.is_folder ? job_.source.name + "/" + file.path : job_.source.name);
  }
  if (!job_.source.is_folder && !kept_.empty())
    return end(Done{*choice.target.output, 0, UpdateCounts()});
  begin(choice);
}

void CopyTarget::on_source_moved(const HostPort& seeder) {
  if (std::exchange(job_.source.link.seeders, {seeder}) == std::vector{seeder}) return;
  if (handle_) handle_->interrupt();
}

engine::Request CopyTarget::request_for(const engine::Target& target) const {
  const PartPatterns part = target.placement.url_copy ? PartPatterns() : job_.part;
  return {.source = job_.source.link, .part = part, .target = target};
}

// Writes nothing at the target.
void CopyTarget::compare(const TargetChoice& choice) {
  // If all files count, a chunk that does not match proves a difference.
  const bool may_download =
      job_.dry_run || job_.lists || !job_.part.empty() || !choice.target.placement.skipped.empty();
  engine::Request request = request_for(choice.target);
  request.limits = job_.agent_limits;
  const auto difference = std::make_shared<std::optional<Error>>();
  net::run_job(
      loop_, *choice.target.output, net::Loop::Job::kLong,
      [=, overwrites = job_.overwrite && choice.identity != Identity::kSource]()
          -> Result<std::shared_ptr<UpdatePlan>> {
        P2P_ASSIGN(auto plan, client::plan_update({request}, start_comparing_engine, may_download));
        UpdateCounts counts = plan->counts();
        if (!overwrites) counts.metadata = 0;
        if (choice.action == Action::kCompare &&
            (counts != UpdateCounts() || has_wrong_modes(*plan)))
          *difference = explain_difference(choice, *plan);
        return plan;
      },
      [=, this](const Result<std::shared_ptr<UpdatePlan>>& plan) {
        if (!is_interrupted_)
          on_compared(choice, plan ? plan->get() : nullptr, plan ? *difference : plan.error());
      });
}

// Without a plan, `difference` says why there is none.
void CopyTarget::on_compared(const TargetChoice& choice, const UpdatePlan* plan,
                             const std::optional<Error>& difference) {
  if (difference) {
    const bool overwrites = job_.overwrite && choice.identity != Identity::kSource &&
                            difference->code == ErrorCode::kExists;
    // The source itself differs from its scan as soon as a job writes to it.
    const bool may_be_source = plan != nullptr && choice.identity != Identity::kOther;
    const auto fail = [this, why = *difference] { on_failed(why); };
    // Without a plan, a swap would take the place of the top folder, whatever its mode.
    if (!overwrites || (plan == nullptr && choice.is_real_folder))
      return may_be_source ? ask_if_source(choice, fail) : fail();
  }
  // Only warnings reach the user.
  if (plan != nullptr && job_.lists && !plan->why_rehashed().empty())
    net::log_warn(plan->why_rehashed());
  if (plan == nullptr) return open_unless_source(choice, overwriting(choice, nullptr));
  if (!difference && choice.action == Action::kCompare) {
    if (plan->closed_top_note()) net::log_warn(*plan->closed_top_note());
    return end(Done{plan->target(), 0, UpdateCounts()});
  }

  const Round& round = job_.source.round;
  const bool withholds_all = round.kind == Round::Kind::kWithheldDeletions;
  withheld_deletions_ = withholds_all ? plan->counts().deleted : plan->surplus().withheld;
  const bool is_for_writer = !withholds_all || !round.deletions_stopped_by.empty();
  if (job_.dry_run && is_for_writer && withheld_deletions_ > 0)
    net::log_warn("would withhold ", describe_spared(std::exchange(withheld_deletions_, 0), round),
                  kAsIsAdvice);
  if (withholds_all)
    return end(Done{.path = plan->target(), .withheld_deletions = withheld_deletions_});

  if (job_.dry_run || job_.lists) send_changes(*plan);
  if (job_.dry_run) {
    const UpdateCounts counts = plan->counts();
    return end(Done{plan->target(), 0,
                    round.has_files() ? counts : UpdateCounts{.deleted = counts.deleted}});
  }
  if (choice.action == Action::kWrite) return open_unless_source(choice, choice.target);
  // Overwriting replaces a symlink itself, and otherwise also the files that were not compared.
  if (choice.link == TargetChoice::Link::kNone) {
    planned_ = plan->counts();
    planned_->replaced += std::exchange(planned_->unverified, 0);
  }
  open_unless_source(choice, overwriting(choice, plan));
}

void CopyTarget::open_unless_source(const TargetChoice& choice, const engine::Target& target) {
  ask_if_source(choice, [this, target] { open(target); });
}

// Starts another attempt if the source finds a marker in this target.
void CopyTarget::ask_if_source(const TargetChoice& choice, std::function<void()> otherwise) {
  if (choice.to_mark.empty() || seen_in_) return otherwise();
  unless_source_ = std::move(otherwise);
  marked_ = choice.to_mark;
  const std::filesystem::path source = job_.source.path;
  net::run_job(
      loop_, marked_, net::Loop::Job::kShort,
      std::bind_front(set_marker, marked_, marker_id_, true), [=, this](const Status& marked) {
        if (!marked) return is_interrupted_ ? void() : on_failed(marked.error());
        handlers_.send(Marker{marker_id_, job_.source.is_folder ? source : source.parent_path(), 0,
                              choice.backing});
      });
}

void CopyTarget::on_marker(const Marker& marker) {
  if (marker.id != marker_id_) return;
  seen_in_ = marker.folder;
  net::run_job(loop_, marked_, net::Loop::Job::kShort,
               std::bind_front(set_marker, marked_, marker_id_, false), [=, this](const Status&) {
                 marked_.clear();
                 if (!is_interrupted_) marker.folder.empty() ? unless_source_() : attempt();
               });
}

void CopyTarget::open(const engine::Target& target) {
  engine::Events events;
  events.on_progress = [this, earlier = bytes_fetched_](const engine::FetchProgress& progress) {
    bytes_fetched_ = earlier + progress.bytes_fetched;
    is_waiting_ &= progress.bytes_verified <= progress_.bytes;
    progress_ = {.bytes = std::max(progress.bytes_verified, progress_.bytes),
                 .total = progress.bytes_total,
                 .received = std::max(progress.bytes_present(), progress_.received)};
  };
  events.on_complete = [this, earlier = bytes_fetched_](const engine::FetchProgress& done) {
    is_complete_ = true;
    is_waiting_ = false;
    const UpdateCounts all{.added = done.part ? done.part->entries
                                              : handle_->manifest()->entries.size()};
    Done result{done.path, earlier + done.bytes_fetched, done.updated, planned_.value_or(all)};
    result.has_written = true;
    result.withheld_deletions = withheld_deletions_;
    end(result);
  };
  events.on_failed =
      std::bind_front(&CopyTarget::on_download_failed, this, target, job_.source.link.seeders);
  handle_ = engine_.open(request_for(target), std::move(events));
}

// If only its route has changed, the download resumes without another look at the target.
void CopyTarget::on_download_failed(const engine::Target& target,
                                    const std::vector<HostPort>& seeders, const Error& why) {
  const bool has_new_route = why.side == Side::kAgent || seeders != job_.source.link.seeders;
  if (!has_new_route || is_complete_ || is_interrupted_) return on_failed(why);
  handle_.reset();
  open(target);
}

// `p2p cp` decides when a host has waited long enough.
void CopyTarget::on_failed(const Error& why) {
  handle_.reset();
  if (is_complete_) return;
  // Another host that shares the target over NFS may be writing it, or have just finished.
  // After another host's turn, the mount may at first show the old attributes.
  const bool suggests_other_writer =
      why.code == ErrorCode::kExists ||
      (why.code == ErrorCode::kCorrupt && (!turn_.empty() || job_.listed));
  const bool may_be_shared =
      suggests_other_writer && (why.cause == Cause::kInUse || !std::exchange(has_retried_, true));
  const Result<HostPort> tunnel =
      why.code == ErrorCode::kUnreachable ? handlers_.find_tunnel() : why;
  if (is_interrupted_ || (!may_be_shared && !tunnel)) return end(why);
  if (tunnel) job_.source.link.seeders = {*tunnel};
  is_waiting_ = true;
  retry_timer_.arm(net::Loop::now() + kTargetRetryPause);
}

}  // namespace p2p::copy
