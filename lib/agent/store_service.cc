#include "agent/store_service.h"

#include <unistd.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "agent/responses.h"
#include "agent/service_status.h"
#include "base/redact.h"
#include "engine/cache/store_suspects.h"
#include "engine/seed/seeder.h"
#include "origin/environment.h"

namespace p2p::agent {
namespace {

using engine::LocalEngine;

// The flags about the network that the agent has a value for, so that a command knows which
// variables of its host are the agent's.
std::vector<std::string> settings_of(const engine::NetworkConfig& config) {
  std::vector<std::string> settings = {"listen"};
  const auto add = [&](const char* flag, bool has) {
    if (has) settings.push_back(flag);
  };
  add("advertise", !config.advertised.empty());
  add("cluster-key", !config.cluster_keys.empty());
  add("trust-peers", config.trusts_peers);
  add("gossip", config.gossip.has_value());
  add("join", config.gossip.has_value());
  add("up-limit", config.limits.up > 0);
  add("down-limit", config.limits.down > 0);
  add("peer-up-limit", config.limits.peer_up > 0);
  add("peer-down-limit", config.limits.peer_down > 0);
  return settings;
}

StatusDetails details_of(const LocalEngine& engine) {
  const auto [contents, complete, fetching] = engine.totals();
  const node::PayloadBytes payload = engine.network().node().payload();
  return {.stored_bytes = engine.stored_bytes(),
          .max_bytes = engine.limits().max_bytes,
          .contents = contents,
          .complete = complete,
          .fetching = fetching,
          .max_idle_seconds = engine.limits().max_idle_seconds,
          .addresses = engine.network().addresses(),
          .received_bytes = payload.received,
          .sent_bytes = payload.sent,
          .origin_bytes = engine.counters().origin_bytes,
          .older_bytes = engine.counters().older_bytes,
          .disk_bytes = engine.disk_bytes(),
          .rate_limits = {engine.network().config().limits}};
}

Status on_status(LocalEngine& engine, const StatusRequest& request, const Tell& tell) {
  const engine::NetworkConfig& config = engine.network().config();
  AgentStatus status{.services = service_rows(engine.network().node()),
                     .zone = config.zone,
                     .store = engine.store_folder(),
                     .key_file_problem = redact_secrets(engine.network().key_file_problem()),
                     .pid = getpid(),
                     .stopping = engine.stopping(),
                     .settings = settings_of(config)};
  status.trackers = config.trackers;
  status.lacks_proxy = !origin::has_proxy_variable();
  for (const Secret& key : config.cluster_keys.secrets())
    status.key_hints.push_back(hint_text(key_hint_of(key)));
  if (config.gossip) {
    status.join = config.gossip->join;
    if (const auto own = engine.network().link_of({}).members; !own.empty())
      status.gossip = own.front();
  }
  if (!request.brief.empty()) status.suspects = engine.suspects().tag();
  const bool is_brief = request.brief == own_requests_tag();
  is_brief ? void(status.brief = request.brief) : void(status.understands = own_requests());
  nlohmann::json response = status;
  if (!is_brief) response.update(nlohmann::json(details_of(engine)));
  tell(response);
  return {};
}

// Sends a result as the response.
auto reply_to(const Tell& tell) {
  return
      [tell](const auto& result) { result ? tell(nlohmann::json(*result)) : tell(result.error()); };
}

// Those of `p2p pin`, `seed` and `publish`. A deployment's pins end with the host.
bool has_lasting_reference(const engine::EntryRecord& record) {
  return record.is_seeded() || std::ranges::any_of(record.pins, [](const auto& pin) {
           return !pin.first.starts_with(engine::kFolderOwner);
         });
}

Status on_list(LocalEngine& engine, const ListRequest& request, const Tell& tell) {
  const auto ids = request.served_from.empty() ? request.pinned_and
                                               : engine.seeder().served_from(request.served_from);
  // `drain` must not take what it cannot see for absent.
  std::size_t hidden = 0;
  if (request.user && !ids)
    for (const engine::ContentReport& each : engine.report())
      hidden += has_lasting_reference(each.record) &&
                !engine.is_visible(each.record.content, request.user);

  const auto reply = [tell, hidden](const auto& rows) {
    tell(nlohmann::json{{"contents", *rows}, {"hidden_references", hidden}});
  };
  engine.list(ids, reply, request.user);
  return {};
}

Status on_find(LocalEngine& engine, const FindRequest& request, const Tell& tell) {
  P2P_ASSIGN(const ContentId id, engine.find(request.id, request.user));
  const engine::EntryRecord record = engine.report(id)->record;
  tell(nlohmann::json(FoundContent{id, record.is_blob(), record.is_restricted()}));
  return {};
}

Status on_link(LocalEngine& engine, const LinkRequest& request, const Tell& tell) {
  P2P_ASSIGN(const ContentId id, engine.find(request.id, request.user));
  P2P_ASSIGN(const Link link, engine.link_of(id));
  tell(nlohmann::json{{"link", link}});
  return {};
}

Status on_gc(LocalEngine& engine, const GcRequest& request, const Tell& tell) {
  engine.remove_unused(
      [tell](std::uint64_t bytes) {
        tell(nlohmann::json{{"bytes", bytes}});
      },
      request.user);
  return {};
}

Status on_placed(LocalEngine& engine, const PlacedRequest& request, const Tell& tell) {
  engine.on_placed(request.id, request.path, request.replaces, request.user);
  tell(nlohmann::json::object());
  return {};
}

Status on_make_space(LocalEngine& engine, const SpaceRequest& request, const Tell& tell) {
  engine.make_space_for_copy(request.device, request.bytes, [tell](bool fits) {
    tell(nlohmann::json{{"fits", fits}});
  });
  return {};
}

Status on_suspects(LocalEngine& engine, const SuspectsRequest& request, const Tell& tell) {
  P2P_ASSIGN(const Suspects others, Suspects::from_hex(request.list));
  // The entries are corrected even if the list could not be saved.
  engine.suspects().merge(others, [&engine, tell](const Status&) {
    tell(nlohmann::json{{"list", engine.suspects().all().hex()}});
  });
  return {};
}

// How long a pin looks for peers with the chunks that a served target has lost.
constexpr Duration kPinSearchTimeout = std::chrono::seconds(10);

// A URL names all its stored versions, of which the latest must be whole.
Status check_whole(const LocalEngine& engine, const std::vector<ContentId>& ids) {
  const auto recency = [&](const ContentId& id) {
    const engine::EntryRecord record = engine.report(id)->record;
    return std::pair(record.last_used, record.is_complete());
  };
  const engine::ContentReport latest = *engine.report(std::ranges::max(ids, {}, recency));
  const engine::EntryRecord& record = latest.record;

  const bool is_arriving = record.state == engine::EntryRecord::State::kWanted;
  if (!record.is_leftover || is_arriving || !record.detached_parts.empty()) return {};
  return usage_error(Cause::kNotFound, "the agent has only a part of ", record.title(),
                     "; to keep all of it, fetch it with --store-only --pin");
}

// Copies the contents that are served from a user's target into the store, and then pins them.
// After a failed copy, the engine serves the target again.
class PinSession : public Session {
 public:
  PinSession(LocalEngine& engine, PinRequest request, std::vector<ContentId> ids, Tell tell)
      : engine_(engine),
        request_(std::move(request)),
        ids_(std::move(ids)),
        tell_(std::move(tell)) {
    copy_next();
  }

