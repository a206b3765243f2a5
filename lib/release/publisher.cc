#include "release/publisher.h"

#include <string>
#include <utility>
#include <variant>

#include "net/lifetime.h"
#include "net/log.h"
#include "release/known_names.h"
#include "release/name_poller.h"

namespace p2p::release {

class Publisher::Job {
 public:
  Job(Publisher& publisher, net::Loop& loop, ListChange change, OnDone on_done)
      : loop_(loop),
        publisher_(publisher),
        on_done_(std::move(on_done)),
        core_(config(), std::move(change), Random(random_seed()), net::Loop::now()),
        poller_(loop, publisher.sessions_, request(), {publisher.timeout_}, events()),
        timer_(loop, [this] {
          core_.on_timeout(net::Loop::now());
          drain();
        }) {
    if (publisher.record_) on_record(*publisher.record_);
    timer_.arm(net::Loop::now());
  }

 private:
  PublicationConfig config() const {
    return {publisher_.link_.name,      publisher_.key_.appointment().serial,
            net::Loop::now(),           unix_time_ms(),
            publisher_.watching_since_, publisher_.has_own_record_,
            publisher_.reconnect_time_};
  }

  SessionRequest request() const {
    SessionRequest request{publisher_.link_};
    if (publisher_.record_) request.known = publisher_.record_->record;
    return request;
  }

  PollerEvents events() {
    return {[this](const VerifiedRecord& record) { on_record(record); },
            [this](const HostReport& report, const ReportLease& lease) {
              core_.on_report(report, net::Loop::now(), lease);
            },
            [this](const Result<OwnersPoll>& poll) {
              if (!poll) return finish(poll.error());
              if (!publisher_.watching_since_) publisher_.watching_since_ = net::Loop::now();
              core_.on_poll_end(*poll, net::Loop::now());
              drain();
            }};
  }

  void on_record(const VerifiedRecord& record) {
    core_.on_record(record.record.rank(), record.releases);
  }

  void drain() {
    while (auto action = core_.poll_action()) {
      if (const auto* poll = std::get_if<PollOwners>(&*action)) {
        poller_.poll(poll->scope);
      } else if (const auto* write = std::get_if<WriteRecord>(&*action)) {
        has_written_ = publisher_.is_in_doubt_ = true;
        poller_.publish(
            publisher_.key_.sign(publisher_.link_, write->number, write->releases.encode()));
      } else if (const auto* notice = std::get_if<PublicationNotice>(&*action)) {
        net::log_warn(notice->text);
      } else {
        return finish(std::get<PublicationEnd>(*action).result);
      }
    }
    timer_.arm(core_.next_timeout());
  }

  void finish(const Result<Published>& result) {
    if (!on_done_) return;
    timer_.arm(kNever);
    if (result) publisher_.releases_ = result->releases;
    publisher_.is_in_doubt_ &= !result;
    publisher_.has_committed_ |= result && has_written_;
    if (result && poller_.known())
      publisher_.record_ = verify_record(poller_.known()->encode(), publisher_.link_);
    const auto done =
        lifetime_.guard([then = std::exchange(on_done_, nullptr), result] { then(result); });
    if (!result || !has_written_) return loop_.post(done);
    for (const std::string& owner : poller_.status().lagging)
      net::log_warn(owner + " has not received the release yet; followers will pass it on");
    loop_.work(
        [file = publisher_.record_file_, record = *poller_.known(), link = publisher_.link_] {
          remember_name(link);
          if (file) save_record(*file, record);
        },
        done);
  }

  net::Loop& loop_;
  Publisher& publisher_;
  OnDone on_done_;
  Publication core_;
  NamePoller poller_;
  net::Timer timer_;
  bool has_written_ = false;
  net::Lifetime lifetime_;
};

Publisher::Publisher(PublisherKey key, NameLink link, OpenSession sessions, Duration timeout)
    : key_(std::move(key)),
      link_(std::move(link)),
      sessions_(std::move(sessions)),
      timeout_(timeout) {}

Result<Publisher> Publisher::open(PublisherKey key, NameOwners owners,
                                  const std::optional<std::filesystem::path>& records,
                                  ListChange change, Duration reconnect_time) {
  P2P_ASSIGN(OpenSession sessions, owners.sessions());
  Publisher publisher(std::move(key), owners.link(), std::move(sessions), owners.timeout());
  publisher.reconnect_time_ = reconnect_time;
  const std::string& name = owners.link().name;
  std::optional<VerifiedRecord> own;
  if (records) {
    publisher.record_file_ = *records / (owners.link().key().swarm().hex() + ".word");
    P2P_ASSIGN(const StoredRecord stored, load_record(*publisher.record_file_, owners.link()));
    own = stored.verified;
  }
  publisher.has_own_record_ = own.has_value();
  // A session sends its record to the owners, so they are first read without this machine's.
  if (own && !change.starts_over) {
    P2P_TRY(publisher.run(owners.loop(), {}));
    if (!publisher.record_ && !change.depends_on_history())
      net::log_warn("no tracker, member or running host has the history of ", name,
                    "; continuing from this machine's copy. Hosts that return with a "
                    "later release will keep it, and report a fork");
    else if (!publisher.record_)
      return unreachable_error(
          Cause::kNotFound,
          "nothing was published: no tracker, member or running host has the history of ", name,
          ", and this machine's copy may be stale. Wait for a host to return, run `p2p publish ",
          name, " --confirm` on the machine that published last, or publish with --start-over");
  }
  publisher.record_ = own;
  change.is_dry_run = true;
  P2P_ASSIGN(publisher.plan_, publisher.run(owners.loop(), change));

  const auto& found = publisher.record_;
  const bool is_from_other_machine = found && (!own || own->record != found->record);
  const bool has_previous_key =
      found && found->record.appointment.serial < publisher.key_.appointment().serial;
  if (is_from_other_machine && has_previous_key && !change.starts_over)
    net::log_warn("the history of ", name,
                  " continues with releases that another machine has signed with the previous key. "
                  "If that key was stolen, publish with --start-over to drop them");
  return publisher;
}

std::shared_ptr<void> Publisher::start(net::Loop& loop, ListChange change, OnDone on_done) {
  return std::make_shared<Job>(*this, loop, std::move(change), std::move(on_done));
}

Result<Published> Publisher::run(net::SteppedLoop& loop, const ListChange& change) {
  std::optional<Result<Published>> ended;
  const auto job = start(loop.loop(), change, [&](const auto& result) { ended = result; });
  P2P_TRY(loop.run_until(kNever, [&] { return ended.has_value(); }));
  return *std::move(ended);
}

Result<Published> Publisher::dry_run(ListChange change) {
  net::SteppedLoop loop;
  change.is_dry_run = true;
  return run(loop, change);
}

}  // namespace p2p::release
