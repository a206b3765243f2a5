#include "node/server/redis/connection.h"

#include <hiredis/hiredis.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "net/log.h"
#include "net/sockets/address.h"

namespace p2p::redis {
namespace {

constexpr std::size_t kReadBytes = 64 * 1024;
// Charged for each command that waits for its reply.
constexpr std::size_t kCommandOverheadBytes = 128;
constexpr std::size_t kMaxShownBytes = 200;
constexpr std::string_view kTooLarge = "the reply exceeds the size limit";

// Of AUTH: from version 6 on, and before.
bool has_no_password(std::string_view error) {
  return error.starts_with("ERR AUTH <password> called without any password configured") ||
         error.starts_with("ERR Client sent AUTH, but no password is set");
}

// Once: each of a store's connections finds it out anew.
void warn_of_open_store(const StoreAddress& address) {
  static bool told = false;
  if (std::exchange(told, true)) return;
  net::log_warn("the store ", address.to_string(),
                " requires no password, although one is configured here; anyone who can reach "
                "it can change the trackers' data. Set requirepass in its configuration");
}

// What an error means for whoever is to mend it.
std::string refusal_of(const std::string& text, const StoreAddress& address, bool of_password) {
  const bool named = !address.user.empty();
  if (text.starts_with("WRONGPASS") || text.starts_with("ERR invalid password"))
    return named ? "rejected the user name or password" : "rejected the password";
  if (text.starts_with("NOAUTH"))
    return address.password.empty()
               ? "requires a password (--store-password-file)"
               : "requires a user name as well as the password (--store redis://USER@HOST:PORT)";
  // A server that does not know the command answers with what it was given: the password.
  if (of_password)
    return absl::StrCat("does not support login by ", named ? "user and password" : "password",
                        ": ", text.substr(0, text.find(' ')));
  return "returned an error: " + text;
}

}  // namespace

struct RedisConnection::Socket {
  uv_tcp_t tcp;
  uv_connect_t connect;
  std::weak_ptr<RedisConnection> owner;
  std::size_t unsent_bytes = 0;  // with the overhead of each write
  char buffer[kReadBytes];

