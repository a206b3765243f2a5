#include "engine/download/old_search.h"

#include <algorithm>
#include <iterator>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "net/connection/compression.h"
#include "net/jobs.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

std::size_t size_on_wire(Bytes data) { return net::compressed_size(std::move(data)); }

}  // namespace

OldSearch::OldSearch(Work work, std::function<void(const Error&)> failed)
    : work_(std::move(work)), failed_(std::move(failed)) {}

OldSearch::~OldSearch() { stop(); }

void OldSearch::stop() {
  stop_.request_stop();
  stop_indexing_.request_stop();
}

void OldSearch::close() {
  stop();
  search_.reset();
  old_.reset();
  if (older_files_) older_files_->close();
  prefixes_.reset();
  outline_.reset();
  planned_ = {};
  details_ = {};
  sources_.clear();
}

void OldSearch::add(OpenOldSources open, Need need) {
  if (need == Need::kRequired) need_ = need;
  ++opening_;
  net::run_job_by(work_, std::move(open), [this, need](Result<std::vector<OldSource>> opened) {
    if (stop_.stop_requested()) return;
    if (!opened && need == Need::kRequired) return failed_(opened.error());

    if (opened)
      sources_.insert(sources_.end(), opened->begin(), opened->end());
    else
      net::log_warn("cannot reuse the older version, fetching everything: ",
                    opened.error().message);
    if (--opening_ == 0 && done_) plan();
  });
}

void OldSearch::run(std::shared_ptr<const Manifest> manifest, node::SwarmSession& session,
                    std::shared_ptr<ChunkWriter> writer, Bitfield settled,
                    std::function<void(Found)> done) {
  manifest_ = std::move(manifest);
  session_ = &session;
  writer_ = std::move(writer);
  settled_ = std::move(settled);
  done_ = std::move(done);
  if (opening_ == 0) plan();
}

void OldSearch::plan() {
  if (sources_.empty() || manifest_->layout().total_bytes < kMinSearchedBytes)
    return done_({nullptr, Bitfield(settled_.size())});

  old_ = std::make_shared<OldContents>(std::exchange(sources_, {}));
  older_files_ =
      std::make_shared<OlderFiles>(manifest_, [sources = old_->sources()] { return sources; });
  session_->lend_older(older_files_);
  const auto job = [this, stop = stop_.get_token()] {
    return plan_reuse({*manifest_, *old_, settled_, need_ == Need::kRequired, {.stop = stop}},
                      *writer_);
  };
  net::run_job_by(work_, job, [this](Result<PlannedReuse> planned) {
    if (stop_.stop_requested()) return;
    if (!planned) return failed_(planned.error());
    planned_ = *std::move(planned);
    index();
  });
}

// This host indexes the old bytes while a peer indexes the missing ones.
void OldSearch::index() {
  const std::uint64_t total = manifest_->layout().total_bytes,
                      missing = bytes_of_runs(planned_.missing);
  if (missing == 0) return finish_without_search();

  const auto job = [this, stop = stop_indexing_.get_token()] {
    return old_->index_groups({.stop = stop}, planned_.unkept);
  };
  net::run_job_by(work_, job, [this](const Status& indexed) {
    if (stop_.stop_requested()) return;
    if (!indexed && !stop_indexing_.stop_requested()) return failed_(indexed.error());
    indexed_ = true;
    search();
  });

  node::OutlineHandlers handlers;
  handlers.on_outline = [this](std::optional<Outline> outline) { on_outline(std::move(outline)); };
  handlers.on_detail = [this](std::uint32_t first, std::vector<Segment> segments) {
    details_.emplace_back(first, std::move(segments));
  };
  handlers.on_details_done = [this] {
    details_ready_ = true;
    on_details();
  };
  handlers.on_verdict = [this](bool pays) { on_verdict(pays); };
  const int times = need_ == Need::kRequired ? kRequiredOutlineTimes : 1;
  ByteRuns ranges = limited_runs(planned_.missing, kMaxOutlineRanges, kMaxOutlinedBytes);
  if (bytes_of_runs(ranges) == total) ranges.clear();
  session_->fetch_outline(total, std::move(ranges), times * peer::outline_time(total),
                          std::move(handlers));
}

void OldSearch::on_outline(std::optional<Outline> outline) {
  outline_known_ = true;
  if (outline) {
    outline_ = std::make_shared<const Outline>(*std::move(outline));
  } else {
    const std::string text =
        "cannot search the older version, fetching the changed chunks whole: no peer sent the "
        "segment index";
    need_ == Need::kRequired ? net::log_warn(text) : net::log_info(text);
    stop_indexing_.request_stop();
  }
  search();
}

