// RepeatsExchange: gets a content's list of identical files (content/repeats.h) from the
// neighbours, and gives it to them; sans-IO. A complete peer makes the list when it is first asked.
// Other peers pass on the one that they got.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <variant>

#include "peer/swarm_types.h"

namespace p2p::peer {

// A neighbour without a list may get one, so it is asked again after this.
inline constexpr Duration kRepeatsRetry = std::chrono::milliseconds(50);
// How long to wait for a list whose maker has to open this many files.
Duration repeats_timeout(std::size_t files);

// Answered by on_found().
struct FindRepeats {};
// RepeatsExchange::list() has the list. Once.
struct RepeatsReceived {};
// The timeout has passed, though a list may still be received. At most once.
struct RepeatsOverdue {};
using RepeatsAction = std::variant<SendMessage, FindRepeats, RepeatsReceived, RepeatsOverdue>;

class RepeatsExchange {
 public:
  // The timeout begins with the first request. After it, each neighbour is asked only once.
  void want(Duration timeout, Time now);
  // All chunks are here. A list that has proved wrong is made anew when it is next requested.
  void set_complete(bool was_list_wrong);

  // Both sides have sent Chunks.
  void on_ready(ConnectionId connection, bool is_complete, Time now);
  void on_disconnected(ConnectionId connection, Time now);
  // Both ignore a neighbour that is not ready. A connection is sent the list only once.
  void on_request(ConnectionId connection);
  void on_response(ConnectionId connection, const Repeats& response, Time now);
  void on_found(RepeatList list);

  const std::optional<RepeatList>& list() const { return list_; }

  Time next_timeout() const { return wake_at_; }
  void on_timeout(Time now) { advance(now); }
  std::optional<RepeatsAction> poll_action();

 private:
  struct Neighbour {
    bool is_complete;
    bool was_asked = false, owes_response = false;
    Time not_before = Time::min();
    bool awaits_list = false, has_list = false;  // ours
  };
  void advance(Time now);
  void ask_next(Time now);
  void respond(ConnectionId connection, Neighbour& neighbour);

  std::map<ConnectionId, Neighbour> neighbours_;
  std::optional<RepeatList> list_;
  bool is_complete_ = false, is_finding_ = false;
  bool wants_ = false;
  std::optional<ConnectionId> asked_;
  Duration timeout_{};
  Time deadline_ = kNever, wake_at_ = kNever;
  bool is_past_deadline_ = false;
  std::deque<RepeatsAction> actions_;
};

}  // namespace p2p::peer
