#include "release/publisher.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "net/log.h"

namespace p2p::release {
namespace {

constexpr Duration kWatchPoll = std::chrono::seconds(3);

class RolloutWatch {
 public:
  RolloutWatch(net::Loop& loop, const OpenSession& open, SessionRequest request,
               const Release& release)
      : timer_(loop, [this] {
          session_->request_reports(true);
          timer_.arm(net::Loop::now() + kWatchPoll);
        }) {
    SessionEvents events;
    if (release.canary) {
      judge_.emplace(release.number, *release.canary);
      events.on_report = [this, secret = request.link.secret](ByteView sealed) {
        if (const auto report = HostReport::open(sealed, secret))
          judge_->add(*report, net::Loop::now());
      };
      events.on_reports_end = [this] { log_progress(); };
      timer_.arm(net::Loop::now() + kWatchPoll);
    }
    session_ = open(loop, std::move(request), std::move(events));
  }

 private:
  void log_progress() {
    const std::string text = judge_->text();
    if (std::exchange(logged_, text) == text) return;
    judge_->has_failed() ? net::log_warn(text + "; the others stay as they are")
                         : net::log_info(text);
  }

  std::optional<CanaryJudge> judge_;
  std::string logged_;
  std::unique_ptr<NameSession> session_;
  net::Timer timer_;
};

}  // namespace

Publisher::Publisher(PublisherKey key, NameOwners owners)
    : key_(std::move(key)), owners_(std::move(owners)) {}

Result<Publisher> Publisher::open(PublisherKey key, NameOwners owners,
                                  const std::optional<std::filesystem::path>& records) {
  Publisher publisher(std::move(key), std::move(owners));
  const NameLink& link = publisher.link();
  std::optional<VerifiedRecord> own;
  if (records) {
    publisher.record_file_ = *records / (link.key().swarm().hex() + ".word");
    own = load_record(*publisher.record_file_, link);
  }
  NameState& state = publisher.state_;
  P2P_ASSIGN(state, publisher.owners_.query(own));
  const std::uint64_t serial = publisher.key_.appointment().serial;
  if (state.record && state.record->appointment.serial > serial)
    return Error{ErrorCode::kRefused, "this --key no longer signs for " + link.name +
                                          ": its root has appointed another key since"};
  // The previous key may have been stolen, so only the list that this machine signed is kept.
  if (state.record && state.record->appointment.serial < serial)
    state.releases = own ? own->releases : ReleaseList();
  publisher.promote_if_healthy();
  return publisher;
}

// Waiting hosts install a promoted release, and a rollback can go to it.
void Publisher::promote_if_healthy() {
  if (state_.releases.releases.empty()) return;
  Release& newest = state_.releases.releases.back();
  CanaryJudge judge(newest.number, CanaryStage{0, "", 0});
  for (const HostReport& host : state_.hosts)
    if (host.state == FollowerState::kCurrent || host.state == FollowerState::kFailed)
      judge.add(host, Time());
  if (judge.has_passed(Time())) newest.canary.reset();
}

Status Publisher::publish(Release release) {
  release.time = unix_time();
  if (release.canary) {
    std::vector<SignerId> hosts;
    hosts.reserve(state_.hosts.size());
    for (const HostReport& host : state_.hosts) hosts.push_back(host.host);
    release.canary->fit(hosts, release.content);
  }
  state_.releases.add(std::move(release));
  return confirm();
}

Status Publisher::roll_back(Release release) {
  std::vector<Release>& all = state_.releases.releases;
  const auto good = std::find_if(all.rbegin(), all.rend(), [&](const Release& one) {
    return !one.canary && one.content != all.back().content;
  });
  if (good == all.rend())
    return Error{ErrorCode::kUsage, "there is no release of " + link().name + " to go back to"};
  if (good->secret && !all.back().secret)
    net::log_warn(
        absl::StrCat("release ", good->number,
                     " is from before the cluster had a key. Hosts that lack it can fetch it only "
                     "where it is still open; publish its folder again to close it"));
  release.content = good->content;
  release.secret = good->secret;
  release.content_name = good->content_name;
  if (release.note.empty())
    release.note =
        absl::StrCat("back to ", good->number, good->note.empty() ? "" : ": ", good->note)
            .substr(0, kMaxNoteBytes);
  for (Release& one : all)
    if (one.content == all.back().content) one.mark_rolled_back();
  return publish(std::move(release));
}

Status Publisher::confirm() {
  if (state_.releases.current() == nullptr)
    return Error{ErrorCode::kUsage, "nothing has been published as " + link().name + " yet"};
  state_.releases.confirmed = unix_time();
  // The clock keeps record numbers increasing even if all owners have lost the last record.
  auto number = static_cast<std::uint64_t>(state_.releases.confirmed);
  if (state_.record) number = std::max(number, state_.record->number + 1);
  state_.record = key_.sign(link(), number, state_.releases.encode());
  P2P_TRY(owners_.publish(*state_.record));
  if (record_file_) save_record(*record_file_, *state_.record);
  return {};
}

std::shared_ptr<void> Publisher::watch(net::Loop& loop, const OpenSession& open_session) const {
  return std::make_shared<RolloutWatch>(
      loop, open_session, SessionRequest{link(), state_.record, true}, *state_.releases.current());
}

}  // namespace p2p::release
