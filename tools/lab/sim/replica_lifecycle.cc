#include "tools/lab/sim/replica_lifecycle.h"

#include <algorithm>
#include <cmath>
#include <cstdio>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "tools/lab/sim/replica_world.h"

namespace p2p::sim {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;

// What the operators were promised, from the outcomes of their commands alone.
struct Promises {
  using Key = std::pair<std::size_t, std::size_t>;  // content, owner
  struct Reference {
    std::uint32_t copies = 0;
    Time until = kNever;
  };
  std::map<Key, Reference> references;
  std::set<Key> in_doubt;  // their last command has failed
  std::set<std::size_t> purged;

  std::uint32_t copies_of(std::size_t content, Time now) const {
    std::uint32_t most = 0;
    for (const auto& [key, reference] : references)
      if (key.first == content && now < reference.until) most = std::max(most, reference.copies);
    return most;
  }
  bool is_in_doubt(std::size_t content) const {
    return std::ranges::count(in_doubt, content, &Key::first) > 0;
  }
};

class Lifecycle {
 public:
  Lifecycle(std::uint64_t seed, bool traces)
      : random_(seed),
        traces_(traces),
        zones_(1 + random_.below(3)),
        world_(seed, 1 + random_.below(3), replica::kDefaultGrace) {
    for (std::uint64_t count = 4 + random_.below(4); count > 0; --count) add_host();
  }

  std::size_t run() {
    for (int step = 0; step < kSteps; ++step) {
      take_step();
      pass(from_seconds(std::exp2(10 * random_.unit() - 4)));
    }
    heal();
    for (const std::size_t host : hosts_) world_.scrub(host);
    pass(2 * replica::kLastCopyRetry + 3 * kShortLife);
    for (std::size_t content = 0; content < kContents; ++content) check_end(content);
    return promises_.references.size();
  }

 private:
  static constexpr int kSteps = 25;
  static constexpr std::size_t kContents = 4, kOwners = 3;
  static constexpr Duration kShortLife = minutes(10), kLongLife = hours(24 * 30),
                            kYear = hours(24 * 365);
  static constexpr Duration kStopTimeout = seconds(25);

  static ContentId id_of(std::size_t content) {
    ContentId id;
    put_u64(id.bytes.data(), mixed(content + 1));
    return id;
  }

  void trace(const std::string& text) const {
    if (traces_)
      std::printf("%9.2f %s\n", to_seconds(world_.now().time_since_epoch()), text.c_str());
  }
  static void require(bool condition, std::size_t content, const char* what) {
    if (!condition) throw ReplicaViolation(absl::StrCat("content", content, " ", what));
  }

  const ReplicaWorld::Agent& agent(std::size_t host) const { return world_.agents()[host]; }
  bool is_intact_on(std::size_t host, std::size_t content) const {
    return agent(host).data.contains(id_of(content)) &&
           !agent(host).rotten.contains(id_of(content));
  }
  std::size_t intact_copies(std::size_t content) const {
    return static_cast<std::size_t>(std::ranges::count_if(
        hosts_, [&](std::size_t host) { return is_intact_on(host, content); }));
  }
  bool is_kept(std::size_t content) const { return promises_.copies_of(content, world_.now()) > 0; }

  // A cache may be emptied at any moment, so it saves no content.
  void pass(Duration time) {
    for (const Time until = world_.now() + time; world_.now() < until;) {
      world_.run_for(std::min<Duration>(until - world_.now(), seconds(20)));
      for (std::size_t content = 0; content < kContents; ++content)
        require(!is_kept(content) || intact_copies(content) > 0, content,
                "has a reference, and no intact copy");
      for (const std::size_t host : hosts_)
        if (host != hosts_.front()) world_.collect_garbage(host);
    }
  }

  void take_step() {
    const std::size_t host = hosts_[random_.below(hosts_.size())];
    const std::size_t planner = random_.below(world_.planner_count());
    const std::size_t content = random_.below(kContents);
    const auto step = [&](const char* name, auto action) {
      trace(absl::StrCat(name, " (host ", host, ", planner ", planner, ", content ", content, ")"));
      action();
    };
    const Duration error = random_.chance(0.7) ? kYear : -kYear;
    const std::uint64_t draw = random_.below(100);
    if (draw < 34) return command(content);
    if (draw < 42) return step("replace hosts", [&] { replace_hosts(); });
    if (draw < 50) return step("drain", [&] { drain(host); });
    if (draw < 54) return step("lose and retire", [&] { lose(host); });
    if (draw < 61) return step("cut the power", [&] { cut_power(); });
    if (draw < 68) return step("rot", [&] { rot(content); });
    if (draw < 75) return step("fill disk", [&] { world_.fill_disk(host, true); });
    if (draw < 81) return step("set a clock", [&] { set_clock(planner, host, error); });
    if (draw < 87) return step("stop host", [&] { world_.stop_agent(host); });
    if (draw < 90) return step("wipe planner", [&] { world_.wipe_planner(planner); });
    if (draw < 94) return step("fetch", [&] { fetch(content); });
    heal();
  }

