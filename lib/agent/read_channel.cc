#include "agent/read_channel.h"

#include <absl/strings/ascii.h>
#include <sys/socket.h>

#include <array>
#include <map>
#include <mutex>
#include <set>
#include <system_error>
#include <thread>

#include "agent/requests.h"
#include "base/exit_code.h"
#include "net/sockets/line_client.h"
#include "os/descriptor_passing.h"
#include "os/resources.h"

namespace p2p::agent {
namespace {

using RequestHeader = std::array<std::uint8_t, 20>;
using ResponseHeader = std::array<std::uint8_t, 13>;

Error channel_ended() {
  return interrupted_error("the connection between the command and the agent was closed");
}

// The thread is detached, since it may wait for a disk that hangs.
template <typename State>
void run_until_end(const std::shared_ptr<State>& state) {
  try {
    std::thread([state] {
      state->run();
      state->end();
    }).detach();
  } catch (const std::system_error&) {
    state->end();
  }
}

class JoinedOlder : public ByteSource {
 public:
  JoinedOlder(std::vector<OldSource> sources, Bytes listings)
      : sources_(std::move(sources)), listings_(std::move(listings)) {}

  void read(Read, std::uint64_t offset, std::size_t bytes, Done done) override {
    const auto refuse = [&] { done(usage_error("read past the end of the older versions")); };
    for (const OldSource& source : sources_) {
      const Layout& layout = source.layout;
      if (offset >= layout.total_bytes) {
        offset -= layout.total_bytes;
        continue;
      }
      if (bytes > layout.total_bytes - offset) return refuse();
      thread_local Bytes block;
      block.resize(bytes);
      const Status got = read_run(layout, *source.reader, offset, block);
      return got ? done(ByteView(block)) : done(got.error());
    }
    if (offset >= listings_.size() || bytes > listings_.size() - offset) return refuse();
    done(ByteView(listings_).subspan(offset, bytes));
  }

  void cancel(Read) override {}

 private:
  const std::vector<OldSource> sources_;
  const Bytes listings_;
};

class RemoteOlder : public ChunkReader {
 public:
  RemoteOlder(std::shared_ptr<ByteSource> joined, std::uint64_t first, const Layout& layout)
      : joined_(std::move(joined)), first_(first), layout_(layout) {}

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    if (out.empty()) return {};
    Status got = read_blocking(*joined_, first_ + layout_.offset_of(chunk) + offset, out);
    if (got || got.error().code != ErrorCode::kInterrupted) return got;
    return io_error(got.error().cause, "cannot read the older version: " + got.error().message);
  }

 private:
  const std::shared_ptr<ByteSource> joined_;
  const std::uint64_t first_;
  const Layout layout_;
};

Result<Manifest> read_listing(ByteSource& joined, std::uint64_t first, std::uint64_t bytes) {
  P2P_TRY(check_manifest_memory(0, bytes, own_resources().memory_bytes));
  Bytes encoded;
  P2P_TRY(read_range(joined, first, first + bytes, {first + bytes}, [&](ByteView block) {
    encoded.insert(encoded.end(), block.begin(), block.end());
    return Status();
  }));
  return decode_manifest(encoded);
}

}  // namespace

bool send_greeting(const Fd& socket, ByteView greeting) {
  std::array<std::uint8_t, 4> length{};
  put_u32(length.data(), static_cast<std::uint32_t>(greeting.size()));
  return net::send_all(socket, text_of(length)) && net::send_all(socket, text_of(greeting));
}

// A refusal is a line of JSON, whose first bytes make a length above any limit.
Result<Bytes> receive_greeting(const Fd& socket, std::size_t max_bytes) {
  std::array<std::uint8_t, 4> length{};
  if (!net::receive_all(socket, length) || get_u32(length.data()) > max_bytes)
    return channel_ended();
  // A refusal is a JSON object, whose start would pass for a length of nearly 2 GiB.
  if (text_of(length).starts_with("{\"") && absl::ascii_islower(length[2]) &&
      absl::ascii_islower(length[3]))
    return channel_ended();

  // Memory is taken only as the bytes arrive.
  constexpr std::size_t kStepBytes = std::size_t{8} * 1024 * 1024;
  Bytes greeting;
  for (std::size_t left = get_u32(length.data()), step = 0; left > 0; left -= step) {
    step = std::min(left, kStepBytes);
    greeting.resize(greeting.size() + step);
    if (!net::receive_all(socket, MutableBytes(greeting).last(step))) return channel_ended();
  }
  return greeting;
}

