// Lister: reads the active requests or the hosts from the planners. It does no I/O.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "replica/stream.h"

namespace p2p::replica {

struct Listing {
  struct Row {
    Tally tally;
    std::vector<Location> locations = {};
  };
  std::vector<Row> rows;
  std::vector<HostRow> hosts;
  Overview overview;
};

class Lister : public Client {
 public:
  struct Response {
    Overview overview;
    Time received;
  };

  // Further planners get at least `linger` to connect after the first has responded, unless all
  // are connected. `planners` is their number, if that is known.
  explicit Lister(Query query = {Query::Kind::kPage}, Duration linger = {},
                  std::optional<std::size_t> planners = std::nullopt)
      : query_(std::move(query)), linger_(linger), planners_(planners) {}

  void on_connected(SessionId id, Time) override { sessions_[id]; }
  void on_message(SessionId session, const Message& message, Time now) override;
  void on_closed(SessionId session, Time now) override;
  std::optional<Message> poll(SessionId session) override;
  Time next_timeout() const override { return outcome_ ? kNever : next_check_; }
  void on_timeout(Time now) override;

  // The listing of the planner that knows the most hosts. If none is settled within a few seconds,
  // its overview says so.
  const std::optional<Listing>& outcome() const { return outcome_; }
  // The last of each planner. `retired_followers` is the sum over its responses.
  const std::map<SessionId, Response>& responses() const { return responses_; }

 private:
  struct Session {
    Listing listing;
    bool owes_query = true;
  };

  bool awaits_pages(const Overview& best, Time now) const;
  void decide(Time now);

  const Query query_;
  const Duration linger_;
  const std::optional<std::size_t> planners_;
  std::map<SessionId, Session> sessions_;
  std::map<SessionId, Listing> finished_;
  std::map<SessionId, Response> responses_;
  Time first_finished_ = kNever, next_check_ = kNever;
  std::optional<Listing> outcome_;
};

}  // namespace p2p::replica