 private:
  void copy_next() {
    std::erase_if(ids_, [this](const ContentId& id) {
      const auto entry = engine_.report(id);
      return !entry || !entry->record.is_complete() || entry->record.target() == nullptr;
    });
    if (ids_.empty())
      return engine_.set_pinned(request_.id, {true, request_.owner, request_.release},
                                reply_to(tell_), request_.user);

    const engine::EntryRecord record = engine_.report(ids_.back())->record;
    ids_.pop_back();
    const auto on_copied = [this, record](const Status& copied) {
      if (copied) return copy_next();
      tell_(copied.error().prefixed(absl::StrCat("cannot pin ", record.title(),
                                                 ", since copying it from ", record.target()->path,
                                                 " into the store has failed: ")));
    };
    // The download of a blob would need its listing, which only a request for its URL has.
    if (!record.is_blob()) return store(record.content, on_copied);
    engine_.seeder().copy_to_cache(record.content, lifetime_.guard([=, this](const Status& copied) {
      copied ? store(record.content, on_copied) : on_copied(copied);
    }));
  }

  // Peers supply the chunks that a target has lost.
  void store(const ContentId& id, const engine::OnDone& done) {
    engine::Request request{engine::StoredSource{id.hex()}};
    request.timeout = kPinSearchTimeout;
    engine::Events events;
    events.on_complete = [done](const engine::FetchProgress&) { done({}); };
    events.on_failed = done;
    copies_.push_back(engine_.open(std::move(request), std::move(events)));
  }