// As soon as both are here: which groups are in the older contents.
void OldSearch::search() {
  if (!indexed_ || !outline_known_ || stop_.stop_requested()) return;
  if (!outline_) return finish_without_search();
  const auto job = [this, stop = stop_.get_token()] {
    search_.emplace(outline_, old_, planned_.missing);
    plan_prefixes(search_->found(), stop);
  };
  work_(job, [this] {
    if (!stop_.stop_requested()) prefixes_ ? session_->probe_prefixes(*prefixes_) : want_details();
  });
}

void OldSearch::plan_prefixes(std::span<const ReusePlan::Known> known,
                              const std::stop_token& stop) {
  auto plan = std::make_shared<const PrefixPlan>(PrefixPlan::Job{
      older_files_, Bitfield(settled_) |= planned_.composed, known, size_on_wire, {.stop = stop}});
  if (!plan->chunks().empty()) prefixes_ = std::move(plan);
}

// Other neighbours may have the older version even if this one does not, so the prefixes stay.
void OldSearch::on_verdict(bool prefixes_pay) {
  if (stop_.stop_requested()) return;
  if (!prefixes_pay) return want_details();

  net::log_debug("a peer encodes ", format_bytes(bytes_of_runs(prefixes_->covered())),
                 " against the older version");
  const auto job = [this] {
    search_->skip(prefixes_->covered());
    for (std::uint32_t source = 0; source < old_->sources().size(); ++source)
      old_->skip(source, prefixes_->used_of(source));
  };
  work_(job, [this] {
    if (!stop_.stop_requested()) want_details();
  });
}

// Of the groups that are not. Meanwhile what the older contents have beside those that are is cut
// up finer.
void OldSearch::want_details() {
  const bool is_promising = need_ == Need::kRequired || planned_.is_related;
  const bool worth = (is_promising || search_->is_worthwhile()) && search_->may_find_more();
  auto wanted = worth ? search_->missing_groups() : std::vector<std::uint32_t>();
  if (auto sample = search_->sample_groups(); worth && !sample.empty()) {
    std::ranges::set_difference(wanted, sample, std::back_inserter(unsampled_));
    wanted = std::move(sample);
  }
  session_->want_details(outline_, wanted);
  if (wanted.empty() || details_ready_) {
    segments_ready_ = true;
    return on_details();
  }
  const auto job = [old = old_, stop = stop_indexing_.get_token()] {
    return old->index_segments({.stop = stop});
  };
  net::run_job_by(work_, job, [this](const Status& indexed) {
    if (stop_.stop_requested()) return;
    if (!indexed) return failed_(indexed.error());
    segments_ready_ = true;
    on_details();
  });
}

void OldSearch::on_details() {
  if (!segments_ready_ || !details_ready_ || stop_.stop_requested()) return;
  const auto plan = std::make_shared<std::shared_ptr<const ReusePlan>>();
  work_(
      [this, plan] {
        for (const auto& [first, segments] : details_) search_->add_detail(first, segments);
        if (unsampled_.empty() || !search_->details_pay_off(size_on_wire))
          *plan = search_->plan(manifest_->layout(), planned_.fragments);
      },
      [this, plan] {
        if (stop_.stop_requested()) return;
        details_ = {};
        details_ready_ = false;
        *plan ? finish(*plan) : session_->want_details(outline_, std::exchange(unsampled_, {}));
      });
}

void OldSearch::finish_without_search() {
  work_([this, stop = stop_.get_token()] { plan_prefixes(planned_.fragments, stop); },
        [this] {
          if (!stop_.stop_requested())
            finish(std::make_shared<ReusePlan>(manifest_->layout(), old_, planned_.fragments));
        });
}

void OldSearch::finish(std::shared_ptr<const ReusePlan> plan) {
  const Layout layout = manifest_->layout();
  const std::uint64_t reused = bytes_of_chunks(layout, planned_.composed) + plan->known_bytes();
  if (reused > 0 || outline_)
    net::log_info("reusing ", format_bytes(reused), " of ",
                  format_bytes(layout.total_bytes - bytes_of_chunks(layout, settled_)),
                  " from the older version");
  if (plan->known_bytes() == 0) return done_({nullptr, planned_.composed, prefixes_});

  const auto job = [this, plan, stop = stop_.get_token()] {
    return plan->compose(*manifest_, settled_, *writer_, {.stop = stop});
  };
  net::run_job_by(work_, job, [this, plan](Result<Bitfield> composed) {
    if (stop_.stop_requested()) return;
    composed ? done_({plan, *composed |= planned_.composed, prefixes_}) : failed_(composed.error());
  });
}

}  // namespace p2p::engine
