#include "engine/download/old_search.h"

#include <algorithm>
#include <iterator>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "net/compression.h"
#include "net/jobs.h"
#include "net/log.h"

namespace p2p::engine {

OldSearch::OldSearch(Work work, OlderVersions open, Need need)
    : work_(std::move(work)), open_(std::move(open)), need_(need) {}

OldSearch::~OldSearch() { stop(); }

void OldSearch::stop() {
  stop_.request_stop();
  stop_indexing_.request_stop();
}

void OldSearch::close() {
  stop();
  search_.reset();
  old_.reset();
  outline_.reset();
  plan_.reset();
  details_ = {};
  open_ = nullptr;
}

void OldSearch::fail(const Error& why) {
  if (need_ == Need::kRequired) return failed_(why);
  net::log_warn(absl::StrCat("cannot reuse the older version, fetching everything: ", why.message));
  planned_ = true;
  finish();
}

Unreadable OldSearch::unreadable() const {
  return need_ == Need::kRequired ? Unreadable::kFails : Unreadable::kPassedOver;
}

void OldSearch::start(std::function<void(const Error&)> failed) {
  failed_ = std::move(failed);
  const auto index = [open = open_, unreadable = unreadable(),
                      stop = stop_indexing_.get_token()]() -> Result<std::unique_ptr<OldContents>> {
    P2P_ASSIGN(auto sources, open());
    auto old = std::make_unique<OldContents>(std::move(sources));
    P2P_TRY(old->index_groups({.stop = stop}, unreadable));
    return old;
  };
  net::run_job_by(work_, index, [this](Result<std::unique_ptr<OldContents>> old) {
    if (stop_.stop_requested()) return;
    indexed_ = true;
    if (old)
      old_ = *std::move(old);
    else if (old.error().code != ErrorCode::kInterrupted)
      return fail(old.error());
    search();
  });
}

void OldSearch::on_manifest(std::shared_ptr<const Manifest> manifest, node::SwarmSession& session) {
  manifest_ = std::move(manifest);
  session_ = &session;
  const std::uint64_t bytes = manifest_->layout().total_bytes;
  if (bytes < kMinSearchedBytes) {
    outline_known_ = true;
    stop_indexing_.request_stop();
    return search();
  }
  node::OutlineHandlers handlers;
  handlers.on_outline = [this](std::optional<Outline> outline) { on_outline(std::move(outline)); };
  handlers.on_detail = [this](std::uint32_t first, std::vector<Segment> segments) {
    details_.emplace_back(first, std::move(segments));
  };
  handlers.on_details_done = [this] {
    details_ready_ = true;
    on_details();
  };
  const int times = need_ == Need::kRequired ? kRequiredOutlineTimes : 1;
  session.fetch_outline(bytes, times * peer::outline_time(bytes), std::move(handlers));
}

void OldSearch::on_outline(std::optional<Outline> outline) {
  outline_known_ = true;
  if (outline) {
    outline_ = std::make_shared<const Outline>(*std::move(outline));
  } else {
    const std::string text =
        "cannot reuse the older version, fetching everything: no peer sent the segment index";
    need_ == Need::kRequired ? net::log_warn(text) : net::log_info(text);
    stop_indexing_.request_stop();
  }
  search();
}

// As soon as both are here: which groups are in the older contents.
void OldSearch::search() {
  if (!indexed_ || !outline_known_ || planned_ || stop_.stop_requested()) return;
  if (!outline_) {
    planned_ = true;
    return finish();
  }
  work_([this] { search_.emplace(outline_, old_); },
        [this] {
          if (!stop_.stop_requested()) want_details();
        });
}

// Of the groups that are not. Meanwhile what the older contents have beside those that are is cut
// up finer.
void OldSearch::want_details() {
  const bool worth =
      (need_ == Need::kRequired || search_->is_worthwhile()) && search_->may_find_more();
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
  const auto index = [old = old_, unreadable = unreadable(), stop = stop_indexing_.get_token()] {
    return old->index_segments({.stop = stop}, unreadable);
  };
  net::run_job_by(work_, index, [this](const Status& indexed) {
    if (stop_.stop_requested()) return;
    if (!indexed) return fail(indexed.error());
    segments_ready_ = true;
    on_details();
  });
}

void OldSearch::on_details() {
  if (!segments_ready_ || !details_ready_ || planned_ || stop_.stop_requested()) return;
  work_(
      [this] {
        for (const auto& [first, segments] : details_) search_->add_detail(first, segments);
        if (unsampled_.empty() || !search_->details_pay_off(net::compressed_size))
          plan_ = search_->plan(manifest_->layout());
      },
      [this] {
        if (stop_.stop_requested()) return;
        details_ = {};
        if (!plan_) {
          details_ready_ = false;
          return session_->want_details(outline_, std::exchange(unsampled_, {}));
        }
        planned_ = true;
        net::log_info(absl::StrCat("reusing ", format_bytes(plan_->known_bytes()), " of ",
                                   format_bytes(manifest_->layout().total_bytes),
                                   " from the older version"));
        finish();
      });
}

void OldSearch::compose(std::shared_ptr<ChunkWriter> writer, Bitfield have,
                        std::function<void(Result<Found>)> done) {
  writer_ = std::move(writer);
  have_ = std::move(have);
  done_ = std::move(done);
  finish();
}

void OldSearch::finish() {
  if (!planned_ || !done_) return;
  const auto done = std::exchange(done_, nullptr);
  if (!plan_ || plan_->known_bytes() == 0) return done(Found{nullptr, Bitfield(have_.size()), 0});
  const auto job = [plan = plan_, manifest = manifest_, writer = writer_, have = have_,
                    stop = stop_.get_token()]() -> Result<Found> {
    P2P_ASSIGN(const Bitfield composed, plan->compose(*manifest, have, *writer, {.stop = stop}));
    return Found{plan, composed, bytes_of_chunks(manifest->layout(), composed)};
  };
  net::run_job_by(work_, job, [this, done](Result<Found> found) {
    if (!stop_.stop_requested()) done(std::move(found));
  });
}

}  // namespace p2p::engine
