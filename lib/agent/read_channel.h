// A ByteSource across a Unix socket. Commands read cached contents from the agent this way, and the
// agent reads a command's older versions, so neither needs access to the other's files.
//
//   request    u64 read, u64 offset, u32 length      length 0 cancels the read
//   response   u64 read, u8 exit code, u32 length, then the bytes, or an error's message
//
// Numbers are big-endian. Responses come in any order. Each end has a thread of its own, so the
// loops handle no data.
#pragma once

#include <memory>
#include <vector>

#include "agent/older_size.h"
#include "base/limits.h"
#include "base/time.h"
#include "content/byte_source.h"
#include "engine/request.h"
#include "os/rooted.h"
#include "storage/reuse/old_contents.h"

namespace p2p::agent {

inline constexpr std::size_t kMaxReadBytes = kMaxChunkBytes;
// A client with more reads pending on one channel is disconnected.
inline constexpr std::size_t kMaxPendingReads = 4096;

// The agent opens each channel with u32 length and that many bytes. Both block.
bool send_greeting(const Fd& socket, ByteView greeting);
Result<Bytes> receive_greeting(const Fd& socket, std::size_t max_bytes);

// Sends an empty greeting, and then receives one byte with a descriptor. Blocks; empty on failure.
Fd receive_file(const Fd& socket);

// The agent's and the command's end of Request::compare. Both block.
Result<Bitfield> request_comparison(const Fd& socket, const ObjectList& objects,
                                    const std::stop_token& stop);
Status serve_comparison(const Fd& socket, const engine::Request& request,
                        const std::stop_token& stop);

class ReadServer {
 public:
  // `greeting` may be null. It is called, and its result sent, on the server's thread.
  ReadServer(Fd socket, std::shared_ptr<ByteSource> source,
             std::function<Bytes()> greeting = nullptr);
  ReadServer(const ReadServer&) = delete;
  // Disconnects, and does not wait for reads.
  ~ReadServer();

 private:
  struct State;
  std::shared_ptr<State> state_;
};

// Reads fail with kInterrupted once the channel has ended.
class ReadClient : public ByteSource {
 public:
  // `timeout`: the channel ends if the server is silent for this long while reads wait; 0: never.
  explicit ReadClient(Fd socket, Duration timeout = Duration::zero());
  ReadClient(const ReadClient&) = delete;
  ~ReadClient() override { close(); }

  void read(Read read, std::uint64_t offset, std::size_t bytes, Done done) override;
  void cancel(Read read) override;
  void close();
  bool has_ended() const;

 private:
  struct State;
  std::shared_ptr<State> state_;
};

// The channel has the bytes of all versions, and then their encoded listings. No read may span two.
struct JoinedVersions {
  std::shared_ptr<ByteSource> bytes;
  std::vector<OlderSize> sizes;
};
JoinedVersions join_older(std::vector<OldSource> sources);
// Reads the listings, and so blocks. One that cannot be used is left out.
std::vector<OldSource> split_older(const std::shared_ptr<ByteSource>& joined,
                                   const std::vector<OlderSize>& sizes);

}  // namespace p2p::agent
