#include "tools/lab/sim/replica_scenarios.h"

#include <algorithm>
#include <cmath>
#include <cstdio>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "tools/lab/sim/replica_world.h"

namespace p2p::sim {
namespace {

using replica::Change;
using replica::RequestId;
using std::chrono::minutes;
using std::chrono::seconds;

constexpr std::uint64_t kAmpleSpace = 1024 * kGiB;

Change change_for(std::size_t number, std::uint64_t bytes, std::uint32_t copies) {
  ContentId content;
  put_u64(content.bytes.data(), mixed(number + 1));
  Change change{{.id = replica::request_id(content),
                 .copies = copies,
                 .name = absl::StrCat("content", number),
                 .items = {{content, bytes}}}};
  change.waits = change.is_only_source = true;
  return change;
}

void require_that(bool condition, const std::string& what) {
  if (!condition) throw ReplicaViolation(what);
}

class Churn {
 public:
  Churn(std::uint64_t seed, std::size_t agents, std::size_t contents)
      : random_(seed), world_(seed, 2, replica::kDefaultGrace) {
    for (std::size_t i = 0; i < agents; ++i)
      world_.add_agent(absl::StrCat("zone", i % kZones), kAmpleSpace);
    world_.run_for(seconds(1));
    for (std::size_t i = 0; i < contents; ++i) {
      // From 1 MiB to 4 GiB, as many of each order of magnitude.
      const auto bytes = static_cast<std::uint64_t>(kMiB * std::exp2(12 * random_.unit()));
      Change change = change_for(i, bytes, kCopies);
      sizes_[change.request.id] = bytes;
      world_.request(change, [](const Result<replica::Tally>& done) {
        if (!done) throw ReplicaViolation(done.error().message);
      });
      world_.run_for(std::chrono::milliseconds(20));
    }
    repair();
    world_.on_release = [this](std::size_t, const replica::Request& request) {
      require_that(world_.holders(request.id).size() >= kCopies, "a copy was dropped too early");
    };
  }

  ChurnFigures run() {
    ChurnFigures figures;
    const std::size_t agents = world_.agents().size();
    for (const ReplicaWorld::Agent& agent : world_.agents())
      figures.fullest_over_mean =
          std::max(figures.fullest_over_mean, static_cast<double>(agent.held.size() * agents) /
                                                  static_cast<double>(kCopies * sizes_.size()));
    figures.replacing_ratio = measure([&] {
      for (std::size_t i = 0; i < agents / 10; ++i) {
        const std::size_t victim = 10 * i + random_.below(10);
        destroy(victim);
        world_.run_for(minutes(1));
        world_.add_agent(std::string(world_.agents()[victim].zone), kAmpleSpace);
        world_.run_for(replica::kDefaultGrace);
      }
    });
    const Time before = world_.now();
    figures.zone_loss_ratio = measure([&] {
      for (std::size_t agent = 0; agent < world_.agents().size(); ++agent)
        if (world_.agents()[agent].zone == "zone0") destroy(agent);
    });
    figures.zone_repair_seconds = to_seconds(world_.now() - before);
    for (const auto& [id, bytes] : sizes_) {
      std::set<std::string> zones;
      for (const std::size_t agent : world_.holders(id)) zones.insert(world_.agents()[agent].zone);
      figures.lost += zones.empty();
      require_that(zones.empty() || zones.size() == kCopies, "copies are missing, or share a zone");
    }
    return figures;
  }

 private:
  static constexpr std::size_t kZones = 5;
  static constexpr std::uint32_t kCopies = 3;

  // Half of the hosts go as in a power cut, which the planners notice only by their silence.
  void destroy(std::size_t agent) {
    for (const RequestId& id : world_.agents()[agent].held)
      necessary_ += static_cast<double>(sizes_.at(id));
    if (random_.chance(0.5))
      for (std::size_t planner = 0; planner < world_.planner_count(); ++planner)
        world_.cut(agent, planner);
    world_.wipe_agent(agent, true);
  }

