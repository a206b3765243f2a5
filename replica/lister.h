// Lister: reads all active requests from the planners, page by page. It does no I/O.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "replica/client.h"

namespace p2p::replica {

struct Listing {
  struct Row {
    Tally tally;
    std::vector<Location> locations = {};
  };
  std::vector<Row> rows;
  Overview overview;
};

class Lister : public Client {
 public:
  void on_connected(SessionId session, Time now) override;
  void on_message(SessionId session, const Message& message, Time now) override;
  void on_closed(SessionId session, Time now) override;
  std::optional<Message> poll(SessionId session) override;
  Time next_timeout() const override { return outcome_ ? kNever : next_check_; }
  void on_timeout(Time now) override;

  // The listing of the planner that knows the most hosts. If none is settled within a few seconds,
  // its overview says so.
  const std::optional<Listing>& outcome() const { return outcome_; }

 private:
  struct Session {
    Listing listing;
    bool owes_query = true;
  };

  void decide(Time now);

  std::map<SessionId, Session> sessions_;
  std::map<SessionId, Listing> finished_;
  Time first_finished_ = kNever, next_check_ = kNever;
  std::optional<Listing> outcome_;
};

}  // namespace p2p::replica
