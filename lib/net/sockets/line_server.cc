#include "net/sockets/line_server.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include <uv.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <map>
#include <utility>

#include "net/sockets/address.h"
#include "net/sockets/line_client.h"
#include "net/sockets/plain_tcp.h"
#include "net/transport/descriptor_plan.h"

namespace p2p::net {
namespace {

constexpr int kBacklog = 1024;
// Charged for each pending line besides its text.
constexpr std::size_t kWriteOverheadBytes = 320;

struct Client {
  uv_pipe_t pipe;
  LineClientId id = 0;
  std::string unread;      // of a line that has no end yet
  std::size_t writes = 0;  // pending
  Time accepted = Loop::now();
  bool has_spoken = false;
  bool closing = false;
  bool closed = false;
  void* state = nullptr;
  std::shared_ptr<Client> self;  // holds the handle's memory until its close callback
};

struct Write {
  uv_write_t request;
  std::string text;
  std::shared_ptr<Client> client;  // lives until the write is done
};

Error socket_failure(const std::string& what, const std::filesystem::path& path, int number) {
  return io_error(cause_of_errno(number), "cannot ", what, " ", path.string(), ": ",
                  std::strerror(number));
}

// A listening socket, or why there is none.
Result<int> open_socket(const std::filesystem::path& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  const std::string text = path.string();
  if (text.empty() || text.size() >= sizeof address.sun_path)
    return usage_error("the socket path is longer than ", sizeof address.sun_path - 1,
                       " bytes: ", text);
  std::memcpy(address.sun_path, text.data(), text.size());
  struct stat found {};
  if (lstat(text.c_str(), &found) == 0) {
    if (!S_ISSOCK(found.st_mode))
      return exists_error(text + " already exists and is not a socket; choose another path");
    if (connect_unix(path))
      return exists_error(Cause::kInUse, "another process is already listening on " + text);
    unlink(text.c_str());
  }
  Fd fd(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!fd) return socket_failure("create the socket", path, errno);
  // Before it listens nobody can connect, so the mode is right from the first.
  if (bind(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      chmod(text.c_str(), 0660) != 0 || ::listen(fd.get(), kBacklog) != 0)
    return socket_failure("listen on", path, errno);
  return fd.release();
}

}  // namespace

struct LineServer::State {
  Loop& loop;
  std::filesystem::path path;  // empty for TCP
  LineHandlers handlers;
  LineLimits limits = {};
  Endpoint local = {};
  uv_pipe_t listener = {};  // libuv's pipes take any stream socket
  std::unique_ptr<Timer> silence_timer = nullptr;
  bool gone = false;       // the server
  bool is_paused = false;  // libuv holds a connection, and accepts no other until it is taken
  std::map<LineClientId, std::shared_ptr<Client>> clients = {};
  const std::size_t most_clients = std::min(limits.clients, own_descriptor_plan().commands);
  LineClientId next_id = 1;
  std::size_t handles = 0;  // not closed yet