  LocalEngine& engine_;
  const PinRequest request_;
  std::vector<ContentId> ids_;
  const Tell tell_;
  std::vector<std::unique_ptr<engine::Handle>> copies_;  // prevent an eviction before the pin
  net::Lifetime lifetime_;
};

Started on_pin(LocalEngine& engine, const PinRequest& request, const Tell& tell) {
  // set_pinned() explains a name that matches nothing.
  std::vector<ContentId> ids = engine.find_all(request.id, request.user).value_or({});
  if (request.whole && !ids.empty()) P2P_TRY(check_whole(engine, ids));
  return std::make_unique<PinSession>(engine, request, std::move(ids), tell);
}

Status on_unpin(LocalEngine& engine, const UnpinRequest& request, const Tell& tell) {
  engine.set_pinned(request.id, {false, request.owner, request.release, request.keeps_operator},
                    reply_to(tell), request.user);
  return {};
}

Status on_remove(LocalEngine& engine, const RemoveRequest& request, const Tell& tell) {
  engine.remove(request.id, reply_to(tell), request.user);
  return {};
}

Status on_copy_in(LocalEngine& engine, const CopyInRequest& request, const Tell& tell) {
  P2P_ASSIGN(const ContentId id, engine.find(request.id, request.user));
  const auto reply = [tell](const Status& copied) {
    copied ? tell(nlohmann::json::object()) : tell(copied.error());
  };
  engine.report(id)->record.is_seeded() ? engine.seeder().copy_to_cache(id, reply) : reply({});
  return {};
}

// The name of an image stands for all its blobs.
class VerifySession : public Session {
 public:
  VerifySession(LocalEngine& engine, std::vector<ContentId> ids, Duration timeout, Tell tell)
      : engine_(engine), ids_(std::move(ids)), timeout_(timeout), tell_(std::move(tell)) {
    verify_next();
  }

 private:
  void verify_next() {
    if (ids_.empty()) return tell_(nlohmann::json(done_));
    const ContentId id = ids_.back();
    ids_.pop_back();
    const auto entry = engine_.report(id);
    if (!entry || !(entry->record.is_complete() || entry->is_repairing))
      return tell_(usage_error(Cause::kNotFound, "the agent has no complete copy of " +
                                                     id.short_hex() + "; fetch it first"));
    done_.name = entry->record.name;
    done_.bytes += entry->record.bytes;
    const auto is_damaged = [this, id, before = entry->repairs - entry->is_repairing] {
      return !engine_.report(id) || engine_.report(id)->repairs > before;
    };
    engine::Request request{engine::StoredSource{id.hex()}};
    request.verifies = request.accepts_only_copy = true;
    request.timeout = timeout_;
    engine::Events events;
    events.on_complete = [this, is_damaged](const engine::FetchProgress&) {
      done_.repaired |= is_damaged();
      verify_next();
    };
    events.on_failed = [this, is_damaged](const Error& why) {
      tell_(
          is_damaged() && why.code != ErrorCode::kInterrupted
              ? corrupt_error(done_.name + " is corrupt, and could not be repaired: " + why.message)
              : why);
    };
    handle_ = engine_.open(std::move(request), std::move(events));
  }