Fd receive_file(const Fd& socket) {
  net::set_timeout(socket, SO_RCVTIMEO, kResponseTimeout);
  Fd file;
  std::array<std::uint8_t, 1> byte{};
  if (!send_greeting(socket, {}) || !receive_with_descriptor(socket, byte, file, 0)) return {};
  return file;
}

Result<Bitfield> request_comparison(const Fd& socket, const ObjectList& objects,
                                    const std::stop_token& stop) {
  const std::stop_callback on_stop(stop, [&] { shutdown(socket.get(), SHUT_RDWR); });
  const auto count = static_cast<ChunkIndex>(objects.ids->size());
  if (!send_greeting(socket, encode_object_list(objects))) return channel_ended();
  P2P_ASSIGN(const Bytes response, receive_greeting(socket, Bitfield::wire_bytes(count)));
  auto held = Bitfield::from_wire(response, count);
  if (!held) return channel_ended();
  return *std::move(held);
}

// If the channel ends, the request's own connection says why.
Status serve_comparison(const Fd& socket, const engine::Request& request,
                        const std::stop_token& stop) {
  const std::stop_callback on_stop(stop, [&] { shutdown(socket.get(), SHUT_RDWR); });
  const auto encoded = receive_greeting(socket, kMaxObjectListBytes);
  if (!encoded) return {};
  P2P_ASSIGN(const ObjectList objects, decode_object_list(*encoded));
  P2P_ASSIGN(const Bitfield held, request.url()->compare(objects, stop));
  send_greeting(socket, held.to_wire());
  return {};
}

struct ReadServer::State : std::enable_shared_from_this<State> {
  Fd socket;
  std::shared_ptr<ByteSource> source;
  std::function<Bytes()> greeting;
  std::mutex mutex;  // for sending, and for `pending`
  std::set<ByteSource::Read> pending;

  void run() {
    if (greeting && !send_greeting(socket, greeting())) return;
    for (RequestHeader header{}; net::receive_all(socket, header);) {
      const ByteSource::Read read = get_u64(header.data());
      const std::uint32_t bytes = get_u32(header.data() + 16);
      std::unique_lock lock(mutex);
      if (bytes == 0) {
        pending.erase(read);
        lock.unlock();
        source->cancel(read);
        continue;
      }
      if (bytes > kMaxReadBytes || pending.size() == kMaxPendingReads) return;
      if (!pending.insert(read).second) continue;
      lock.unlock();
      source->read(read, get_u64(header.data() + 8), bytes,
                   [self = shared_from_this(), read](const Result<ByteView>& got) {
                     self->respond(read, got);
                   });
    }
  }

  void respond(ByteSource::Read read, const Result<ByteView>& got) {
    const std::string_view body = got ? text_of(*got) : std::string_view(got.error().message);
    ResponseHeader header{};
    put_u64(header.data(), read);
    header[8] = static_cast<std::uint8_t>(got ? kOk : exit_code_of(got.error().code));
    put_u32(header.data() + 9, static_cast<std::uint32_t>(body.size()));
    const std::lock_guard lock(mutex);
    if (pending.erase(read) > 0 && net::send_all(socket, text_of(header)))
      net::send_all(socket, body);
  }

  void end() {
    shutdown(socket.get(), SHUT_RDWR);
    std::unique_lock lock(mutex);
    const auto abandoned = std::exchange(pending, {});
    lock.unlock();
    for (const ByteSource::Read read : abandoned) source->cancel(read);
  }
};

ReadServer::ReadServer(Fd socket, std::shared_ptr<ByteSource> source,
                       std::function<Bytes()> greeting)
    : state_(std::make_shared<State>()) {
  state_->socket = std::move(socket);
  state_->source = std::move(source);
  state_->greeting = std::move(greeting);
  run_until_end(state_);
}

ReadServer::~ReadServer() { shutdown(state_->socket.get(), SHUT_RDWR); }

struct ReadClient::State {
  struct Pending {
    std::size_t bytes;
    Done done;
    bool has_seen_silence = false;
  };
  Fd socket;
  std::mutex send_mutex;  // apart, so that responses are taken while a request blocks
  std::mutex mutex;       // for the rest
  std::map<Read, Pending> pending;
  bool has_ended = false;