  void accept();
  std::optional<LineClientId> add(const std::function<int(uv_pipe_t*)>& open);
  Client* oldest_silent_client() const;
  void drop_silent_clients();
  void read(const std::shared_ptr<Client>& client);
  void on_read(Client& client, std::string_view text);
  void close(Client& client);
  void closed();
};

// The last one takes the state with it.
void LineServer::State::closed() {
  if (is_paused && !gone) accept();
  if (--handles == 0 && gone) delete this;
}

Client* LineServer::State::oldest_silent_client() const {
  for (const auto& [id, client] : clients)
    if (!client->has_spoken) return client.get();
  return nullptr;
}

void LineServer::State::drop_silent_clients() {
  while (Client* const client = oldest_silent_client()) {
    const Time deadline = client->accepted + limits.first_line_time;
    if (Loop::now() < deadline) return silence_timer->arm(deadline);
    close(*client);
  }
}

void LineServer::State::accept() {
  is_paused = !path.empty() && clients.size() >= most_clients;
  if (is_paused) return;
  add([this](uv_pipe_t* pipe) {
    return uv_accept(reinterpret_cast<uv_stream_t*>(&listener),
                     reinterpret_cast<uv_stream_t*>(pipe));
  });
}

std::optional<LineClientId> LineServer::adopt(Fd socket) {
  return state_->add([&](uv_pipe_t* pipe) { return uv_pipe_open(pipe, socket.release()); });
}

std::optional<LineClientId> LineServer::State::add(const std::function<int(uv_pipe_t*)>& open) {
  if (path.empty() && clients.size() >= most_clients)
    if (Client* const silent = oldest_silent_client()) close(*silent);
  auto client = std::make_shared<Client>();
  client->state = this;
  client->id = next_id++;
  client->pipe.data = client.get();
  if (uv_pipe_init(loop.raw(), &client->pipe, 0) != 0) return std::nullopt;
  ++handles;
  clients.emplace(client->id, client);
  if (open(&client->pipe) != 0 || clients.size() > most_clients) {
    close(*client);
    return std::nullopt;
  }
  read(client);
  if (silence_timer) drop_silent_clients();
  return client->id;
}

void LineServer::State::read(const std::shared_ptr<Client>& client) {
  uv_read_start(
      reinterpret_cast<uv_stream_t*>(&client->pipe),
      [](uv_handle_t*, std::size_t, uv_buf_t* buffer) {
        static thread_local char bytes[16 * 1024];
        *buffer = uv_buf_init(bytes, sizeof bytes);
      },
      [](uv_stream_t* stream, ssize_t count, const uv_buf_t* buffer) {
        auto& self = *static_cast<Client*>(stream->data);
        auto& state = *static_cast<State*>(self.state);
        if (count == 0) return;
        if (count < 0) return state.close(self);
        state.on_read(self, std::string_view(buffer->base, static_cast<std::size_t>(count)));
      });
}

void LineServer::State::on_read(Client& client, std::string_view text) {
  // A handler may close the client.
  const std::shared_ptr<Client> held = clients.at(client.id);
  while (!client.closing) {
    const std::size_t end = text.find('\n');
    client.unread.append(text.substr(0, end));
    if (client.unread.size() > limits.line_bytes) return close(client);
    if (end == std::string_view::npos) return;
    text.remove_prefix(end + 1);
    const std::string line = std::exchange(client.unread, {});
    client.has_spoken = true;
    handlers.on_line(client.id, line);
  }
}

void LineServer::State::close(Client& client) {
  if (std::exchange(client.closed, true)) return;
  client.closing = true;
  client.self = std::move(clients.extract(client.id).mapped());
  uv_close(reinterpret_cast<uv_handle_t*>(&client.pipe), [](uv_handle_t* handle) {
    const auto last = std::move(static_cast<Client*>(handle->data)->self);
    static_cast<State*>(last->state)->closed();
  });
  if (!gone) handlers.on_closed(client.id);
}

Result<std::unique_ptr<LineServer>> LineServer::listen(Loop& loop,
                                                       const std::filesystem::path& path,
                                                       LineHandlers handlers) {
  P2P_ASSIGN(const int fd, open_socket(path));
  return serve(new State{loop, path, std::move(handlers)}, fd);
}

Result<std::unique_ptr<LineServer>> LineServer::listen(Loop& loop, const Endpoint& where,
                                                       LineLimits limits, LineHandlers handlers) {
  auto [socket, local] = listen_tcp(where);
  if (!socket) return socket_failure("listen on", where.to_string(), errno);
  auto* const state = new State{loop, {}, std::move(handlers), limits, local};
  if (limits.first_line_time > Duration::zero())
    state->silence_timer = std::make_unique<Timer>(loop, [state] { state->drop_silent_clients(); });
  return serve(state, socket.release());
}

bool LineServer::is_nearly_full() const {
  return 9 * state_->clients.size() > 8 * state_->most_clients;
}

const Endpoint& LineServer::local() const { return state_->local; }

Result<std::unique_ptr<LineServer>> LineServer::serve(State* state, int fd) {
  auto* const stream = reinterpret_cast<uv_stream_t*>(&state->listener);
  uv_pipe_init(state->loop.raw(), &state->listener, 0);
  state->listener.data = state;
  ++state->handles;
  std::unique_ptr<LineServer> server(new LineServer(state));
  int status = uv_pipe_open(&state->listener, fd);
  if (status == 0)
    status = uv_listen(stream, kBacklog, [](uv_stream_t* listener, int failure) {
      if (failure == 0) static_cast<State*>(listener->data)->accept();
    });
  else
    ::close(fd);
  if (status != 0) return socket_failure("listen on", state->path, -status);
  return server;
}

LineServer::~LineServer() {
  State& state = *state_;
  state.gone = true;
  state.silence_timer.reset();
  if (!state.path.empty()) unlink(state.path.c_str());
  while (!state.clients.empty()) state.close(*state.clients.begin()->second);
  uv_close(reinterpret_cast<uv_handle_t*>(&state.listener),
           [](uv_handle_t* handle) { static_cast<State*>(handle->data)->closed(); });
}

void LineServer::send(LineClientId id, std::string_view line) {
  const auto found = state_->clients.find(id);
  if (found == state_->clients.end() || found->second->closing) return;
  const std::shared_ptr<Client> client = found->second;
  auto* const stream = reinterpret_cast<uv_stream_t*>(&client->pipe);
  const std::size_t pending =
      uv_stream_get_write_queue_size(stream) + client->writes * kWriteOverheadBytes;
  if (pending + line.size() > (pending == 0 ? kMaxResponseLineBytes : kMaxUnreadLineBytes))
    return state_->close(*client);
  // A queued write costs another turn of the loop. It also reports any error of this attempt.
  std::string rest = std::string(line) + "\n";
  const uv_buf_t whole = uv_buffer(bytes_of(rest));
  rest.erase(0, static_cast<std::size_t>(std::max(uv_try_write(stream, &whole, 1), 0)));
  if (rest.empty()) return;
  auto* const write = new Write{{}, std::move(rest), client};
  write->request.data = write;
  ++client->writes;
  const uv_buf_t text = uv_buffer(bytes_of(write->text));
  const int status = uv_write(&write->request, stream, &text, 1, [](uv_write_t* request, int) {
    const std::unique_ptr<Write> done(static_cast<Write*>(request->data));
    --done->client->writes;
    // The last of one that is to be closed.
    Client& sent_to = *done->client;
    if (sent_to.closing && !sent_to.closed &&
        uv_stream_get_write_queue_size(reinterpret_cast<uv_stream_t*>(&sent_to.pipe)) == 0)
      static_cast<State*>(sent_to.state)->close(sent_to);
  });
  if (status == 0) return;
  delete write;
  state_->close(*client);
}

std::string LineServer::address_of(LineClientId id) const {
  const int fd = descriptor_of(state_->clients.at(id)->pipe);
  sockaddr_storage address{};
  socklen_t length = sizeof address;
  auto* const raw = reinterpret_cast<sockaddr*>(&address);
  if (!state_->path.empty() || getpeername(fd, raw, &length) != 0 || raw->sa_family == AF_UNIX)
    return "";
  return endpoint_of(raw).address.to_string();
}

int LineServer::descriptor(LineClientId id) const {
  return descriptor_of(state_->clients.at(id)->pipe);
}

Fd LineServer::take(LineClientId id) {
  const std::shared_ptr<Client> client = state_->clients.at(id);
  Fd taken(fcntl(descriptor_of(client->pipe), F_DUPFD_CLOEXEC, 0));
  state_->close(*client);
  if (taken) fcntl(taken.get(), F_SETFL, 0);
  return taken;
}

bool LineServer::has_unsent(LineClientId id) const {
  const auto found = state_->clients.find(id);
  return found != state_->clients.end() && found->second->writes > 0;
}

void LineServer::close(LineClientId id) {
  const auto found = state_->clients.find(id);
  if (found == state_->clients.end()) return;
  Client& client = *found->second;
  client.closing = true;
  if (uv_stream_get_write_queue_size(reinterpret_cast<uv_stream_t*>(&client.pipe)) == 0)
    state_->close(client);
}

}  // namespace p2p::net
