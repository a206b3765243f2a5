// Notes: small facts that hosts offer each other in place of a manifest, such as the digest of an
// image tag or the length of a blob. They stand in for an origin that is down. Nothing proves them.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "engine/contents.h"
#include "node/peer_question.h"

namespace p2p::engine {

inline constexpr std::size_t kMaxClaimBytes =
    4096;  // the note of the longest image name has under 1,000
inline constexpr Duration kQuestionTimeout = std::chrono::seconds(3);
// In addition to kMaxNotes, for the replicas of --serve-private: an image has up to two per layer.
inline constexpr std::size_t kMaxReplicaNotes = 8000;

// Callbacks run on the loop, never within the call.
class Notes {
 public:
  using OnAnswer = std::function<void(const std::optional<Bytes>&)>;
  enum class Wait { kForNewPeers, kOnlyForKnownPeers };

  Notes(Context& context, const Contents& contents) : context_(context), contents_(contents) {}

  // Adds space for kMaxReplicaNotes, and for a question about each.
  void reserve_for_replicas() { reserved_ = 2 * kMaxReplicaNotes; }
  // Replaces an earlier note of this id. Beyond the limit the oldest note is dropped, but last of
  // all one whose `content` is a replica.
  void offer(const ContentId& id, Bytes note, const ContentId& content = {});
  bool is_replica(const ContentId& content) const { return context_.replicas.contains(content); }
  void withdraw(const ContentId& id);
  bool is_offering(const ContentId& id) const { return notes_.contains(id); }
  bool is_asking(const ContentId& id) const { return questions_.contains(id); }
  // Asks the peers at the engine's trackers and at these.
  void ask(const ContentId& id, OnAnswer done, const std::vector<HostPort>& trackers = {},
           Wait wait = Wait::kForNewPeers);
  // A note that cannot be verified, from peers whose claims are accepted (engine/access.h).
  // `subject` is for the log.
  void ask_claim(const ContentId& id, const std::string& subject, const OnAnswer& done,
                 Wait wait = Wait::kForNewPeers);
  // Keeps an open question announced after its answer; see Question::lingers.
  void linger(const ContentId& id);
  // The length of a blob that this engine or a peer has.
  void find_blob(const ContentId& id, std::function<void(std::optional<std::uint64_t>)> done,
                 const std::vector<HostPort>& trackers = {});
  // A peer's manifest of a blob, which nothing proves. Null if no peer has offered one in time.
  void find_manifest(const ContentId& id,
                     std::function<void(std::shared_ptr<const Manifest>)> done);
  // Frees the swarm of the question or note with this id, so that a transfer can host it.
  void end_question(const ContentId& id, const std::optional<Bytes>& answer = std::nullopt);

 private:
  struct Note {
    node::HostedSwarm* swarm;
    std::uint64_t number;
    ContentId content;
  };
  struct Question {
    std::unique_ptr<node::PeerQuestion> asked;
    std::vector<OnAnswer> waiting;
    // An answered question for a blob stays announced for a while. Trackers allow announces by a
    // host's number of swarms, so a new host could not look for many layers otherwise.
    bool lingers = false;
    std::optional<Bytes> answer;
    std::optional<net::Timer> linger_timer;
    net::Lifetime lifetime;
  };

  void on_answer(const ContentId& id, const std::optional<Bytes>& answer);

  // Drops the oldest note if needed. False if questions take all the space.
  bool free_space();

  Context& context_;
  const Contents& contents_;
  std::map<ContentId, Note> notes_;
  std::size_t reserved_ = 0;
  Time next_hint_ = Time::min();
  std::uint64_t next_number_ = 0;
  std::map<ContentId, Question> questions_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