  void command(std::size_t content) {
    const std::size_t owner = random_.below(kOwners);
    const auto copies = static_cast<std::uint32_t>(random_.below(4));
    const bool purges = copies == 0 && owner == 0 && random_.chance(0.6);
    const ContentId id = id_of(content);
    replica::Change change{{.id = owner == 0 ? replica::request_id(id)
                                             : replica::request_id(id, std::to_string(owner)),
                            .copies = copies,
                            .purges = purges,
                            .name = absl::StrCat("content", content),
                            .items = {{id, (content + 1) * 20 * kMiB}}}};
    if (copies > 0 && random_.chance(0.4))
      change.lifetime = random_.chance(0.5) ? kShortLife : kLongLife;
    change.waits = change.is_only_source = copies > 0;
    change.timeout = minutes(2);
    trace(absl::StrCat("owner ", owner, " asks for ", copies, " of content ", content,
                       purges ? ", purged" : "", " for ", format_duration(change.lifetime)));
    const Promises::Key key(content, owner);
    const Time began = world_.now();
    std::optional<bool> has_succeeded;
    world_.request(change, [&](const Result<replica::Tally>& done) {
      trace(done ? "done" : done.error().message);
      has_succeeded = done.has_value();
    });
    for (std::size_t each = 0; each < kOwners; ++each)
      if ((each == owner || purges) && promises_.references.erase({content, each}) > 0)
        promises_.in_doubt.emplace(content, each);
    promises_.in_doubt.insert(key);
    promises_.purged.erase(content);
    while (!has_succeeded) pass(seconds(1));
    // A request that is made by a wrong clock may last longer, but not shorter.
    if (*has_succeeded && !has_wrong_clock_ && is_healthy())
      std::erase_if(promises_.in_doubt, [&](const auto& each) {
        return each == key || (purges && each.first == content);
      });
    if (!*has_succeeded) return;
    if (copies > 0)
      promises_.references[key] = {
          copies, change.lifetime == Duration::zero() ? kNever : began + change.lifetime};
    if (purges && !promises_.is_in_doubt(content)) promises_.purged.insert(content);
  }

  // A planner that is down, or has just lost its state, may not know every reference.
  bool is_healthy() const {
    for (std::size_t planner = 0; planner < world_.planner_count(); ++planner)
      if (world_.planner(planner) == nullptr) return false;
    return true;
  }

  void add_host() {
    hosts_.push_back(world_.add_agent(absl::StrCat("zone", random_.below(zones_)), 100 * kGiB));
  }
  void discard(std::size_t host) {
    trace(absl::StrCat("discard host ", host));
    world_.wipe_agent(host, true);
    std::erase(hosts_, host);
  }

  // SIGTERM does not wait for a rehash, so this starts from sound disks.
  void replace_hosts() {
    heal();
    for (const std::size_t host : hosts_) world_.scrub(host);
    pass(replica::kLastCopyRetry + minutes(1));
    for (const std::size_t host : std::vector(hosts_)) {
      add_host();
      pass(seconds(1));
      world_.control(host, [](replica::Holder& holder) { holder.set_stopping(); });
      for (const Time until = world_.now() + kStopTimeout; world_.now() < until;
           pass(std::chrono::milliseconds(100)))
        if (const auto left = agent(host).holder->handover(); left && left->moving == 0) break;
      discard(host);
      pass(seconds(random_.chance(0.5) ? 10 : 0));
    }
  }

  // Whatever else is broken, the host is discarded as soon as the command succeeds.
  void drain(std::size_t host) {
    world_.start_agent(host);
    world_.control(host, [](replica::Holder& holder) { holder.set_draining(true); });
    for (const Time until = world_.now() + minutes(1); world_.now() < until; pass(seconds(1))) {
      if (agent(host).holder->handover().value_or(replica::Handover{1}).remaining > 0) continue;
      discard(host);
      return add_host();
    }
    world_.control(host, [](replica::Holder& holder) { holder.set_draining(false); });
  }