  void repair() {
    const auto is_whole = [&](const auto& each) {
      return world_.holders(each.first).size() == kCopies;
    };
    for (const Time until = world_.now() + minutes(60);
         world_.now() < until && !std::ranges::all_of(sizes_, is_whole);)
      world_.run_for(seconds(1));
  }

  double measure(const std::function<void()>& faults) {
    const double before = world_.bytes_moved();
    necessary_ = 0;
    faults();
    repair();
    return (world_.bytes_moved() - before) / necessary_;
  }

  Random random_;
  ReplicaWorld world_;
  std::map<RequestId, std::uint64_t> sizes_;
  double necessary_ = 0;
};

class History {
 public:
  History(std::uint64_t seed, bool traces)
      : random_(seed),
        traces_(traces),
        zones_(1 + random_.below(3)),
        world_(seed, 1 + random_.below(3), kGrace) {
    for (std::uint64_t count = 4 + random_.below(8); count > 0; --count) add_agent();
    world_.on_release = [this](std::size_t agent, const replica::Request& request) {
      check_release(agent, request);
    };
  }

  std::size_t run() {
    for (int step = 0; step < kSteps; ++step) {
      take_step();
      world_.run_for(from_seconds(std::exp2(12 * random_.unit() - 5)));
    }
    heal();
    check_copies();
    const double moved = world_.bytes_moved();
    restart_all();
    heal();
    require_that(world_.bytes_moved() == moved, "a restart of everything has moved data");
    check_copies();
    return confirmed_.size();
  }

 private:
  static constexpr int kSteps = 40;
  static constexpr std::size_t kContents = 5;
  static constexpr Duration kGrace = seconds(60);

  void trace(const std::string& text) const {
    if (traces_)
      std::printf("%9.2f %s\n", to_seconds(world_.now().time_since_epoch()), text.c_str());
  }

  void add_agent() {
    const std::string zone = absl::StrCat("zone", random_.below(zones_));
    trace(absl::StrCat("add agent ", world_.add_agent(zone, kAmpleSpace), " in ", zone));
  }

  void take_step() {
    const std::size_t agent = random_.below(world_.agents().size());
    const std::size_t planner = random_.below(world_.planner_count());
    const auto step = [&](const char* name, auto action) {
      trace(absl::StrCat(name, " (agent ", agent, ", planner ", planner, ")"));
      action();
    };
    const std::uint64_t draw = random_.below(100);
    if (draw < 25) return request();
    if (draw < 40) return step("stop agent", [&] { world_.stop_agent(agent); });
    if (draw < 60) return step("start agent", [&] { world_.start_agent(agent); });
    if (draw < 66) return step("stop planner", [&] { world_.wipe_planner(planner); });
    if (draw < 78) return step("start planner", [&] { world_.start_planner(planner); });
    if (draw < 85) return step("cut", [&] { world_.cut(agent, planner); });
    if (draw < 88) return step("mend links", [&] { world_.repair_links(); });
    if (draw < 91) return step("restart all", [&] { restart_all(); });
    if (draw < 94) return add_agent();
    if (draw < 97)
      return step("change space", [&] { world_.set_space(agent, random_.below(3) * kGiB); });
    step("lose a disk", [&] { lose_disk(agent); });
  }

  void request() {
    const std::size_t number = random_.below(kContents);
    const std::uint32_t choices[] = {0, 0, 2, 2, 3, 4, replica::kAllHosts};
    Change change = change_for(number, (number + 1) * 100 * kMiB, choices[random_.below(7)]);
    if (change.request.copies != 0 && random_.chance(0.15)) change.request.zone = "zone0";
    change.timeout = minutes(3);
    trace(absl::StrCat("request ", change.request.copies, " of ", change.request.name, " ",
                       change.request.zone));
    confirmed_.erase(change.request.id);
    bool has_ended = false;
    world_.request(change, [&](const Result<replica::Tally>& done) {
      has_ended = true;
      trace(done ? "done" : done.error().message);
      if (done) confirmed_[change.request.id] = *done->request;
    });
    for (const Time until = world_.now() + minutes(4); !has_ended; world_.run_for(seconds(1)))
      require_that(world_.now() < until, "a request has outlived its timeout");
  }

