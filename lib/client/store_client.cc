#include "client/store_client.h"

#include <algorithm>
#include <utility>

namespace p2p::client {
namespace {

nlohmann::json pin_request(const std::string& content, const engine::PinChange& change) {
  if (change.pinned) return agent::PinRequest{content, change.owner, change.release};
  return agent::UnpinRequest{content, change.owner, change.release, change.keeps_operator};
}

// Client::ask() would take over the signals of the process.
Result<nlohmann::json> ask_from_any_thread(const Client& client, const nlohmann::json& request) {
  net::Loop loop;
  Result<nlohmann::json> response = agent_hangs();
  P2P_ASSIGN(const auto connection,
             client.start(loop, request, [&](const Result<nlohmann::json>& event) {
               response = event;
               loop.stop();
             }));
  net::Timer timeout(loop, [&] { loop.stop(); });
  timeout.arm(net::Loop::now() + agent::kResponseTimeout);
  loop.run();
  return response;
}

class RemoteSeed : public engine::SeedHandle {
 public:
  RemoteSeed(const Callee& callee, const nlohmann::json& request, engine::SeedEvents events)
      : events_(std::move(events)) {
    const auto on_end = [this](const Result<nlohmann::json>& last) { report(last); };
    if (const Status understood = callee.agent->understands(request); !understood)
      callee.loop.post(lifetime_.guard([this, understood] { report(understood.error()); }));
    else
      call_.emplace(callee, request,
                    CallHandlers{std::bind_front(&RemoteSeed::on_event, this), on_end});
  }

  engine::Uploads uploads() const override { return uploads_; }

 private:
  // Takes a copy of the handler, which may destroy this.
  template <typename Handler, typename... Arguments>
  static void notify(Handler handler, const Arguments&... arguments) {
    if (handler) handler(arguments...);
  }

  void on_event(const nlohmann::json& event) {
    const std::string name = agent::name_of_event(event);
    if (name == "seeding") return report(event);
    if (name == "progress") {
      const auto progress = event.get<agent::SeedProgress>();
      return progress.refused
                 ? notify(events_.on_refused, *progress.refused)
                 : notify(events_.on_hashing, progress.bytes_hashed, progress.bytes_total);
    }
    if (name != "uploads") return;
    const auto uploads = event.get<agent::SeedUploads>();
    uploads_ = uploads;
    if (uploads.gone) notify(events_.on_fetcher_gone, *uploads.gone, uploads.complete);
  }

  void report(const Result<nlohmann::json>& event) {
    const auto result = decode_response<agent::SeedResult>(event);
    if (!result) return notify(events_.on_seeded, result.error());
    auto warn =
        lifetime_.guard([this](const std::string& note) { notify(events_.on_warning, note); });
    auto finish = lifetime_.guard([&] {
      notify(events_.on_seeded, engine::Seeded{result->link, result->in_store});
    });
    std::ranges::for_each(result->notes, warn);
    finish();
  }

  const engine::SeedEvents events_;
  engine::Uploads uploads_;
  std::optional<Call> call_;
  net::Lifetime lifetime_;
};

}  // namespace

std::unique_ptr<engine::SeedHandle> AgentEngine::seed(engine::SeedRequest request,
                                                      engine::SeedEvents events) {
  const agent::SeedPathsRequest sent{std::move(request)};
  return std::make_unique<RemoteSeed>(Callee{loop_, client_}, sent, std::move(events));
}

template <typename T>
void AgentEngine::call(const nlohmann::json& request, std::function<void(const Result<T>&)> done,
                       const char* key) {
  const auto slot = calls_.emplace(calls_.end());
  const auto on_end = [this, slot, key,
                       done = std::move(done)](const Result<nlohmann::json>& response) {
    calls_.erase(slot);
    done(decode_response<T>(response, key));
  };
  *slot = std::make_unique<Call>(Callee{loop_, client_}, request, CallHandlers{nullptr, on_end});
}

void AgentEngine::list(std::vector<ContentId> ids, engine::OnListed done) {
  call(agent::ListRequest{std::move(ids)}, std::move(done), "contents");
}

void AgentEngine::set_pinned(const std::string& content, const engine::PinChange& change,
                             engine::OnChanged done) {
  call(pin_request(content, change), std::move(done));
}

Result<std::vector<engine::ListedContent>> list_contents(const Client& agent) {
  return agent.ask_for<std::vector<engine::ListedContent>>(agent::ListRequest(), "contents");
}

Result<std::vector<engine::ListedContent>> list_pinned_and(const Client& agent,
                                                           std::vector<ContentId> ids) {
  return agent.ask_for<std::vector<engine::ListedContent>>(agent::ListRequest{std::move(ids)},
                                                           "contents");
}

Result<std::vector<engine::ListedContent>> list_served_from(const Client& agent,
                                                            const std::filesystem::path& path) {
  return decode_response<std::vector<engine::ListedContent>>(
      ask_from_any_thread(agent, agent::ListRequest{.served_from = path}), "contents");
}

Result<nlohmann::json> list_contents_json(const Client& agent) {
  return agent.ask_for<nlohmann::json>(agent::ListRequest(), "contents");
}

Result<engine::Changed> set_pinned(const Client& agent, const std::string& content,
                                   const engine::PinChange& change) {
  return agent.ask_for<engine::Changed>(pin_request(content, change));
}

Result<engine::Changed> pin_whole(const Client& agent, const std::string& content) {
  return agent.ask_for<engine::Changed>(agent::PinRequest{.id = content, .whole = true});
}

Result<engine::Changed> remove_content(const Client& agent, const std::string& content) {
  return agent.ask_for<engine::Changed>(agent::RemoveRequest{content});
}

Result<agent::Verified> verify_stored(const Client& agent, const std::string& content,
                                      double timeout_seconds) {
  return agent.ask_for<agent::Verified>(
      agent::VerifyRequest{content, from_seconds(timeout_seconds)});
}

Result<agent::FoundContent> find_content(const Client& agent, const std::string& content) {
  return agent.ask_for<agent::FoundContent>(agent::FindRequest{content});
}

Result<Link> link_of(const Client& agent, const std::string& content) {
  return agent.ask_for<Link>(agent::LinkRequest{content}, "link");
}

Result<std::unique_ptr<Connection>> start_copy_to_store(net::Loop& loop, const Client& agent,
                                                        const ContentId& id,
                                                        std::function<void(const Status&)> done) {
  return agent.start(loop, agent::CopyInRequest{id.hex()},
                     [done = std::move(done)](const Result<nlohmann::json>& event) {
                       if (!event) return done(as_lost_agent(event.error()));
                       if (agent::name_of_event(*event) == "done") done({});
                     });
}

Result<std::uint64_t> remove_unused(const Client& agent) {
  return agent.ask_for<std::uint64_t>(agent::GcRequest(), "bytes");
}

bool request_space(const Client& client, std::uint64_t device, std::uint64_t bytes) {
  const auto response = ask_from_any_thread(client, agent::SpaceRequest{device, bytes});
  return response && response->value("fits", false);
}

void report_place(const Client& client, const ContentId& id, const std::filesystem::path& target,
                  bool replaces) {
  std::error_code failure;
  const std::filesystem::path path = std::filesystem::canonical(target, failure);
  if (!failure) (void)ask_from_any_thread(client, agent::PlacedRequest{id, path, replaces});
}

}  // namespace p2p::client
