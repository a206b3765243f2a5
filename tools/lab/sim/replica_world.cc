#include "tools/lab/sim/replica_world.h"

#include <algorithm>
#include <utility>

namespace p2p::sim {
namespace {

using namespace replica;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr std::uint64_t kFirstUnixMs = 1'800'000'000'000;
constexpr Duration kSearchTime = seconds(30);
constexpr Duration kDiskTime = milliseconds(5);
constexpr Duration kLongestBackoff = seconds(20);
constexpr Duration kAckTimeout = seconds(10);

}  // namespace

ReplicaWorld::ReplicaWorld(std::uint64_t seed, std::size_t planners, Duration grace)
    : random_(seed), grace_(grace), planners_(planners) {
  for (std::size_t index = 0; index < planners; ++index) start_planner(index);
}

void ReplicaWorld::after(Duration delay, std::function<void()> run) {
  events_.push({now_ + delay, next_number_++, std::move(run)});
}

void ReplicaWorld::run_for(Duration time) {
  const Time until = now_ + time;
  while (!events_.empty() && events_.top().at <= until) {
    now_ = events_.top().at;
    const std::function<void()> run = events_.top().run;
    events_.pop();
    run();
  }
  now_ = until;
}

Clock ReplicaWorld::clock(Duration error) const {
  const auto elapsed = std::chrono::duration_cast<milliseconds>(now_.time_since_epoch() + error);
  return {now_, kFirstUnixMs + static_cast<std::uint64_t>(elapsed.count())};
}

HostClock ReplicaWorld::clock_of(const Agent& agent) const {
  return {clock(agent.clock_error).unix_time(),
          std::chrono::floor<seconds>(agent.uptime + (now_ - agent.started)).count()};
}

// ---- faults ----

std::size_t ReplicaWorld::add_agent(const std::string& zone, std::uint64_t space) {
  agents_.push_back({zone, space});
  process_of_.push_back(0);
  start_agent(agents_.size() - 1);
  return agents_.size() - 1;
}

void ReplicaWorld::start_agent(std::size_t index) {
  Agent& agent = agents_[index];
  if (agent.holder || agent.is_destroyed) return;
  Hello hello{
      {}, random_.next(), {"host" + std::to_string(index), "", agent.zone}, agent.space, grace_};
  put_u64(hello.host.bytes.data(), index);
  hello.version = "sim";
  hello.max_replicas = kMaxReplicasOfHost;
  agent.started = now_;
  agent.holder = std::make_unique<Holder>(hello, agent.file, now_, clock_of(agent));
  // A copy that was complete but not yet in the file is cache now, and the other way round.
  for (const RequestId& id : std::set(agent.held)) set_held(index, id, false);
  const std::uint64_t id = spawn({agent.holder.get(), index, nullptr}, milliseconds(10));
  processes_.at(id).after_input = [this, id] { drain_holder(id); };
  process_of_[index] = id;
  drain_process(id);
}

void ReplicaWorld::stop_agent(std::size_t index) {
  if (!agents_[index].holder) return;
  end(std::exchange(process_of_[index], 0));
  agents_[index].holder.reset();
  agents_[index].uptime += now_ - agents_[index].started;
}

void ReplicaWorld::wipe_agent(std::size_t index, bool for_good) {
  stop_agent(index);
  Agent& agent = agents_[index];
  for (const RequestId& id : std::set(agent.held)) set_held(index, id, false);
  for (const ContentId& content : std::exchange(agent.data, {})) stored_at_[content].erase(index);
  agent.rotten.clear();
  agent.file = {};
  agent.is_destroyed = for_good;
}

void ReplicaWorld::set_space(std::size_t index, std::uint64_t space) {
  agents_[index].space = space;
  control(index, [space](Holder& holder) { holder.set_space(space); });
}

void ReplicaWorld::control(std::size_t index, const std::function<void(Holder&)>& call) {
  if (!agents_[index].holder) return;
  call(*agents_[index].holder);
  drain_process(process_of_[index]);
}

void ReplicaWorld::erase_data(std::size_t index, const ContentId& content) {
  agents_[index].data.erase(content);
  agents_[index].rotten.erase(content);
  stored_at_[content].erase(index);
}

bool ReplicaWorld::is_replica(std::size_t index, const ContentId& content) const {
  return agents_[index].holder->footprint().requests_for(content) > 0;
}

void ReplicaWorld::scrub(std::size_t index) {
  control(index, [&](Holder& holder) {
    for (const ContentId& content : std::set(agents_[index].rotten)) {
      erase_data(index, content);
      for (const StoredRequest& each : holder.stored().requests) {
        if (each.request->content() != content) continue;
        set_held(index, each.request->id, false);
        holder.on_damaged(each.request->id);
      }
    }
  });
}

void ReplicaWorld::cache(std::size_t index, const ContentId& content) {
  agents_[index].data.insert(content);
  stored_at_[content].insert(index);
}

void ReplicaWorld::collect_garbage(std::size_t index) {
  if (!agents_[index].holder) return;
  for (const ContentId& content : std::set(agents_[index].data))
    if (!is_replica(index, content)) erase_data(index, content);
}

void ReplicaWorld::retire(std::size_t agent) {
  const Query query{.text = "host" + std::to_string(agent), .extra = Query::Extra::kRetire};
  for (std::size_t index = 0; index < planners_.size(); ++index) {
    if (!planners_[index].core) continue;
    const SessionId session = next_number_++;
    static_cast<void>(planners_[index].core->on_message(session, query, clock_of(index)));
    planners_[index].core->on_closed(session, clock_of(index));
    drain_planner(index);
  }
}

void ReplicaWorld::start_planner(std::size_t index) {
  PlannerHost& planner = planners_[index];
  if (!planner.core) planner.core = std::make_unique<Planner>(clock_of(index), planner.file);
}

void ReplicaWorld::wipe_planner(std::size_t index) {
  stop_planner(index);
  planners_[index].file.clear();
}

void ReplicaWorld::stop_planner(std::size_t index) {
  PlannerHost& planner = planners_[index];
  if (planner.core) planner.file = std::exchange(planner.core, nullptr)->requests();
  planner.timer = kNever;
  for (const auto& [id, session] : std::map(sessions_))
    if (session.planner == index)
      close(id, from_seconds(random_.unit() * to_seconds(kLongestBackoff)));
}

void ReplicaWorld::cut(std::size_t agent, std::size_t planner) {
  cuts_.emplace(agent, planner);
  if (process_of_[agent] == 0) return;
  const auto& own = processes_.at(process_of_[agent]).sessions;
  if (!own.contains(planner)) return;
  const SessionId id = own.at(planner);
  sessions_.at(id).is_cut = true;
  after(ping_interval(grace_) + kAckTimeout, [this, id] { close(id, seconds(1)); });
}

void ReplicaWorld::repair_links() { cuts_.clear(); }

// ---- processes and sessions ----

std::uint64_t ReplicaWorld::spawn(Process process, Duration first_connect) {
  const std::uint64_t id = next_number_++;
  processes_.emplace(id, std::move(process));
  for (std::size_t planner = 0; planner < planners_.size(); ++planner)
    connect(id, planner, first_connect);
  return id;
}

void ReplicaWorld::end(std::uint64_t id) {
  auto ended = processes_.extract(id);
  Process& process = ended.mapped();
  while (!process.downloads.empty()) end_download(process, process.downloads.begin()->first);
  for (const auto& [planner, session] : process.sessions) close(session, {});
}

void ReplicaWorld::connect(std::uint64_t id, std::size_t planner, Duration delay) {
  after(delay, [this, id, planner] {
    const auto found = processes_.find(id);
    if (found == processes_.end()) return;
    Process& process = found->second;
    if (!planners_[planner].core || (process.agent && cuts_.contains({*process.agent, planner})))
      return connect(id, planner,
                     from_seconds((0.5 + random_.unit() / 2) * to_seconds(kLongestBackoff)));
    const SessionId session = process.sessions[planner] = next_number_++;
    sessions_.emplace(session, Session{id, planner, from_seconds(0.0005 + 0.02 * random_.unit())});
    process.client->on_connected(session, now_);
    drain_process(id);
  });
}

void ReplicaWorld::close(SessionId id, Duration reconnect) {
  const auto closed = sessions_.extract(id);
  if (!closed) return;
  const Session session = closed.mapped();
  if (const auto& planner = planners_[session.planner].core; planner && !session.is_cut) {
    planner->on_closed(id, clock_of(session.planner));
    after({}, [this, index = session.planner] { drain_planner(index); });
  }
  const auto process = processes_.find(session.process);
  if (process == processes_.end()) return;
  process->second.sessions.erase(session.planner);
  process->second.client->on_closed(id, now_);
  connect(session.process, session.planner, reconnect);
  after({}, [this, number = session.process] { drain_process(number); });
}

void ReplicaWorld::drain_process(std::uint64_t id) {
  if (!processes_.contains(id)) return;
  std::function<void()>(processes_.at(id).after_input)();
  if (!processes_.contains(id)) return;
  Process& process = processes_.at(id);
  for (const auto& [index, session] : process.sessions)
    while (auto message = process.client->poll(session))
      after(sessions_.at(session).latency,
            [this, planner = index, from = session, sent = *std::move(message)] {
              const auto open = sessions_.find(from);
              if (open == sessions_.end() || open->second.is_cut) return;
              if (!planners_[planner].core->on_message(from, sent, clock_of(planner)))
                close(from, milliseconds(500));
              drain_planner(planner);
            });
  const Time due = std::max(process.client->next_timeout(), now_);
  if (due >= process.timer) return;
  process.timer = due;
  after(due - now_, [this, id, due] {
    const auto found = processes_.find(id);
    if (found == processes_.end() || found->second.timer != due) return;
    found->second.timer = kNever;
    found->second.client->on_timeout(now_);
    drain_process(id);
  });
}

void ReplicaWorld::drain_planner(std::size_t index) {
  PlannerHost& planner = planners_[index];
  if (!planner.core) return;
  for (auto ready = planner.core->take_ready(); !ready.empty();
       ready.merge(planner.core->take_ready()))
    for (const SessionId session = ready.extract(ready.begin()).value();
         auto message = planner.core->poll(session);) {
      const auto open = sessions_.find(session);
      if (open == sessions_.end()) continue;
      after(open->second.latency, [this, session, sent = std::move(*message)] {
        const auto still = sessions_.find(session);
        if (still == sessions_.end() || still->second.is_cut) return;
        const std::uint64_t id = still->second.process;
        processes_.at(id).client->on_message(session, sent, now_);
        drain_process(id);
      });
    }
  const Time next = planner.core->next_timeout();
  const Time due = next == kNever ? kNever : std::max(next, now_ + milliseconds(1));
  if (due >= planner.timer) return;
  planner.timer = due;
  after(due - now_, [this, index, due] {
    if (planners_[index].timer != due) return;
    planners_[index].timer = kNever;
    planners_[index].core->on_timeout(clock_of(index));
    drain_planner(index);
  });
}

std::function<void()> ReplicaWorld::request(const Change& change,
                                            std::function<void(const Result<Tally>&)> done) {
  const auto requester = std::make_shared<Requester>(change, now_);
  const std::vector<Item> items = change.request.items;
  for (const Item& item : items) seeded_.insert(item.content);
  const std::uint64_t id = spawn({requester.get(), std::nullopt, nullptr}, {});
  const auto kill = [this, id, items] {
    for (const Item& item : items) seeded_.erase(seeded_.find(item.content));
    end(id);
  };
  processes_.at(id).after_input = [requester, kill, done = std::move(done)] {
    if (!requester->outcome()) return;
    kill();
    done(*requester->outcome());
  };
  drain_process(id);
  return kill;
}

// ---- disks and downloads ----

void ReplicaWorld::drain_holder(std::uint64_t id) {
  Process& process = processes_.at(id);
  const std::size_t index = *process.agent;
  Holder& holder = *agents_[index].holder;
  holder.set_clock(clock_of(agents_[index]));
  while (const auto action = holder.poll_action()) {
    if (const auto* start = std::get_if<StartCopy>(&*action)) {
      if (start->verifies_after &&
          agents_[index].rotten.contains(start->request->items.front().content)) {
        after({}, [this, index] { scrub(index); });
        continue;
      }
      start_download(id, start->request);
    } else if (const auto* drop = std::get_if<DropCopy>(&*action)) {
      end_download(process, drop->id);
      const bool was_held = agents_[index].held.contains(drop->id);
      set_held(index, drop->id, false);
      if (!was_held || !on_release) continue;
      for (const StoredRequest& each : holder.stored().requests)
        if (each.request->id == drop->id && !each.request->is_withdrawn())
          on_release(index, *each.request);
    } else if (const auto* purge = std::get_if<Purge>(&*action)) {
      for (const Item& item : purge->request->items)
        if (!is_replica(index, item.content)) erase_data(index, item.content);
    } else {
      after(kDiskTime, [this, id, index, stored = holder.stored()] {
        if (!processes_.contains(id)) return;
        Agent& agent = agents_[index];
        if (!agent.is_disk_full) agent.file = stored;
        agent.holder->on_saved(agent.is_disk_full ? Error{ErrorCode::kDiskFull, "full"} : Status(),
                               now_);
        drain_process(id);
      });
    }
  }
}

void ReplicaWorld::start_download(std::uint64_t id, const RequestPtr& request) {
  Process& process = processes_.at(id);
  const std::size_t index = *process.agent;
  const ContentId content = request->items.front().content;
  if (agents_[index].data.contains(content)) {
    set_held(index, request->id, true);
    return agents_[index].holder->on_complete(request->id);
  }
  if (process.downloads.contains(request->id)) return;
  const Download download{request, now_, has_source(content), next_number_++};
  process.downloads.emplace(request->id, download);
  const Duration time = download.has_source
                            ? from_seconds(static_cast<double>(request->bytes()) / kRate)
                            : kSearchTime;
  after(time, [this, id, index, content, download] {
    const RequestId& key = download.request->id;
    const auto found = processes_.find(id);
    if (found == processes_.end()) return;
    const auto running = found->second.downloads.find(key);
    if (running == found->second.downloads.end() || running->second.number != download.number)
      return;
    end_download(found->second, key);
    if (!has_source(content)) {
      agents_[index].holder->on_failed(key, {ErrorCode::kUnreachable, "no peer has it"}, now_);
    } else if (agents_[index].is_disk_full) {
      agents_[index].holder->on_failed(key, {ErrorCode::kDiskFull, "full"}, now_);
    } else {
      if (download.has_source) cache(index, content);
      start_download(id, download.request);
    }
    drain_process(id);
  });
}

void ReplicaWorld::end_download(Process& process, const RequestId& id) {
  const auto ended = process.downloads.extract(id);
  if (!ended || !ended.mapped().has_source) return;
  bytes_moved_ += std::min(static_cast<double>(ended.mapped().request->bytes()),
                           to_seconds(now_ - ended.mapped().since) * kRate);
}

bool ReplicaWorld::has_source(const ContentId& content) const {
  const auto stored = stored_at_.find(content);
  const auto is_up = [&](std::size_t agent) {
    return agents_[agent].holder && !agents_[agent].rotten.contains(content);
  };
  return seeded_.contains(content) ||
         (stored != stored_at_.end() && std::ranges::any_of(stored->second, is_up));
}

void ReplicaWorld::set_held(std::size_t agent, const RequestId& id, bool is_held) {
  if (is_held) {
    agents_[agent].held.insert(id);
    holders_[id].insert(agent);
  } else {
    holders_[id].erase(agent);
    agents_[agent].held.erase(id);
  }
}

}  // namespace p2p::sim
