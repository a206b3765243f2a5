#include "engine/notes.h"

#include <algorithm>
#include <utility>

#include "crypto/digest.h"
#include "engine/access.h"
#include "engine/cache/evictor.h"
#include "engine/network.h"
#include "net/log.h"

namespace p2p::engine {

void Notes::withdraw(const ContentId& id) {
  if (const auto note = notes_.extract(id)) context_.network.node().drop(note.mapped().swarm->id());
}

// Under --serve-private, each manifest, layer and deletion takes one note, and a tag or a replica's
// small blob takes two.
bool Notes::free_space() {
  if (notes_.size() + questions_.size() < kMaxNotes + reserved_) return true;
  if (notes_.empty()) return false;
  const ContentId oldest = std::ranges::min_element(notes_, {}, [this](const auto& each) {
                             return std::pair(is_replica(each.second.content), each.second.number);
                           })->first;
  withdraw(oldest);
  return true;
}

void Notes::offer(const ContentId& id, Bytes note, const ContentId& content) {
  // A link may name any id, also that of a note, and a swarm cannot be hosted twice.
  if (context_.is_stopping() || contents_.get(id) != nullptr) return;
  end_question(id);
  if (!free_space()) return;
  Network& network = context_.network;
  EntryRecord record{.content = id, .psk = network.public_psk()};
  record.kind = StoredBlob{};
  node::HostedSwarm& swarm = node::host_offer(network.node(), network.session_config(record));
  const auto manifest = std::make_shared<const Manifest>(blob_manifest(0));
  node::start_offer(network.node(), swarm,
                    {manifest, manifest->layout(), nullptr, nullptr, std::move(note)},
                    network.owners_of(record));
  notes_[id] = {&swarm, next_number_++, content};
}

void Notes::ask(const ContentId& id, OnAnswer done, const std::vector<HostPort>& trackers,
                Wait wait) {
  if (const auto open = questions_.find(id); open != questions_.end()) {
    Question& question = open->second;
    if (!question.answer) return question.waiting.push_back(std::move(done));
    return context_.loop.post(lifetime_.guard([done, answer = question.answer] { done(answer); }));
  }
  Network& network = context_.network;
  EntryRecord record;
  add_addresses(record.trackers, trackers);
  const Transfer* const transfer = contents_.get(id);
  const bool is_hosted =
      notes_.contains(id) || (transfer != nullptr && transfer->step() != Step::kIdle);
  if (is_hosted || context_.is_stopping() || !network.can_find_peers(record) || !free_space())
    return context_.loop.post(lifetime_.guard([done] { done(std::nullopt); }));
  context_.close_tap(id);
  const Secret psk = network.public_psk();
  Question& question = questions_[id];
  question.waiting.push_back(std::move(done));
  question.asked = std::make_unique<node::PeerQuestion>(
      network.node(),
      node::QuestionConfig{id, swarm_id_of(id, psk), psk, network.owners_of(record),
                           kQuestionTimeout, wait == Wait::kOnlyForKnownPeers},
      [this, id, &question](const std::optional<Bytes>& answer) {
        context_.loop.post(question.lifetime.guard([this, id, answer] { on_answer(id, answer); }));
      });
}

void Notes::on_answer(const ContentId& id, const std::optional<Bytes>& answer) {
  constexpr Duration kLingerTime = std::chrono::seconds(10);
  Question& question = questions_.at(id);
  if (!answer || !question.lingers) return end_question(id, answer);
  question.answer = answer;
  question.linger_timer.emplace(context_.loop, [this, id, &question] {
    context_.loop.post(question.lifetime.guard([this, id] { end_question(id); }));
  });
  question.linger_timer->arm(net::Loop::now() + kLingerTime);
  for (const OnAnswer& done : std::exchange(question.waiting, {}))
    context_.loop.post(lifetime_.guard([done, answer] { done(answer); }));
}

void Notes::ask_claim(const ContentId& id, const std::string& subject, const OnAnswer& done,
                      Wait wait) {
  if (accepts_claims(context_.network.config()))
    return ask(
        id,
        [done](const std::optional<Bytes>& note) {
          done(note && note->size() <= kMaxClaimBytes ? note : std::nullopt);
        },
        {}, wait);
  constexpr Duration kHintInterval = std::chrono::minutes(1);
  if (context_.network.can_find_peers({}) && net::Loop::now() >= next_hint_) {
    next_hint_ = net::Loop::now() + kHintInterval;
    net::log_info("not querying peers for " + subject +
                  ": their response cannot be verified. Use a digest or a cluster key, or set "
                  "--trust-peers on a trusted network");
  }
  context_.loop.post(lifetime_.guard([done] { done(std::nullopt); }));
}

void Notes::end_question(const ContentId& id, const std::optional<Bytes>& answer) {
  withdraw(id);
  const auto question = questions_.extract(id);
  if (!question) return;
  for (const OnAnswer& done : question.mapped().waiting)
    context_.loop.post(lifetime_.guard([done, answer] { done(answer); }));
}

void Notes::find_manifest(const ContentId& id,
                          std::function<void(std::shared_ptr<const Manifest>)> done) {
  ask(id, [this, id, done = std::move(done)](const std::optional<Bytes>& answer) {
    if (auto manifest = answer ? decode_manifest(*answer) : Error{})
      return done(std::make_shared<const Manifest>(*std::move(manifest)));
    const Transfer* const transfer = contents_.get(id);
    done(transfer != nullptr ? transfer->entry().manifest : nullptr);
  });
}

void Notes::find_blob(const ContentId& id, std::function<void(std::optional<std::uint64_t>)> done,
                      const std::vector<HostPort>& trackers) {
  if (const auto bytes = contents_.bytes_of_blob(id))
    return context_.loop.post(lifetime_.guard([done, bytes] { done(bytes); }));
  const auto on_note = [this, id, done](const std::optional<Bytes>& answer) {
    const auto manifest = answer ? decode_manifest(*answer) : Error{};
    done(manifest ? manifest->layout().total_bytes : contents_.bytes_of_blob(id));
  };
  ask(id, on_note, trackers);
  linger(id);
}

void Notes::linger(const ContentId& id) {
  if (const auto question = questions_.find(id); question != questions_.end())
    question->second.lingers = true;
}

}  // namespace p2p::engine
