// ReplicaWorld: the product's planners, holders and requesters in virtual time. Disks, connections
// and downloads are modelled: a download takes its size over kRate, and needs a host that is up and
// has the data.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <queue>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

#include "base/random.h"
#include "replica/holder.h"
#include "replica/planner.h"
#include "replica/requester.h"

namespace p2p::sim {

struct ReplicaViolation : std::runtime_error {
  using std::runtime_error::runtime_error;
};

class ReplicaWorld {
 public:
  // Bytes a second of one download: four at once fill 1 Gbit/s.
  static constexpr double kRate = 30e6;

  struct Agent {
    std::string zone;
    std::uint64_t space = 0;
    std::set<ContentId> data = {};    // complete, as a replica or as cache
    std::set<ContentId> rotten = {};  // of `data`; nobody knows until it is rehashed
    replica::HolderState file = {};
    std::set<replica::RequestId> held = {};             // complete replicas
    std::unique_ptr<replica::Holder> holder = nullptr;  // null while it is down
    bool is_destroyed = false, is_disk_full = false;
    Duration clock_error = {}, uptime = {};  // the latter until `started`
    Time started = {};
  };

  ReplicaWorld(std::uint64_t seed, std::size_t planners, Duration grace);

  // The agent starts at once.
  std::size_t add_agent(const std::string& zone, std::uint64_t space);
  void stop_agent(std::size_t agent);
  void start_agent(std::size_t agent);
  // Stops it and erases its disk. Unless `for_good`, it may be started again.
  void wipe_agent(std::size_t agent, bool for_good);
  void set_space(std::size_t agent, std::uint64_t space);
  // Calls the agent's holder, if it is up.
  void control(std::size_t agent, const std::function<void(replica::Holder&)>& call);
  // A full disk fails all writes.
  void fill_disk(std::size_t agent, bool is_full) { agents_[agent].is_disk_full = is_full; }
  void rot(std::size_t agent, const ContentId& content) { agents_[agent].rotten.insert(content); }
  void scrub(std::size_t agent);
  // Adds a content to the agent's cache, as a fetch does.
  void cache(std::size_t agent, const ContentId& content);
  // Evicts all data that is no replica.
  void collect_garbage(std::size_t agent);
  void set_agent_clock(std::size_t agent, Duration error) { agents_[agent].clock_error = error; }
  void set_planner_clock(std::size_t planner, Duration error) {
    planners_[planner].clock_error = error;
  }
  // Stops it and erases its control state.
  void wipe_planner(std::size_t planner);
  void retire(std::size_t agent);
  void stop_planner(std::size_t planner);
  void start_planner(std::size_t planner);
  // While a link is cut, neither side hears anything, not even that the connection has closed.
  void cut(std::size_t agent, std::size_t planner);
  void repair_links();

  // Runs a requester, which serves the data until it ends. Returns a function that kills it.
  std::function<void()> request(const replica::Change& change,
                                std::function<void(const Result<replica::Tally>&)> done);
  void run_for(Duration time);

  Time now() const { return now_; }
  const std::vector<Agent>& agents() const { return agents_; }
  std::size_t planner_count() const { return planners_.size(); }
  const replica::Planner* planner(std::size_t index) const { return planners_[index].core.get(); }
  // The agents with a complete replica on disk, whether they are up or not.
  const std::set<std::size_t>& holders(const replica::RequestId& id) { return holders_[id]; }
  // The sum includes downloads that were cancelled.
  double bytes_moved() const { return bytes_moved_; }
  // Called when an agent has dropped a complete copy that was not withdrawn there.
  std::function<void(std::size_t agent, const replica::Request&)> on_release = nullptr;

 private:
  struct Event {
    Time at;
    std::uint64_t order;
    std::function<void()> run;
    bool operator>(const Event& other) const {
      return std::pair(at, order) > std::pair(other.at, other.order);
    }
  };
  struct Download {
    replica::RequestPtr request;
    Time since;
    bool has_source;
    std::uint64_t number;
  };
  // An agent's process, or a command.
  struct Process {
    replica::Client* client;
    std::optional<std::size_t> agent;
    std::function<void()> after_input;
    std::map<std::size_t, replica::SessionId> sessions = {};  // by planner
    std::map<replica::RequestId, Download> downloads = {};
    Time timer = kNever;
  };
  struct PlannerHost {
    std::unique_ptr<replica::Planner> core;
    Time timer = kNever;
    std::vector<replica::RequestPtr> file = {};
    Duration clock_error = {};
  };
  struct Session {
    std::uint64_t process;
    std::size_t planner;
    Duration latency;
    bool is_cut = false;
  };

  void after(Duration delay, std::function<void()> run);
  replica::Clock clock(Duration error) const;
  replica::Clock clock_of(std::size_t planner) const {
    return clock(planners_[planner].clock_error);
  }
  replica::HostClock clock_of(const Agent& agent) const;
  void erase_data(std::size_t agent, const ContentId& content);
  bool is_replica(std::size_t agent, const ContentId& content) const;
  std::uint64_t spawn(Process process, Duration first_connect);
  void end(std::uint64_t id);
  void connect(std::uint64_t id, std::size_t planner, Duration delay);
  void close(replica::SessionId id, Duration reconnect);
  void drain_process(std::uint64_t id);
  void drain_planner(std::size_t index);
  void drain_holder(std::uint64_t id);
  void start_download(std::uint64_t id, const replica::RequestPtr& request);
  void end_download(Process& process, const replica::RequestId& id);
  bool has_source(const ContentId& content) const;
  void set_held(std::size_t agent, const replica::RequestId& id, bool is_held);

  Random random_;
  const Duration grace_;
  Time now_;
  std::uint64_t next_number_ = 1;
  std::priority_queue<Event, std::vector<Event>, std::greater<>> events_;
  std::vector<Agent> agents_;
  std::vector<std::uint64_t> process_of_;  // by agent; 0: down
  std::vector<PlannerHost> planners_;
  std::map<std::uint64_t, Process> processes_;
  std::map<replica::SessionId, Session> sessions_;
  std::set<std::pair<std::size_t, std::size_t>> cuts_;
  std::map<ContentId, std::set<std::size_t>> stored_at_;
  std::multiset<ContentId> seeded_;
  std::map<replica::RequestId, std::set<std::size_t>> holders_;
  double bytes_moved_ = 0;
};

}  // namespace p2p::sim