  LocalEngine& engine_;
  std::vector<ContentId> ids_;
  const Duration timeout_;
  const Tell tell_;
  Verified done_;
  std::unique_ptr<engine::Handle> handle_;
};

// The server drops a client with net::kMaxUnreadLineBytes of unread events.
constexpr std::size_t kMaxRefusalBytes = 2 * 1024 * 1024;
constexpr Duration kUploadsEventInterval = std::chrono::milliseconds(500);

class SeedSession : public Session {
 public:
  SeedSession(LocalEngine& engine, const SeedPathsRequest& request, Tell tell)
      : tell_(std::move(tell)), timer_(engine.loop(), [this] { send_uploads(); }) {
    const bool tells_uploads = request.seed.is_transient;
    engine::SeedEvents events;
    events.on_hashing = [this](std::uint64_t done, std::uint64_t total) {
      tell_(event_of("progress", SeedProgress{done, total}));
    };
    events.on_refused = [this](const std::string& line) {
      if ((refused_bytes_ += line.size()) <= kMaxRefusalBytes)
        tell_(event_of("progress", SeedProgress{.refused = line}));
    };
    events.on_warning = [this](const std::string& note) { notes_.push_back(note); };
    events.on_seeded = [this, tells_uploads, name = request.seed.is_transient ? "seeding" : "done"](
                           const Result<engine::Seeded>& seeded) {
      if (!seeded) return tell_(seeded.error());
      tell_(event_of(name, SeedResult{seeded->link, notes_, seeded->in_store}));
      if (tells_uploads) send_uploads();
    };
    if (tells_uploads) events.on_fetcher_gone = std::bind_front(&SeedSession::send_uploads, this);
    engine::SeedRequest seed = request.seed;
    seed.user = request.user;
    handle_ = engine.seed(std::move(seed), std::move(events));
  }

 private:
  // An unchanged state is not sent again, so that a suspended client is not dropped.
  void send_uploads(const std::optional<node::Fetcher>& gone = {}, bool complete = false) {
    const nlohmann::json event =
        event_of("uploads", SeedUploads{handle_->uploads(), gone, complete});
    if (std::exchange(last_uploads_, event) != event || gone) tell_(event);
    timer_.arm(net::Loop::now() + kUploadsEventInterval);
  }

  const Tell tell_;
  std::vector<std::string> notes_;
  std::size_t refused_bytes_ = 0;
  nlohmann::json last_uploads_;
  std::unique_ptr<engine::SeedHandle> handle_;
  net::Timer timer_;
};

Started on_seed(LocalEngine& engine, const SeedPathsRequest& request, const Tell& tell) {
  const auto is_relative = [](const std::filesystem::path& path) { return path.is_relative(); };
  if (std::ranges::any_of(request.seed.paths, is_relative) ||
      std::ranges::any_of(request.seed.older, is_relative))
    return usage_error("the path to seed must be absolute");
  if (request.seed.chunk_bytes && !is_valid_chunk_size(*request.seed.chunk_bytes))
    return usage_error("invalid chunk size: it must be a power of two from 64KiB to 4MiB");
  return std::make_unique<SeedSession>(engine, request, tell);
}

Started on_verify(LocalEngine& engine, const VerifyRequest& request, const Tell& tell) {
  P2P_ASSIGN(auto ids, engine.find_all(request.id, request.user));
  return std::make_unique<VerifySession>(engine, std::move(ids), request.timeout, tell);
}

template <typename... Outcomes, typename... Kinds>
void serve_all(Control& control, LocalEngine& engine,
               Outcomes (*... handlers)(LocalEngine&, const Kinds&, const Tell&)) {
  (control.serve<Kinds>(std::bind_front(handlers, std::ref(engine))), ...);
}

}  // namespace

void serve_store(Control& control, LocalEngine& engine) {
  serve_all(control, engine, on_status, on_list, on_find, on_link, on_gc, on_make_space, on_pin,
            on_unpin, on_remove, on_copy_in, on_seed, on_verify, on_suspects, on_placed);
}

}  // namespace p2p::agent
