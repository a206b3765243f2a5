#include "node/owner_service.h"

#include "base/check.h"
#include "base/fields.h"
#include "content/checked_record.h"
#include "http/metrics.h"
#include "net/log.h"

namespace p2p::node {
namespace {

constexpr RecordKind kNamesFile{"file of names", {'p', '2', 'p', 'n'}, 1, "not a file of names"};
constexpr Digest kNamesSubject{};
// Those with the most hosts have metrics.
constexpr std::size_t kMaxNamesWithMetrics = 1000;

using SavedNames = std::vector<std::pair<ByteView, tracker::RolloutBoard::Outcome>>;

// A checked record around canonical msgpack: [[signed record, release, progress, outcome]...].
void names_field(auto& fields, SavedNames& names) {
  fields.list(names, tracker::kMaxNames, "names", [&](auto& name) {
    fields.tuple("name", [&] {
      fields.bytes(name.first, SIZE_MAX, "record");
      fields.numbers("outcome", name.second.release, name.second.progress);
      fields.bytes(name.second.sealed, tracker::kMaxFollowerReportBytes, "outcome");
    });
  });
}

Bytes encode_names(const tracker::NameTable& table) {
  SavedNames names;
  for (const SwarmId& id : table.all())
    if (const Bytes& record = table.signed_record(id); !record.empty())
      names.emplace_back(record, table.outcome(id));
  return wrap_record(kNamesFile, kNamesSubject.view(),
                     FieldWriter::encode([&](FieldWriter& fields) { names_field(fields, names); }));
}

Status restore_names(ByteView encoded, tracker::Owner& owner) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kNamesFile, kNamesSubject.view(), encoded));
  return FieldReader::decode(body, "file of names", [&](FieldReader& fields) {
    SavedNames names;
    names_field(fields, names);
    for (auto& [record, outcome] : names)
      fields.check(owner.restore_name(record, std::move(outcome)), "record", "invalid");
  });
}

}  // namespace

OwnerService::OwnerService(net::Loop& loop, net::Transport& transport, tracker::OwnerConfig config,
                           Random random, std::optional<redis::StoreAddress> store)
    : loop_(loop),
      transport_(transport),
      owner_(config, random, net::Loop::now()),
      timer_(loop, [this] {
        owner_.on_timeout(net::Loop::now());
        drain();
      }) {
  P2P_CHECK(config.share == store.has_value());
  if (store) store_.emplace(loop, *std::move(store), owner_, random, [this] { drain(); });
}

void OwnerService::on_opened(net::ConnectionId id, const net::Opened& from) {
  owner_.on_connected(id, from.peer, from.remote.address, net::Loop::now());
}

void OwnerService::on_message(net::ConnectionId id, const tracker::Message& message) {
  // Without its saved names this owner would say that nothing was published, or revoked.
  if (const auto* announce = std::get_if<tracker::Announce>(&message);
      announce && announce->word && names_file_ && names_file_->is_unreadable()) {
    transport_.send(id, net::WireMessage(tracker::Message(tracker::Refusal{
                            announce->swarm, "it cannot read its saved names; see its log"})));
    return;
  }
  owner_.on_message(id, message, net::Loop::now());
  drain();
  if (const auto* frame = std::get_if<tracker::ReplicaFrame>(&message); frame && replicas_)
    replicas_->on_frame(id, *frame);
}

void OwnerService::on_closed(net::ConnectionId id) {
  owner_.on_disconnected(id, net::Loop::now());
  if (replicas_) replicas_->on_closed(id);
  drain();
}

void OwnerService::set_self(const SwarmId& swarm, std::vector<Endpoint> endpoints, bool complete,
                            std::string zone, std::uint16_t have_permille) {
  owner_.set_self(swarm, transport_.self(), std::move(endpoints), complete, std::move(zone),
                  have_permille);
  drain();
}

void OwnerService::keep_state(const Result<std::filesystem::path>& folder) {
  if (!folder) {
    folder_problem_ =
        "the control state is not saved: there is no state folder; set HOME or XDG_STATE_HOME";
    return net::log_warn(folder_problem_);
  }
  state_folder_ = *folder;
  names_file_.emplace(loop_, state_folder_ / "names",
                      [this] { return encode_names(owner_.names()); });
  names_file_->load([this](ByteView saved) { return restore_names(saved, owner_); });
}

std::string OwnerService::state_problem() const {
  const std::string own = names_file_ ? names_file_->problem() : folder_problem_;
  return own.empty() && replicas_ != nullptr ? replicas_->state_problem() : own;
}

void OwnerService::add_metrics(http::MetricsText& metrics) const {
  metrics.gauge(
      "p2p_state_failing",
      "1 if the control state cannot be saved, and for an hour after a start with a corrupt "
      "one.",
      state_problem().empty() ? 0 : 1);
  const auto views = owner_.names().views(kMaxNamesWithMetrics, net::Loop::now());
  const auto add = [&](const char* name, const char* help, const auto& value) {
    metrics.gauge(name, help);
    for (const tracker::NameView& view : views)
      metrics.sample(std::invoke(value, view),
                     {{"name", view.shown_name}, {"id", view.name.short_hex()}});
  };
  using View = tracker::NameView;
  add("p2p_rollout_release", "The number of the newest release.", &View::newest);
  add("p2p_rollout_hosts", "Followers with a current report.", &View::hosts);
  add("p2p_rollout_failed_hosts", "Followers on which the newest release fails.", &View::failed);
  add("p2p_rollout_behind_hosts", "Followers that should run the newest release, and do not yet.",
      &View::behind);
  add("p2p_rollout_stalled_seconds",
      "Time without progress in an open rollout, beyond its bake time.",
      [](const View& view) { return to_seconds(view.stalled); });
}

void OwnerService::drain() {
  if (const std::uint64_t changes = owner_.names().changes();
      names_file_ && std::exchange(saved_changes_, changes) != changes)
    names_file_->save();
  while (auto action = owner_.poll_action()) {
    if (auto* send = std::get_if<tracker::SendMessage>(&*action)) {
      transport_.send(send->connection, net::WireMessage(std::move(send->message)));
    } else if (auto* close = std::get_if<tracker::CloseConnection>(&*action)) {
      net::log_debug("announce connection closed: " + close->reason);
      transport_.close(close->connection);
    } else if (auto* put = std::get_if<tracker::StorePut>(&*action)) {
      store_->put(*put);
    } else if (auto* removal = std::get_if<tracker::StoreRemove>(&*action)) {
      store_->remove(*removal);
    } else if (auto* follow = std::get_if<tracker::StoreFollow>(&*action)) {
      store_->follow(follow->swarm);
    } else if (auto* unfollow = std::get_if<tracker::StoreUnfollow>(&*action)) {
      store_->unfollow(unfollow->swarm);
    } else if (auto* read = std::get_if<tracker::StoreReadWord>(&*action)) {
      store_->words().read(read->name);
    } else if (auto* word = std::get_if<tracker::StoreWord>(&*action)) {
      store_->words().write(word->name, word->word);
    } else if (auto* full = std::get_if<tracker::StoreFull>(&*action)) {
      net::log_warn("cannot share a content's peers with other trackers: " + full->reason);
    }
  }
  timer_.arm(owner_.next_timeout());
}

}  // namespace p2p::node
