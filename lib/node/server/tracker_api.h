// TrackerApi: what a tracker's page asks for, as JSON: all swarms, one of them, and the names that
// hosts follow. Asking is looking: the peers of what is shown are asked to report
// (tracker/owner.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/id.h"
#include "base/time.h"
#include "node/node.h"
#include "tracker/name_table.h"
#include "tracker/swarm_history.h"
#include "tracker/swarm_view.h"

namespace p2p::node {

inline constexpr std::size_t kMaxNamePoints = 200;
// Names that are shown, and whose past is.
inline constexpr std::size_t kMaxShownNames = 50;

struct NamePoint {
  Time at;
  std::map<std::uint64_t, std::size_t> hosts;  // that run each release
  bool operator==(const NamePoint&) const = default;
};

// Of a release.
std::size_t running_hosts(const tracker::NameView::Hosts& hosts);

// NameHistories: how many hosts ran which release of a name at which time, for the tracker's page.
// Bounded: the more often that changed, the further the points are apart. Plain data, with a clock
// passed in.
class NameHistories {
 public:
  // What is not among `views` any more is forgotten.
  void add(const std::vector<tracker::NameView>& views, Time now);
  // In order of time; each holds until the next.
  const std::vector<NamePoint>& points(const SwarmId& name) const;

 private:
  std::map<SwarmId, std::vector<NamePoint>> histories_;
};

// Swarms that the list shows: those with most peers that fetch, then with most peers.
inline constexpr std::size_t kMaxListedSwarms = 200;
// Further swarms, up to this number in all, are given with only their names and sizes.
inline constexpr std::size_t kMaxLabelledSwarms = 2000;
// Of a tracker's swarms so many are looked at to choose from.
inline constexpr std::size_t kMaxSwarmsToChoose = 20'000;
// Points of a curve in the list.
inline constexpr std::size_t kListedPoints = 30;
// The list is made anew so often, however many ask.
inline constexpr Duration kListKept = std::chrono::milliseconds(500);

class TrackerApi {
 public:
  // Of a node that answers announces, which must outlive it.
  TrackerApi(net::Loop& loop, Node& node);

  std::string swarms();
  // `hex` names the swarm; nothing where nobody is in it.
  std::optional<std::string> swarm(std::string_view hex);
  // Those whose followers tell how they stand, which they do where the cluster has a key.
  std::string names() const;

 private:
  // A swarm's content, as its peers have last reported it.
  struct Label {
    std::string name;
    std::uint64_t bytes = 0;
    std::uint32_t chunks = 0;
    Time asked = Time::min();
    std::uint32_t added = 0;
  };

  std::vector<tracker::SwarmSummary> choose() const;
  tracker::SwarmView labelled_view(const tracker::SwarmSummary& summary, Time now);
  void ask_for_reports(const std::vector<tracker::SwarmSummary>& chosen, Time now);
  void sample();

  Node& node_;
  tracker::SwarmHistories histories_;
  std::vector<tracker::NameView> names_;  // as they were sampled last
  NameHistories name_histories_;
  std::map<SwarmId, Label> labels_;  // of the chosen swarms
  Time next_idle_round_ = Time::min();
  std::string list_;
  Time listed_ = Time::min();
  net::Timer timer_;
};

}  // namespace p2p::node