  // Only a healthy cluster loses a disk, and only data with a second copy is expected to survive.
  void lose_disk(std::size_t agent) {
    heal();
    std::erase_if(confirmed_, [&](const auto& each) {
      return !each.second.is_withdrawn() && world_.holders(each.first).size() < 2;
    });
    world_.wipe_agent(agent, random_.chance(0.5));
    if (world_.agents()[agent].is_destroyed) add_agent();
  }

  void restart_all() {
    for (std::size_t agent = 0; agent < world_.agents().size(); ++agent) world_.stop_agent(agent);
    for (std::size_t planner = 0; planner < world_.planner_count(); ++planner) {
      world_.wipe_planner(planner);
      world_.start_planner(planner);
    }
    for (std::size_t agent = 0; agent < world_.agents().size(); ++agent) {
      world_.start_agent(agent);
      world_.run_for(from_seconds(random_.unit()));
    }
  }

  void heal() {
    trace("heal");
    world_.repair_links();
    for (std::size_t planner = 0; planner < world_.planner_count(); ++planner)
      world_.start_planner(planner);
    for (std::size_t agent = 0; agent < world_.agents().size(); ++agent) {
      world_.set_space(agent, kAmpleSpace);
      world_.start_agent(agent);
    }
    world_.run_for(replica::kLastCopyRetry + 3 * kGrace);
  }

  void check_release(std::size_t agent, const replica::Request& request) {
    const std::size_t left = world_.holders(request.id).size();
    trace(absl::StrCat("agent ", agent, " drops ", request.name, "; ", left, " left"));
    const auto confirmed = confirmed_.find(request.id);
    if (confirmed == confirmed_.end() || confirmed->second != request) return;
    require_that(left >= (request.is_for_all() ? 1 : request.copies),
                 request.name + ": a copy was dropped before its replacement was complete");
  }

  void check_copies() {
    for (const auto& [id, request] : confirmed_) {
      std::map<std::string, std::size_t> hosts, copies;
      std::size_t eligible = 0, held = 0;
      for (const ReplicaWorld::Agent& agent : world_.agents()) {
        if (agent.is_destroyed || (!request.zone.empty() && agent.zone != request.zone)) continue;
        ++eligible;
        ++hosts[agent.zone];
        held += agent.held.contains(id);
        copies[agent.zone] += agent.held.contains(id);
      }
      const std::size_t wanted = std::min<std::size_t>(request.copies, eligible);
      const bool may_keep_others =
          wanted < request.copies && (!request.is_for_all() || wanted == 0);
      require_that(
          held == wanted && (may_keep_others || world_.holders(id).size() == wanted),
          absl::StrCat(request.name, " has ", world_.holders(id).size(), " copies, not ", wanted));
      for (const auto& [zone, count] : copies)
        for (const auto& [other, other_count] : copies)
          require_that(count < other_count + 2 || other_count == hosts[other],
                       request.name + " is not spread over the zones");
    }
  }

  Random random_;
  const bool traces_;
  const std::uint64_t zones_;
  ReplicaWorld world_;
  std::map<RequestId, replica::Request> confirmed_;
};

}  // namespace

ChurnFigures run_replica_churn(std::uint64_t seed, std::size_t agents, std::size_t contents) {
  return Churn(seed, agents, contents).run();
}

std::size_t run_replica_history(std::uint64_t seed, bool traces) {
  return History(seed, traces).run();
}

}  // namespace p2p::sim
