#include "tools/p2p/releases/publish_run.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/counted.h"
#include "client/store_client.h"
#include "net/log.h"
#include "release/known_names.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

constexpr Duration kSeedingPollInterval = std::chrono::seconds(3);

void tell_canaries(const CanaryStage& stage) {
  if (stage.needs_volunteer())
    tell("no host follows the name yet; one of the first to do so will be the canary");
  else if (stage.canaries > 0)
    tell(absl::StrCat("canary stage: ", stage.canaries, " of ", counted(stage.hosts, "host")));
  else
    net::log_warn(
        "no host", stage.zone.empty() ? "" : " in zone " + stage.zone,
        " follows the name yet; the release waits for a canary, or for `p2p publish --promote`");
  std::uint32_t hosts = stage.canaries;
  for (std::uint8_t wave = 1; wave < stage.stages() && stage.hosts > 0; ++wave)
    tell(absl::StrCat("canary stage ", wave + 1, ": ", hosts += stage.drawn(wave), " of ",
                      counted(stage.hosts, "host")));
}

// A wrong key cannot be refused: owners know a name only by a hash that includes its root key, and
// several publishers may use the same name on purpose.
void tell_new_link(const NameLink& link) {
  const bool knows_other_key = std::ranges::any_of(
      release::known_names(),
      [&](const NameLink& known) { return known.name == link.name && known.root != link.root; });
  if (!knows_other_key)
    return tell("this is a new link; hosts that follow another link of " + link.name +
                " do not get its releases");
  net::log_warn("this --key starts a new link, and hosts that follow the earlier link of ",
                link.name,
                " do not get its releases. To reach them, publish with the earlier key, or replace "
                "that by `p2p keygen --publisher --root OLD.key.root -o new.key`");
}

}  // namespace

PublishRun::PublishRun(net::Loop& loop, release::Publisher& publisher, PublishPlan plan)
    : loop_(loop),
      publisher_(publisher),
      plan_(std::move(plan)),
      deadline_timer_(loop, [this] { end(display_->finish()); }) {
  job_ = publisher_.start(loop_, plan_.change,
                          [this](const Result<Published>& published) { on_published(published); });
  if (plan_.to_store) start_copy();
}

void PublishRun::start_copy() {
  auto copy =
      client::start_copy_to_store(loop_, plan_.to_store->agent, plan_.change.release.content,
                                  std::bind_front(&PublishRun::on_copied, this));
  if (!copy) return on_copied(copy.error());
  copy_ = *std::move(copy);
}

void PublishRun::on_copied(const Status& copied) {
  const std::string& path = plan_.to_store->path;
  if (!copied && copied.error().code == ErrorCode::kUnreachable) return end(copied.error());
  if (copied)
    net::log_info("the agent seeds a copy of " + path + " from its store");
  else
    net::log_warn("the agent seeds ", path,
                  " in place, so changing it breaks the release; copying it to the store failed: ",
                  copied.error().message);
  copy_.reset();
  if (const auto published = std::exchange(unreported_, std::nullopt)) on_published(*published);
}

void PublishRun::on_published(const Result<Published>& published) {
  job_.reset();
  if (!published) return end(published.error());
  if (copy_) {
    unreported_ = *published;
    return;
  }
  const Release release = published->release.value_or(*published->releases.newest());
  if (const Status printed = print_published(release, published->is_repeated); !printed)
    return end(printed.error());
  if (plan_.wait.wait) {
    result_ = interrupted_error("interrupted; the release is published, and its rollout continues");
    deadline_timer_.arm(plan_.wait.deadline(plan_.started, release));
    return watch(release);
  }
  if (!plan_.keeps_seeding) return end(kOk);
  result_ = kOk;
  keeper_ =
      publisher_.sessions()(loop_, {publisher_.link(), publisher_.record()->record, true}, {});
  if (release.canary) watch(release);
}

Status PublishRun::print_published(const Release& release, bool is_repeated) const {
  const NameLink& link = publisher_.link();
  const ListChange::Kind kind = plan_.change.kind;
  if (release.canary && kind != ListChange::Kind::kConfirm) tell_canaries(*release.canary);
  if (release.max_unavailable > 0 && kind != ListChange::Kind::kConfirm)
    tell(absl::StrCat("at most ", counted(release.max_unavailable, "host"),
                      " will be unavailable at a time"));
  if (plan_.wait.json) {
    print_json({{"event", "published"},
                {"link", link.to_string()},
                {"release", release.number},
                {"content", release.content.hex()},
                {"state", text_of(release.state)}});
  } else {
    print(link.to_string() + "\n");
  }
  P2P_TRY(flush_answer());
  if (kind == ListChange::Kind::kPublish && release.number == 1 && release.hosts == 0)
    tell_new_link(link);
  const std::uint64_t newest = publisher_.releases().newest()->number;
  if (kind == ListChange::Kind::kPromote)
    tell(absl::StrCat("release ", release.number, " of ", link.name, " is promoted"));
  else if (is_repeated)
    tell(absl::StrCat("nothing to roll back: release ", release.number, " of ", link.name,
                      release.number == plan_.change.target
                          ? " is the newest"
                          : absl::StrCat(" has the content of release ", plan_.change.target)));
  else if (release.number == newest)
    tell(absl::StrCat(kind == ListChange::Kind::kConfirm ? "confirmed" : "published", " release ",
                      release.number, " of ", link.name, release.note.empty() ? "" : ": ",
                      release.note));
  else
    net::log_warn("this is release ", release.number, " of ", link.name,
                  ", but another publisher has just published release ", newest);
  return {};
}

void PublishRun::watch(const Release& release) {
  display_.emplace(publisher_.link().name, release, plan_.wait.json, plan_.tolerance);
  watch_.emplace(loop_, publisher_.sessions(), publisher_.link(), *publisher_.record(), release,
                 plan_.wait.wait ? kWaitPollInterval : kSeedingPollInterval,
                 [this](const RolloutProgress& progress) { on_progress(progress); });
}

void PublishRun::on_progress(const RolloutProgress& progress) {
  progress_ = progress;
  display_->show(progress_);
  const bool is_over = has_ended(progress_, plan_.tolerance);
  if (!plan_.wait.wait) {
    if (progress_.outcome == RolloutProgress::Outcome::kFailed) display_->finish();
    if (is_over || !progress_.release.canary) watch_.reset();
    return;
  }
  if (is_over) {
    watch_.reset();
    deadline_timer_.arm(kNever);
  }
  sign_outcome();
}

// A signed failure is final, so a release that a pipeline has reported as failed cannot go on to
// the other hosts. A signed pass reaches waiting hosts at once.
void PublishRun::sign_outcome() {
  if (job_) return;
  if (!progress_.unsigned_event || progress_.unsigned_event == signed_event_) {
    if (!watch_) end(display_->finish());
    return;
  }
  signed_event_ = progress_.unsigned_event;
  job_ = publisher_.start(
      loop_, {ListChange::Kind::kOutcome, progress_.release, *signed_event_},
      [this](const Result<Published>& published) {
        if (!published)
          net::log_warn("cannot record the rollout's outcome: " + published.error().message);
        job_.reset();
        sign_outcome();
      });
}

void PublishRun::end(Result<int> result) {
  result_ = std::move(result);
  job_.reset();
  copy_.reset();
  watch_.reset();
  deadline_timer_.arm(kNever);
  loop_.stop();
}

}  // namespace p2p::cli
