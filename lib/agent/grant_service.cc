#include "agent/grant_service.h"

#include <sys/socket.h>

#include <nlohmann/json.hpp>

#include "agent/fetch_service.h"
#include "agent/grant.h"
#include "agent/read_channel.h"
#include "agent/requests.h"
#include "engine/network.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/sockets/encrypted_stream.h"

namespace p2p::agent {
namespace {

Requests grant_port_requests() {
  // Every fetch request has "pin" and "detach". Commands refuse to set them for a grant port.
  Requests requests = {{"status", {}}, {"read", {"token"}}, {"fetch", {"link", "pin", "detach"}}};
  requests["fetch"].insert(kGrantedKeys.begin(), kGrantedKeys.end());
  requests["encrypt"] = {"link", "grant_id"};
  return requests;
}

Error agent_is_starting() {
  return unreachable_error("the agent is starting, and still reads the list of revoked grants");
}

// Runs the handshakes of the op "encrypt". When full it ends the oldest one, so that clients
// without a grant cannot lock out those that have one.
class GrantHandshakes {
 public:
  GrantHandshakes(engine::LocalEngine& engine, Control& control)
      : engine_(engine), control_(control) {}
  ~GrantHandshakes() {
    for (const auto& socket : pending_) shutdown(socket->get(), SHUT_RDWR);
  }

  void start(const nlohmann::json& request, Fd accepted) {
    const auto link = link_in(request);
    const auto id = GrantId::parse(request.value("grant_id", ""));
    std::erase_if(all_, [](const auto& each) { return each.expired(); });
    if (!link || request.contains("encrypted") || all_.size() >= 2 * kGrantPortLimits.clients)
      return;
    std::vector<Secret> psks;
    for (const Secret& key : engine_.network().config().cluster_keys.secrets())
      psks.push_back(grant_secret(link->content, id.value_or(GrantId()), key));
    if (pending_.size() >= kGrantPortLimits.clients / 2) {
      shutdown(pending_.front()->get(), SHUT_RDWR);
      pending_.pop_front();
    }
    const auto socket = pending_.emplace_back(std::make_shared<const Fd>(std::move(accepted)));
    all_.push_back(socket);
    const auto handshake = [socket, psks] {
      send_greeting(*socket, {});
      auto session = net::shake_hands(*socket, Handshake::Role::kResponder, psks,
                                      kGrantPortLimits.first_line_time);
      return session ? net::relay_encrypted(socket, *std::move(session)) : Fd();
    };
    const auto done = [this, socket, client = request.value("client", "")](Fd plain) {
      pending_.remove(socket);
      if (plain) control_.adopt(std::move(plain), client);
    };
    run_job(threads_, handshake, lifetime_.guard(done));
  }

