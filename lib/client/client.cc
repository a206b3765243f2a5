#include "client/client.h"

#include <poll.h>
#include <sys/socket.h>

#include <cerrno>
#include <cstring>

#include "absl/strings/str_cat.h"
#include "agent/grant.h"
#include "agent/private_service.h"
#include "agent/read_channel.h"
#include "agent/service.h"
#include "agent/socket_path.h"
#include "base/exit_code.h"
#include "base/json.h"
#include "base/too_old.h"
#include "base/version.h"
#include "net/log.h"
#include "net/sockets/encrypted_stream.h"
#include "net/sockets/plain_tcp.h"
#include "net/stepped_loop.h"
#include "os/descriptor_passing.h"
#include "os/state_folder.h"
#include "storage/records/suspects.h"

namespace p2p::client {
namespace {

// Longer than kResponseTimeout, since no --stall-timeout can extend it.
constexpr Duration kStatusTimeout = std::chrono::seconds(30);
constexpr Duration kGrantPortConnectTimeout = std::chrono::seconds(3);
constexpr Duration kGrantPortRetry = std::chrono::milliseconds(500);

// Sends the request for a channel, and blocks until the agent has taken the socket over.
bool request_channel(const Fd& socket, const nlohmann::json& request) {
  pollfd readable{socket.get(), POLLIN, 0};
  return net::send_all(socket, dump_exact(request) + "\n") &&
         poll(&readable, 1, static_cast<int>(1000 * to_seconds(agent::kResponseTimeout))) > 0 &&
         agent::receive_greeting(socket, 0);
}

Status send_request_with_file(const Fd& socket, const nlohmann::json& request, const Fd& file) {
  const bool is_sent = request_channel(socket, request) &&
                       send_with_descriptor(socket, bytes_of("f"), file, MSG_NOSIGNAL);
  return is_sent ? Status() : agent_gone();
}

Result<Fd> encrypt_for_grant(Fd socket, const Link& grant) {
  const nlohmann::json request = {{"op", "encrypt"},
                                  {"link", Link{grant.content, {}, {}, {}, {}}.to_string()},
                                  {"grant_id", agent::id_of_grant(*grant.secret).hex()}};
  if (!request_channel(socket, request)) return agent_gone();
  P2P_ASSIGN(auto session, net::shake_hands(socket, Handshake::Role::kInitiator, {*grant.secret},
                                            agent::kResponseTimeout));
  return net::relay_encrypted(std::make_shared<const Fd>(std::move(socket)), std::move(session));
}

Result<nlohmann::json> decode_event(std::optional<std::string_view> line) {
  if (!line) return agent_gone();
  if (is_nested_too_deeply(*line))
    return malformed_error("the agent's response is nested too deeply");
  nlohmann::json event = parse_exact(*line);
  if (event.at("event").get<std::string>() != "error") return event;
  return Error{error_code_of(event.value("exit_code", 1)), event.value("message", ""),
               parse_cause(event.value("cause", "")), parse_side(event.value("side", ""))};
}

}  // namespace

Error agent_gone() {
  return unreachable_error(
             Cause::kConnectionLost,
             "lost the connection to the agent; run the same command again when it is back")
      .on(Side::kAgent);
}

Error as_lost_agent(const Error& reported) {
  return reported.code == ErrorCode::kInterrupted ? agent_gone() : reported;
}

Error agent_hangs() {
  return unreachable_error(Cause::kTimeout,
                           "the agent is not responding; check whether it is suspended or its disk "
                           "hangs, or pass --no-agent")
      .on(Side::kAgent);
}

Connection::Connection(net::Loop& loop, Fd socket, OnEvent on_event)
    : lines_(
          loop, std::move(socket),
          [ended = ended_, on_event = std::move(on_event)](std::optional<std::string_view> line) {
            if (*ended) return;
            const Status read = read_answers([&] {
              const Result<nlohmann::json> event = decode_event(line);
              on_event(event);
              if (!event || agent::name_of_event(*event) == "done") *ended = true;
              return Status();
            });
            if (!read && !std::exchange(*ended, true)) on_event(read.error());
          }) {}

Connection::~Connection() { *ended_ = true; }

void Connection::send(const nlohmann::json& message) { lines_.send(dump_exact(message)); }

Result<Client> Client::at(const std::filesystem::path& socket) {
  Client client;
  client.socket_ = socket;
  P2P_TRY(client.read_status());
  P2P_TRY(client.exchange_suspects());
  return client;
}

Status Client::exchange_suspects() const {
  const Suspects own = load_user_suspects();
  if (own.tag() == status_->suspects) return {};
  Client unanswered = *this;  // so that kStatusTimeout applies
  unanswered.status_ = nullptr;
  const auto response = unanswered.ask_for<std::string>(agent::SuspectsRequest{own.hex()}, "list");
  // An agent whose disk hangs must still show its status. The next command tries again.
  if (!response)
    return response.error().code == ErrorCode::kInterrupted ? response.error() : Status();
  P2P_ASSIGN(const Suspects others, Suspects::from_hex(*response));
  merge_user_suspects(others);
  return {};
}

Error Client::too_old() const {
  return too_old_error("the agent at " + socket_.string(), ErrorCode::kUsage).on(Side::kAgent);
}

Status Client::read_status() {
  P2P_ASSIGN(nlohmann::json response,
             ask(agent::StatusRequest{agent::own_requests_tag(), kProgramVersion}));
  P2P_ASSIGN(auto status, decode_response<agent::AgentStatus>(response));
  response.erase("suspects");  // not for `status --json`
  status.json = std::move(response);
  if (!status.brief.empty()) status.understands = agent::own_requests();

  // The op "private" is new in 0.9.0. A grant port lacks it, but its handshake tells the version.
  const char* const mark = remote_ ? "encrypt" : agent::PrivateTransferRequest::kOp;
  if (!status.understands || !status.understands->contains(mark)) return too_old();
  status_ = std::make_shared<const agent::AgentStatus>(std::move(status));
  return {};
}

Result<nlohmann::json> Client::full_status() const {
  if (status_->brief.empty()) return status_->json;
  Client unanswered = *this;  // so that kStatusTimeout applies
  unanswered.status_ = nullptr;
  return unanswered.ask(agent::StatusRequest{.version = kProgramVersion});
}

Result<Client> Client::try_grant_port(const HostPort& where) {
  P2P_ASSIGN(const std::vector<Endpoint> addresses, net::NameLookups::ask_system(where));
  Client client;
  client.socket_ = std::string(kGrantPortScheme) + where.to_string();
  Status answered = unreachable_error(Cause::kDns, "it has no address");
  for (const Endpoint& address : addresses) {
    client.remote_ = address;
    answered = client.read_status();
    if (answered) return client;
  }
  Error why = answered.error();
  // These name the address.
  if (why.cause == Cause::kNoAgent || why.cause == Cause::kUnsupported) return why;
  const bool is_other_service = why.code == ErrorCode::kMalformed;
  if (is_other_service || why.cause == Cause::kConnectionLost)
    why.message = absl::StrCat(is_other_service ? "responds with another protocol"
                                                : "closed the connection without a response",
                               "; check that this is the port of the agent's --grants");
  return why.prefixed(client.socket_.string() + ": ");
}

Result<Client> Client::at_grant_port(const HostPort& where, const Link& grant, Duration timeout) {
  if (!grant.secret) return agent::invalid_grant();
  const Time deadline = timeout > Duration::zero() ? net::Loop::now() + timeout : kNever;
  // The first process of a container gets no signal for which it has no handler.
  net::SteppedLoop pause;
  for (bool is_first = true;; is_first = false) {
    auto client = try_grant_port(where);
    if (client) client->grant_ = grant;
    if (client || client.error().code != ErrorCode::kUnreachable || net::Loop::now() >= deadline)
      return client;
    if (is_first) net::log_warn("waiting for the agent: " + client.error().message);
    P2P_TRY(pause.run_until(net::Loop::now() + kGrantPortRetry, [] { return false; }));
  }
}

Result<Client> Client::reconnected() const {
  if (!remote_) return at(socket_);
  P2P_ASSIGN(const HostPort where,
             HostPort::parse(socket_.string().substr(kGrantPortScheme.size())));
  return at_grant_port(where, *grant_, Duration(1));
}

Fd Client::connect() const {
  if (!remote_) return net::connect_unix(socket_);
  Fd socket = net::connect_tcp(*remote_, kGrantPortConnectTimeout);
  if (!socket || !grant_) return socket;
  auto plain = encrypt_for_grant(std::move(socket), *grant_);
  if (plain) return *std::move(plain);
  errno = plain.error().code == ErrorCode::kRefused    ? EKEYREJECTED
          : plain.error().cause == Cause::kUnsupported ? EPROTONOSUPPORT
                                                       : ECONNRESET;
  return {};
}

Status Client::understands(const nlohmann::json& request) const {
  const Status understood = agent::check_understood(request, *status_->understands);
  if (understood || !remote_) return understood;
  return usage_error(Cause::kUnsupported,
                     "this command needs the agent's own socket, not its grant port");
}

Result<std::unique_ptr<Connection>> Client::start(net::Loop& loop, const nlohmann::json& request,
                                                  OnEvent on_event, const Fd& file) const {
  Fd socket = connect();
  if (!socket) {
    const int failure = errno;
    if (failure == EKEYREJECTED) return agent::invalid_grant();
    if (failure == EPROTONOSUPPORT) return too_old();
    const Cause cause = cause_of_errno(failure);
    const bool is_local = cause == Cause::kPermissionDenied || cause == Cause::kOutOfResources;
    return unreachable_error(is_local ? cause : Cause::kNoAgent, "cannot connect to the agent at ",
                             socket_.string(), ": ", std::strerror(failure),
                             remote_ ? "; check that it runs with --grants"
                             : failure == EACCES
                                 ? "; only the agent's user and group may use its socket; " +
                                       agent::group_advice(socket_)
                                 : "; check that `" + service_command("agent") + "` is running")
        .on(Side::kAgent);
  }
  if (file) P2P_TRY(send_request_with_file(socket, request, file));
  auto connection = std::make_unique<Connection>(loop, std::move(socket), std::move(on_event));
  if (!file) connection->send(request);
  return connection;
}

Result<nlohmann::json> Client::ask(const nlohmann::json& request, const OnInterim& on_event) const {
  if (status_) P2P_TRY(understands(request));
  net::Loop loop;
  Result<nlohmann::json> last = interrupted_error("interrupted");
  loop.on_termination([&](int) { loop.stop(); });
  std::unique_ptr<Connection> connection;
  P2P_ASSIGN(connection, start(loop, request, [&](const Result<nlohmann::json>& event) {
               if (event && agent::name_of_event(*event) != "done")
                 return on_event ? on_event(*event, *connection) : void();
               last = event ? event : as_lost_agent(event.error());
               loop.stop();
             }));
  net::Timer timeout(loop, [&] {
    last = agent_hangs();
    loop.stop();
  });
  if (!status_) timeout.arm(net::Loop::now() + kStatusTimeout);
  loop.run();
  return last;
}

}  // namespace p2p::client