  void send(Read read, std::uint64_t offset, std::size_t bytes) {
    RequestHeader header{};
    put_u64(header.data(), read);
    put_u64(header.data() + 8, offset);
    put_u32(header.data() + 16, static_cast<std::uint32_t>(bytes));
    const std::lock_guard lock(send_mutex);
    net::send_all(socket, text_of(header));  // run() notices a failure
  }

  // A read may have begun just before the first expiry, so only the second counts.
  bool may_wait() {
    const std::lock_guard lock(mutex);
    return pending.empty() || !std::exchange(pending.begin()->second.has_seen_silence, true);
  }

  void run() {
    Bytes buffer;
    for (ResponseHeader header{};
         net::receive_all(socket, header, [this] { return may_wait(); });) {
      const std::uint32_t bytes = get_u32(header.data() + 9);
      if (bytes > kMaxReadBytes) return;
      if (buffer.size() < bytes) buffer.resize(bytes);
      const MutableBytes body = MutableBytes(buffer).first(bytes);
      if (!net::receive_all(socket, body)) return;
      std::unique_lock lock(mutex);
      const auto found = pending.extract(get_u64(header.data()));
      lock.unlock();
      if (!found) continue;
      const Pending& read = found.mapped();
      if (header[8] != kOk)
        read.done(Error{error_code_of(header[8]), std::string(text_of(body))});
      else if (read.bytes != bytes)
        read.done(malformed_error("a read response has the wrong length"));
      else
        read.done(ByteView(body));
    }
  }

  void end() {
    shutdown(socket.get(), SHUT_RDWR);
    std::unique_lock lock(mutex);
    has_ended = true;
    const auto failed = std::exchange(pending, {});
    lock.unlock();
    for (const auto& [read, one] : failed) one.done(channel_ended());
  }
};

ReadClient::ReadClient(Fd socket, Duration timeout) : state_(std::make_shared<State>()) {
  net::set_timeout(socket, SO_RCVTIMEO, timeout);
  state_->socket = std::move(socket);
  run_until_end(state_);
}

void ReadClient::read(Read read, std::uint64_t offset, std::size_t bytes, Done done) {
  std::unique_lock lock(state_->mutex);
  const bool has_ended = state_->has_ended;
  if (has_ended || bytes > kMaxReadBytes || state_->pending.size() == kMaxPendingReads) {
    lock.unlock();
    return done(has_ended ? channel_ended()
                          : limit_error("too many concurrent reads, or a read is too large"));
  }
  state_->pending.emplace(read, State::Pending{bytes, std::move(done)});
  lock.unlock();
  state_->send(read, offset, bytes);
}

void ReadClient::cancel(Read read) {
  state_->send(read, 0, 0);
  const std::lock_guard lock(state_->mutex);
  state_->pending.erase(read);
}

bool ReadClient::has_ended() const {
  const std::lock_guard lock(state_->mutex);
  return state_->has_ended;
}

void ReadClient::close() { shutdown(state_->socket.get(), SHUT_RDWR); }

JoinedVersions join_older(std::vector<OldSource> sources) {
  std::vector<OlderSize> sizes;
  Bytes listings;
  for (const OldSource& source : sources) {
    const Bytes listing = source.listing ? encode_manifest(*source.listing) : Bytes();
    sizes.push_back({source.layout.total_bytes, source.layout.chunk_bytes, listing.size(),
                     source.is_unfinished});
    listings.insert(listings.end(), listing.begin(), listing.end());
  }
  return {std::make_shared<JoinedOlder>(std::move(sources), std::move(listings)), std::move(sizes)};
}

std::vector<OldSource> split_older(const std::shared_ptr<ByteSource>& joined,
                                   const std::vector<OlderSize>& sizes) {
  std::vector<OldSource> sources;
  std::uint64_t first = 0;
  for (const OlderSize& size : sizes) {
    const Layout layout{size.bytes, size.chunk_bytes};
    sources.push_back({layout, std::make_shared<RemoteOlder>(joined, first, layout)});
    sources.back().is_unfinished = size.is_unfinished;
    first += size.bytes;
  }

  for (std::size_t i = 0; i < sizes.size(); first += sizes[i++].listing_bytes)
    if (auto listing = read_listing(*joined, first, sizes[i].listing_bytes);
        listing && listing->layout().total_bytes == sizes[i].bytes)
      sources[i].listing = std::make_shared<const Manifest>(*std::move(listing));
  return sources;
}

}  // namespace p2p::agent