 private:
  engine::LocalEngine& engine_;
  Control& control_;
  std::list<std::shared_ptr<const Fd>> pending_;
  std::vector<std::weak_ptr<const Fd>> all_;  // until their relays have ended
  net::JobThreads threads_{engine_.loop(), kGrantPortLimits.clients / 2};
  net::Lifetime lifetime_;
};

Status on_revoke(engine::LocalEngine& engine, Revocations& revocations,
                 const RevokeRequest& request, const Tell& tell) {
  const Keyring& keys = engine.network().config().cluster_keys;
  const auto id = GrantId::parse(request.grant_id);
  if (const auto link = Link::parse(request.link);
      !id || keys.empty() || (link && !is_grant(*link, keys)))
    return usage_error("this is not a grant of the cluster keys in use, so nothing was revoked");
  net::log_info("revoking grant " + id->hex());
  revocations.revoke(*id, [tell](const Status& done) {
    done ? tell(nlohmann::json::object()) : tell(done.error());
  });
  return {};
}

Status on_revocations(engine::LocalEngine& engine, Revocations& revocations,
                      const RevocationsRequest& request, const Tell& tell) {
  if (engine.network().config().cluster_keys.empty())
    return usage_error("grants need a cluster key, and the agent has none");
  const auto respond = [tell, &revocations](const Status& read) {
    if (!read) return tell(read.error());
    nlohmann::json ids = nlohmann::json::array();
    for (const GrantId& each : revocations.ids()) ids.push_back(each.hex());
    tell(nlohmann::json{{"revoked", std::move(ids)}});
  };
  const auto id = GrantId::parse(request.grant_id);
  id ? revocations.check_renewal(*id, respond) : revocations.refresh(respond);
  return {};
}

template <typename Request, auto kHandler>
Service with_own_revocations(engine::LocalEngine& engine) {
  return typed_service<Request>([&engine, revocations = std::make_shared<Revocations>(engine)](
                                    const Request& request, const Tell& tell) {
    return kHandler(engine, *revocations, request, tell);
  });
}

}  // namespace

Status check_grant(const GrantId& id, const GrantPolicy& policy) {
  if (policy.refuses_legacy && id.is_shared())
    return refused_error(
        "this agent runs with --no-legacy-grants; create a grant with `p2p grant --for`");
  return policy.revocations.check(id);
}

Result<std::unique_ptr<Control>> open_grant_port(engine::LocalEngine& engine, const Endpoint& where,
                                                 GrantPolicy policy) {
  if (engine.network().config().cluster_keys.empty())
    return usage_error("--grants needs --cluster-key, from which grants are derived");
  auto control = std::make_unique<Control>(engine.loop());
  const nlohmann::json status = {{"instance", random_seed()},
                                 {"understands", grant_port_requests()}};
  control->serve(
      "status", [&engine, status, policy](const nlohmann::json&, const Tell& tell) -> Started {
        if (!policy.revocations.is_current()) return agent_is_starting();
        engine.stopping() ? tell(unreachable_error("the agent is stopping")) : tell(status);
        return nullptr;
      });
  control->serve_channel("encrypt",
                         std::bind_front(&GrantHandshakes::start,
                                         std::make_shared<GrantHandshakes>(engine, *control)));
  serve_fetches(
      *control, engine, [&engine, policy](const nlohmann::json& request) -> Result<nlohmann::json> {
        P2P_ASSIGN(nlohmann::json granted,
                   granted_request(request, engine.network().config().cluster_keys));
        const Link link = *link_in(request);
        // The id of a blob follows from its digest, and its origin decides who may read it.
        if (const auto known = engine.report(link.content); known && known->record.is_blob())
          return invalid_grant();
        if (!policy.revocations.is_current()) return agent_is_starting();
        const GrantId id = id_of_grant(*link.secret);
        Status allowed = check_grant(id, policy);
        if (allowed && !request.contains("encrypted"))
          allowed = refused_error("grant " + id.hex() + " needs encryption");
        if (!allowed) {
          net::log_info("refused " + request.value("client", "") + ": " + allowed.error().message);
          return allowed.error();
        }
        return granted;
      });
  P2P_TRY(control->listen(where, kGrantPortLimits));
  return control;
}

void serve_grant_requests(Control& control, engine::LocalEngine& engine, GrantPolicy policy) {
  control.serve<GrantRequest>([&engine, policy](const GrantRequest& request,
                                                const Tell& tell) -> Started {
    const auto& [link, expiry] = request;
    P2P_ASSIGN(const Link grant, make_grant(link, engine.network().config().cluster_keys, expiry));
    if (link.secret && !expiry) P2P_TRY(policy.revocations.check(id_of_grant(*link.secret)));
    P2P_TRY(check_grant(id_of_grant(*grant.secret), policy));
    const auto respond = [tell, grant](const Status& allowed) {
      allowed ? tell(nlohmann::json{{"grant", grant.to_string()}}) : tell(allowed.error());
    };
    link.secret ? policy.revocations.check_renewal(id_of_grant(*link.secret), respond)
                : respond({});
    return nullptr;
  });
  const auto revocations = std::ref(policy.revocations);
  control.serve<RevokeRequest>(std::bind_front(on_revoke, std::ref(engine), revocations));
  control.serve<RevocationsRequest>(std::bind_front(on_revocations, std::ref(engine), revocations));
}

Service own_revoke_service(engine::LocalEngine& engine) {
  return with_own_revocations<RevokeRequest, on_revoke>(engine);
}

Service own_revocations_service(engine::LocalEngine& engine) {
  return with_own_revocations<RevocationsRequest, on_revocations>(engine);
}

}  // namespace p2p::agent