  // A fault must leave an intact copy that p2p has not released already.
  bool can_lose(std::size_t host, std::size_t content) const {
    return !is_kept(content) || std::ranges::any_of(hosts_, [&](std::size_t other) {
      return other != host && is_intact_on(other, content) &&
             agent(other).holder->footprint().requests_for(id_of(content)) > 0;
    });
  }

  // The remaining copy may be that of a reference that is about to end, so p2p gets time to repair.
  void lose(std::size_t host) {
    settle();
    for (std::size_t content = 0; content < kContents; ++content)
      if (!can_lose(host, content) || (is_kept(content) && has_expiring(content))) return;
    discard(host);
    add_host();
    pass(seconds(1));
    world_.retire(host);
    pass(minutes(1));
  }

  bool has_expiring(std::size_t content) const {
    return promises_.is_in_doubt(content) ||
           std::ranges::any_of(promises_.references, [&](const auto& each) {
             return each.first.first == content && each.second.until < world_.now() + kShortLife;
           });
  }

  // Only a content with one reference rots, since each is promised only its own copies.
  void rot(std::size_t content) {
    settle();
    const auto is_its = [&](const auto& each) { return each.first.first == content; };
    for (const std::size_t host : hosts_)
      if (is_intact_on(host, content) && can_lose(host, content) &&
          !promises_.is_in_doubt(content) &&
          std::ranges::count_if(promises_.references, is_its) == 1 && random_.chance(0.5))
        return world_.rot(host, id_of(content));
  }

  // The first host's cache is never emptied.
  void fetch(std::size_t content) {
    if (is_kept(content) && agent(hosts_.front()).holder && world_.now() > last_heal_ + minutes(1))
      world_.cache(hosts_.front(), id_of(content));
  }

  // One machine has the wrong time: a tracker, and perhaps the agent beside it.
  void set_clock(std::size_t planner, std::size_t host, Duration error) {
    if (std::exchange(has_wrong_clock_, true)) return;
    world_.stop_planner(planner);
    world_.set_planner_clock(planner, error);
    world_.start_planner(planner);
    if (random_.chance(0.5)) world_.set_agent_clock(host, error);
  }

  void cut_power() {
    std::vector<std::function<void()>> starts;
    for (const std::size_t host : hosts_) {
      world_.stop_agent(host);
      starts.emplace_back([this, host] { world_.start_agent(host); });
    }
    for (std::size_t planner = 0; planner < world_.planner_count(); ++planner) {
      world_.stop_planner(planner);
      starts.emplace_back([this, planner] { world_.start_planner(planner); });
    }
    while (!starts.empty()) {
      std::swap(starts[random_.below(starts.size())], starts.back());
      starts.back()();
      starts.pop_back();
      pass(from_seconds(std::exp2(12 * random_.unit() - 3)));
    }
  }

  void heal() {
    trace("heal");
    has_wrong_clock_ = false;
    last_heal_ = world_.now();
    for (std::size_t planner = 0; planner < world_.planner_count(); ++planner) {
      world_.set_planner_clock(planner, {});
      world_.start_planner(planner);
    }
    for (const std::size_t host : hosts_) {
      world_.set_agent_clock(host, {});
      world_.fill_disk(host, false);
      world_.start_agent(host);
    }
  }

  void settle() {
    heal();
    pass(replica::kLastCopyRetry + minutes(2));
  }

  void check_end(std::size_t content) const {
    const auto replicas =
        static_cast<std::size_t>(std::ranges::count_if(hosts_, [&](std::size_t host) {
          return agent(host).holder->footprint().requests_for(id_of(content)) > 0 &&
                 is_intact_on(host, content);
        }));
    require(replicas >= promises_.copies_of(content, world_.now()), content,
            "has fewer copies than a reference asks for");
    if (is_kept(content) || promises_.is_in_doubt(content)) return;
    require(replicas == 0, content, "is a replica without a reference");
    require(!promises_.purged.contains(content) || intact_copies(content) == 0, content,
            "was purged, and is still on a host");
  }

  Random random_;
  const bool traces_;
  const std::uint64_t zones_;
  ReplicaWorld world_;
  std::vector<std::size_t> hosts_;  // that are not discarded
  Promises promises_;
  bool has_wrong_clock_ = false;
  Time last_heal_;
};

}  // namespace

std::size_t run_replica_lifecycle(std::uint64_t seed, bool traces) {
  return Lifecycle(seed, traces).run();
}

}  // namespace p2p::sim
