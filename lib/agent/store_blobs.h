// StoreBlobs: an agent as those see it who bring registries, web servers and model hubs to the
// clients of its host.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "agent/blobs.h"
#include "base/recent.h"
#include "engine/local_engine.h"
#include "net/state/saved_state.h"

namespace p2p::agent {

// How long peers may take to offer a newer record than this host's own.
inline constexpr Duration kNewerRecordTime = std::chrono::milliseconds(700);
// The result of asking them is reused for this long.
inline constexpr Duration kNewerRecordInterval = std::chrono::seconds(10);

class StoreBlobs : public Blobs {
 public:
  // The agent must outlive it. Saved private records of any other registry are dropped, since their
  // deletion would go unnoticed.
  StoreBlobs(net::Loop& loop, engine::LocalEngine& agent,
             std::vector<std::string> private_registries = {});

  void open(engine::BlobSource order, OnOpen done) override;
  void find(const Sha256& digest, BlobKind kind, OnFound done) override;
  std::uint64_t stored_bytes(const ContentId& blob) const override;
  void remember(const std::string& name, const NameRecord& record) override;
  void look_up(const std::string& name, OnName done) override;
  // For the record of a replicated image; a newer one stays. The name is evicted last while the
  // record's blob is a replica.
  void remember_replica(const std::string& name, const NameRecord& record, BlobKind kind);
  std::map<std::string, Sha256> digests_by_name() const;
  bool serves_private(const std::string& name) const;

 private:
  struct Name {
    NameRecord own;          // from the origin
    ContentId replica = {};  // the manifest, if an image of this name was replicated here
    Bytes line = {};         // `own` as it is saved
  };
  // Peers respond in any order, so the newest record is kept: a name must not move back. It is
  // never saved or offered.
  struct Heard {
    std::optional<NameRecord> newest = std::nullopt;
    Time next_question = Time::min();
  };
  struct Question {
    Time until;
    std::vector<OnName> waiting = {};
    std::optional<NameRecord> newest = std::nullopt;  // of the responses so far
    bool awaits_record = true, awaits_withdrawal = true;
  };

  std::optional<NameRecord> newest_of(const std::string& name) const;
  void ask_peers(const std::string& name, OnName done);
  void on_response(const std::string& name, bool Question::*awaited,
                   const std::optional<NameRecord>& record);
  void end_questions();
  void end_question(const std::string& name);
  void offer(const std::string& name, const Name& known);
  void free_space_for(const std::string& new_name);
  bool learn(const std::string& name, const NameRecord& record);
  Status restore(std::string_view text);
  void save() const;

  net::Loop& loop_;
  engine::LocalEngine& agent_;
  const std::vector<std::string> private_registries_;
  net::SavedState file_;
  std::map<std::string, Name> names_;
  Recent<std::string, Heard> heard_{engine::kMaxNotes};
  std::map<std::string, Question> questions_;
  net::Timer timer_{loop_, [this] { end_questions(); }};
  net::Timer save_timer_{loop_, [this] { save(); }};  // one write for all records of a replica
  net::Lifetime lifetime_;
};

}  // namespace p2p::agent