  // Ours while it is the connection's socket.
  static std::shared_ptr<RedisConnection> owner_of(void* socket) {
    auto owner = static_cast<Socket*>(socket)->owner.lock();
    return owner && owner->socket_ == socket ? owner : nullptr;
  }
  void close() { net::close_and_delete(tcp, this); }
};

std::string shown(const redisReply& reply) {
  std::string text(reply.str == nullptr ? "" : reply.str,
                   reply.str == nullptr ? 0 : std::min<std::size_t>(reply.len, kMaxShownBytes));
  for (char& c : text)
    if (c < ' ' || c > '~') c = '?';
  return text;
}

bool is_too_large(const redisReply& reply) {
  return reply.type == REDIS_REPLY_ERROR && reply.str == kTooLarge.data();
}

RedisConnection::RedisConnection(net::Loop& loop, StoreAddress address, Handlers handlers,
                                 std::size_t max_backlog_bytes)
    : loop_(loop),
      address_(std::move(address)),
      handlers_(std::move(handlers)),
      max_backlog_bytes_(max_backlog_bytes),
      reader_(nullptr, redisReaderFree),
      timeout_(loop, [this] {
        const auto self = shared_from_this();
        lose(has_overflowed_ ? error(ErrorCode::kLimit, "cannot keep up with the commands")
                             : error(ErrorCode::kUnreachable, "is not responding"));
      }) {
  new_reader();
}

RedisConnection::~RedisConnection() { close(); }

void RedisConnection::start(std::size_t attempt) {
  timeout_.arm(net::Loop::now() + kRedisTimeout);
  loop_.resolve(address_.where,
                [weak = weak_from_this(), attempt](const Result<std::vector<Endpoint>>& found) {
                  const auto self = weak.lock();
                  if (!self || self->closed_) return;
                  if (!found) return self->lose(found.error());
                  self->endpoints_.assign(found->rbegin(), found->rend());
                  // One that does not answer at all takes the time of the others.
                  auto& ends = self->endpoints_;
                  std::rotate(ends.rbegin(), ends.rbegin() + attempt % ends.size(), ends.rend());
                  self->try_next_endpoint();
                });
}

void RedisConnection::close() {
  closed_ = true;
  ready_ = false;
  timeout_.arm(kNever);
  waiting_.clear();
  if (socket_ != nullptr) std::exchange(socket_, nullptr)->close();
}

void RedisConnection::lose(Error why) {
  if (closed_) return;
  close();
  handlers_.on_lost(why);
}

Error RedisConnection::error(ErrorCode code, std::string_view problem) const {
  return Error{code, absl::StrCat(address_.to_string(), " ", std::string(problem))};
}

void RedisConnection::try_next_endpoint() {
  const sockaddr_storage to = net::sockaddr_of(endpoints_.back());
  endpoints_.pop_back();
  socket_ = new Socket;
  P2P_CHECK(uv_tcp_init(loop_.raw(), &socket_->tcp) == 0);
  socket_->tcp.data = socket_;
  socket_->connect.data = socket_;
  socket_->owner = weak_from_this();
  const auto on_result = [](uv_connect_t* request, int result) {
    const auto self = Socket::owner_of(request->data);
    if (!self) return;
    result == 0 ? self->on_connected() : self->on_unreachable(result);
  };
  const int status = uv_tcp_connect(&socket_->connect, &socket_->tcp,
                                    reinterpret_cast<const sockaddr*>(&to), on_result);
  if (status != 0) on_unreachable(status);
}

void RedisConnection::on_unreachable(int status) {
  std::exchange(socket_, nullptr)->close();
  if (!endpoints_.empty()) return try_next_endpoint();
  lose(error(ErrorCode::kUnreachable, "is unreachable: " + net::uv_text(status)));
}

void RedisConnection::on_connected() {
  uv_tcp_nodelay(&socket_->tcp, 1);
  uv_tcp_keepalive(&socket_->tcp, 1, 30);
  uv_read_start(
      reinterpret_cast<uv_stream_t*>(&socket_->tcp),
      [](uv_handle_t* handle, std::size_t, uv_buf_t* buffer) {
        auto* socket = static_cast<Socket*>(handle->data);
        *buffer = uv_buf_init(socket->buffer, sizeof(socket->buffer));
      },
      [](uv_stream_t* stream, ssize_t count, const uv_buf_t*) {
        if (const auto self = Socket::owner_of(stream->data)) self->on_read(count);
      });
  if (!address_.user.empty())
    log_in({"AUTH", address_.user, address_.password}, Login::kPassword);
  else if (!address_.password.empty())
    log_in({"AUTH", address_.password}, Login::kPassword);
  if (address_.database != 0) log_in({"SELECT", absl::StrCat(address_.database)}, Login::kDatabase);
  log_in({"PING"}, Login::kLast);
  flush();
}

void RedisConnection::log_in(const std::vector<std::string_view>& command, Login step) {
  call(command, [this, step](const redisReply& reply) {
    if (reply.type == REDIS_REPLY_ERROR) {
      const std::string text = shown(reply);
      if (step != Login::kPassword || !has_no_password(text))
        return lose(
            error(ErrorCode::kRefused, refusal_of(text, address_, step == Login::kPassword)));
      // A server without a password says so, and what follows tells whether it lets us in.
      is_password_unused_ = true;
    } else if (step == Login::kLast) {
      if (is_password_unused_) warn_of_open_store(address_);
      ready_ = true;
      handlers_.on_ready();
    }
  });
}

void RedisConnection::on_read(std::ptrdiff_t count) {
  if (count < 0)
    return lose(error(ErrorCode::kUnreachable,
                      "closed the connection: " + net::uv_text(static_cast<int>(count))));
  message_due_ = false;
  std::string_view bytes(socket_->buffer, static_cast<std::size_t>(count));
  while (!bytes.empty()) {
    bytes.remove_prefix(take_bytes(bytes));
    if (closed_) return;
  }
  if (has_overflowed_) return;
  timeout_.arm(waiting_.empty() && !message_due_ ? kNever : net::Loop::now() + kRedisTimeout);
}

void RedisConnection::new_reader() {
  reader_.reset(redisReaderCreate());
  P2P_CHECK(reader_ != nullptr);
}

std::size_t RedisConnection::take_bytes(std::string_view bytes) {
  const bool was_dropped = framing_.too_large();
  std::size_t taken = 0;
  const RedisFraming::State state = framing_.take(bytes, taken);
  const bool complete = state == RedisFraming::State::kComplete;
  void* parsed = nullptr;
  const auto malformed = [this] {
    lose(error(ErrorCode::kMalformed, "is not a Redis server: invalid reply"));
    return std::size_t{0};
  };
  if (state == RedisFraming::State::kMalformed) return malformed();
  if (framing_.too_large()) {
    if (framing_.bytes() > kMaxRedisDroppedBytes) {
      lose(error(ErrorCode::kLimit, "sent an oversized reply"));
      return 0;
    }
    if (!was_dropped) new_reader();  // with the reply's beginning
    if (!complete) return taken;
    redisReply dropped{};
    dropped.type = REDIS_REPLY_ERROR;
    dropped.str = const_cast<char*>(kTooLarge.data());
    dropped.len = kTooLarge.size();
    take_reply(dropped);
    return taken;
  }
  redisReaderFeed(reader_.get(), bytes.data(), taken);
  if (redisReaderGetReply(reader_.get(), &parsed) != REDIS_OK || (parsed != nullptr) != complete)
    return malformed();
  if (parsed == nullptr) return taken;
  const std::unique_ptr<redisReply, void (*)(void*)> reply(static_cast<redisReply*>(parsed),
                                                           freeReplyObject);
  take_reply(*reply);
  return taken;
}

void RedisConnection::take_reply(const redisReply& reply) {
  if (waiting_.empty()) return handlers_.on_message(reply);
  const OnReply on_reply = std::move(waiting_.front());
  waiting_.pop_front();
  on_reply(reply);
}

std::size_t RedisConnection::backlog_bytes() const {
  return out_.size() + (socket_ ? socket_->unsent_bytes : 0) +
         waiting_.size() * kCommandOverheadBytes;
}

void RedisConnection::call(const std::vector<std::string_view>& arguments, OnReply on_reply) {
  if (closed_ || has_overflowed_) return;
  if (backlog_bytes() > max_backlog_bytes_) {
    has_overflowed_ = true;
    return timeout_.arm(net::Loop::now());  // callers do not expect on_lost within this call
  }
  absl::StrAppend(&out_, "*", arguments.size(), "\r\n");
  for (const std::string_view argument : arguments) {
    absl::StrAppend(&out_, "$", argument.size(), "\r\n");
    out_.append(argument).append("\r\n");
  }
  // Not at each command: a server that hangs while more are sent would never be found out.
  if (waiting_.empty() && !message_due_) timeout_.arm(net::Loop::now() + kRedisTimeout);
  if (!on_reply) {
    message_due_ = true;
    return;
  }
  waiting_.push_back(std::move(on_reply));
}

void RedisConnection::flush() {
  if (closed_ || out_.empty()) return;
  struct Write {
    uv_write_t request;
    std::string bytes;
    std::size_t cost() const { return sizeof(Write) + bytes.size(); }
  };
  auto* write = new Write{{}, std::exchange(out_, {})};
  write->request.data = write;
  const uv_buf_t buffer = net::uv_buffer(bytes_of(write->bytes));
  const int status =
      uv_write(&write->request, reinterpret_cast<uv_stream_t*>(&socket_->tcp), &buffer, 1,
               [](uv_write_t* request, int) {
                 const std::unique_ptr<Write> done(static_cast<Write*>(request->data));
                 static_cast<Socket*>(request->handle->data)->unsent_bytes -= done->cost();
               });
  // Where it cannot be written, reading tells the end of the connection, and why.
  if (status != 0)
    delete write;
  else
    socket_->unsent_bytes += write->cost();
}

}  // namespace p2p::redis
