#include "node/announce_client.h"

#include <algorithm>
#include <utility>

#include "crypto/keys.h"
#include "net/log.h"

namespace p2p::node {
namespace {

// Distant deadlines fall on whole seconds, so that the renewals of many swarms share one wake-up.
Time batched_deadline(Time deadline) {
  if (deadline == kNever || deadline <= net::Loop::now() + tracker::kAnswerTimeout) return deadline;
  return std::chrono::ceil<std::chrono::seconds>(deadline);
}

}  // namespace

AnnounceClient::AnnounceClient(
    net::Loop& loop, OwnerConnections& connections, const std::vector<OwnerAddress>& ranked,
    tracker::AnnouncerConfig config, Random random,
    std::function<void(const std::vector<tracker::PeerRecord>&)> on_found)
    : connections_(connections),
      swarm_(config.swarm),
      announcer_((config.owners.clear(), std::move(config)), random, net::Loop::now()),
      timer_(loop,
             [this] {
               announcer_.on_timeout(net::Loop::now());
               drain();
             }),
      on_found_(std::move(on_found)) {
  set_owners(ranked);
}

AnnounceClient::~AnnounceClient() {
  for (auto& [number, owner] : owners_) leave(owner);
}

void AnnounceClient::set_owners(const std::vector<OwnerAddress>& ranked) {
  if (stopped_) return;
  std::vector<tracker::OwnerNumber> numbers;
  for (const OwnerAddress& owner : ranked) {
    const tracker::OwnerNumber number = number_of(owner);
    owners_[number].address = owner;
    take_psk(number);
    if (std::ranges::count(numbers, number) == 0) numbers.push_back(number);
  }
  announcer_.set_owners(numbers, net::Loop::now());
  ranked_ = numbers;
  drain();  // those that go hear `stopped`
  const auto goes = [&](const auto& entry) {
    return std::ranges::count(numbers, entry.first) == 0;
  };
  for (auto& entry : owners_)
    if (goes(entry)) leave(entry.second);
  std::erase_if(owners_, goes);
}

void AnnounceClient::set_psk(const Secret& psk) {
  if (stopped_) return;
  for (auto& [number, owner] : owners_) {
    owner.address.psk = psk;
    take_psk(number);
  }
}

// Who is connected stays so.
void AnnounceClient::take_psk(tracker::OwnerNumber number) {
  OwnerState& owner = owners_.at(number);
  if (owner.place == 0 || owner.psk_of_place == owner.address.psk) return;
  if (connections_.is_open(owner.place)) return;
  leave(owner);
  join(number);
}

// That of the owner at this address; a new one where none is.
tracker::OwnerNumber AnnounceClient::number_of(const OwnerAddress& owner) {
  for (const auto& [number, state] : owners_)
    if (state.address.where == owner.where) return number;
  return next_number_++;
}

void AnnounceClient::join(tracker::OwnerNumber number) {
  OwnerState& owner = owners_.at(number);
  if (owner.place != 0) return connections_.remind(owner.place);
  PlaceHandlers handlers;
  handlers.on_open = [this, number] {
    owners_.at(number).unanswered = 0;
    announcer_.on_owner_connected(number, net::Loop::now());
    drain();
  };
  handlers.on_message = [this, number](const auto& message) { on_message(number, message); };
  handlers.on_lost = [this, number](const Error& why) { on_lost(number, why); };
  owner.psk_of_place = owner.address.psk;
  owner.place = connections_.join(owner.address, swarm_, std::move(handlers));
}

void AnnounceClient::leave(OwnerState& owner) {
  owner.announced = false;
  if (owner.place != 0) connections_.leave(std::exchange(owner.place, 0));
}

void AnnounceClient::on_message(tracker::OwnerNumber owner, const tracker::Message& message) {
  OwnerState& state = owners_.at(owner);
  state.answered = true;
  state.last_failure.clear();
  if (const auto* reports = std::get_if<tracker::Reports>(&message)) {
    if (on_reports_) on_reports_(state.address.where, *reports);
    return;
  }
  if (const auto* refusal = std::get_if<tracker::Refusal>(&message)) {
    state.last_failure = state.address.where.to_string() + ": " + refusal->text;
    state.unanswered = 0;
  }
  if (const auto* handout = std::get_if<tracker::Handout>(&message)) {
    if (handout->interval != Duration::zero() && state.unanswered > 0) --state.unanswered;
    state.named_peers |= !handout->peers.empty();
    if (!std::exchange(state.announced, true))
      net::log_debug("announce to " + state.address.where.to_string() + ": accepted");
  }
  announcer_.on_message(owner, message, net::Loop::now());
  drain();
  if (on_news_) on_news_();
}

bool AnnounceClient::knows_nobody() const {
  for (const tracker::OwnerNumber number : ranked_) {
    const OwnerState& owner = owners_.at(number);
    if (owner.announced) return !owner.named_peers;
    if (!owner.failed) return false;
  }
  return ranked_.empty();
}

bool AnnounceClient::has_response() const {
  for (const tracker::OwnerNumber number : ranked_) {
    const OwnerState& owner = owners_.at(number);
    if (owner.announced) return owner.unanswered == 0;
    if (!owner.failed) return false;
  }
  return true;
}

void AnnounceClient::announce_now() {
  if (stopped_) return;
  announcer_.announce_to_all();
  drain();
}

void AnnounceClient::on_lost(tracker::OwnerNumber owner, const Error& why) {
  OwnerState& state = owners_.at(owner);
  state.failed = true;
  state.announced = false;
  state.refused |= why.code == ErrorCode::kRefused;
  if (std::exchange(state.last_failure, why.message) != why.message)
    net::log_debug("announce to " + state.address.where.to_string() + ": " + why.message);
  announcer_.on_owner_disconnected(owner, net::Loop::now());
  if (on_lost_) on_lost_(state.address.where);
  take_psk(owner);
  drain();
  if (on_news_) on_news_();
}

void AnnounceClient::give_up(const HostPort& owner) {
  for (const auto& [number, state] : owners_)
    if (state.address.where == owner) announcer_.on_owner_silent(number, net::Loop::now());
  drain();
}

void AnnounceClient::set_progress(std::uint16_t have_permille, bool complete) {
  announcer_.set_progress(have_permille, complete, net::Loop::now());
  drain();
}

void AnnounceClient::set_word(Bytes word) {
  announcer_.set_word(std::move(word), net::Loop::now());
  drain();
}

void AnnounceClient::set_spread(std::size_t spread) {
  announcer_.set_spread(spread, net::Loop::now());
  drain();
}

void AnnounceClient::set_report(tracker::FollowerReport report) {
  announcer_.set_report(std::move(report), net::Loop::now());
  drain();
}

void AnnounceClient::ask_reports(const HostPort& where, const PeerId& after, bool only_first) {
  for (const auto& [number, owner] : owners_)
    if (owner.keeps_names && owner.address.where == where)
      connections_.send(owner.place, tracker::ReportsRequest{swarm_, after, only_first});
}

void AnnounceClient::set_wanted(std::size_t peers, bool starving) {
  announcer_.set_starving(starving, net::Loop::now());
  announcer_.set_wanted(peers, net::Loop::now());
  drain();
}

void AnnounceClient::stop() {
  if (std::exchange(stopped_, true)) return;
  announcer_.stop(net::Loop::now());
  drain();
  for (auto& [number, owner] : owners_) leave(owner);
}

std::string AnnounceClient::failure_of(const OwnerState& owner, bool needs_peers) {
  const bool knows_nobody =
      needs_peers && owner.answered && !owner.named_peers && owner.last_failure.empty();
  return knows_nobody ? owner.address.where.to_string() + " has no peers for this content"
                      : owner.last_failure;
}

std::vector<std::string> AnnounceClient::failures(bool needs_peers) const {
  std::vector<std::string> texts;
  for (const auto& [number, owner] : owners_) texts.push_back(failure_of(owner, needs_peers));
  return texts;
}

std::vector<AnnounceClient::Standing> AnnounceClient::standings() const {
  std::vector<Standing> found;
  for (const auto& [number, owner] : owners_)
    // Those that were not needed so far were not asked.
    if (owner.place != 0 || owner.announced || owner.failed)
      found.push_back({owner.address.where, owner.answered, owner.failed, owner.refused,
                       failure_of(owner, true)});
  return found;
}

bool AnnounceClient::all_failed() const {
  return !owners_.empty() && std::all_of(owners_.begin(), owners_.end(), [](const auto& entry) {
    return entry.second.failed && !entry.second.answered;
  });
}

bool AnnounceClient::any_refused() const {
  return std::ranges::any_of(owners_, [](const auto& entry) { return entry.second.refused; });
}

bool AnnounceClient::is_announced_at(const HostPort& owner) const {
  return std::ranges::any_of(owners_, [&](const auto& entry) {
    return entry.second.announced && entry.second.address.where == owner;
  });
}

bool AnnounceClient::names_peers() const {
  return std::ranges::any_of(owners_, [](const auto& entry) { return entry.second.named_peers; });
}

void AnnounceClient::report(tracker::OwnerNumber owner) {
  if (!on_report_) return;
  const OwnerState& state = owners_.at(owner);
  tracker::Report report = on_report_(!(state.address.psk == open_tracker_key()));
  report.swarm = swarm_;
  connections_.send(state.place, std::move(report));
}

void AnnounceClient::drain() {
  while (auto action = announcer_.poll_action()) {
    if (auto* connect_to = std::get_if<tracker::ConnectOwner>(&*action)) {
      join(connect_to->owner);
    } else if (auto* disconnect = std::get_if<tracker::DisconnectOwner>(&*action)) {
      OwnerState& state = owners_.at(disconnect->owner);
      state.failed = true;
      state.announced = false;
      state.last_failure = state.address.where.to_string() + ": " + disconnect->reason;
      connections_.give_up(state.place);
    } else if (auto* left = std::get_if<tracker::LeaveOwner>(&*action)) {
      // One that came up after stop() may be gone from here.
      if (const auto at = owners_.find(left->owner); at != owners_.end()) {
        net::log_debug("announce to " + at->second.address.where.to_string() +
                       ": stopped, no longer needed");
        leave(at->second);
      }
    } else if (const auto* rest = std::get_if<tracker::ReleaseOwner>(&*action)) {
      connections_.leave(std::exchange(owners_.at(rest->owner).place, 0));
    } else if (auto* send = std::get_if<tracker::SendToOwner>(&*action)) {
      ++owners_.at(send->owner).unanswered;
      connections_.send(owners_.at(send->owner).place, std::move(send->message));
    } else if (const auto* due = std::get_if<tracker::ReportTo>(&*action)) {
      report(due->owner);
    } else if (const auto* heard = std::get_if<tracker::HeardWord>(&*action)) {
      OwnerState& state = owners_.at(heard->owner);
      state.keeps_names = heard->word.has_value();
      if (on_word_) on_word_(state.address.where, heard->word);
    } else if (auto* found = std::get_if<tracker::FoundPeers>(&*action)) {
      for (const tracker::PeerRecord& peer : found->peers)
        net::log_debug("announce to ", owners_.at(found->owner).address.where.to_string(),
                       " returned ", peer.endpoint.to_string(), peer.far ? ", in another zone" : "",
                       peer.local ? ", behind the same NAT" : "");
      on_found_(found->peers);
    }
  }
  timer_.arm(batched_deadline(announcer_.next_timeout()));
}

}  // namespace p2p::node
