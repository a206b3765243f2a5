// The channel on which an agent writes to a command's target. The command makes every change,
// so the files belong to its user. Chunks pass through shared memory, which costs one memcpy().
//
// After the greeting the agent sends the memory. Then it sends calls, and the command returns each
// with its outcome, in any order. A call owns one slot of the memory until it has returned.
#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>
#include <vector>

#include "base/limits.h"
#include "base/time.h"
#include "os/shared_memory.h"

namespace p2p::agent {

inline constexpr std::uint32_t kTargetSlots = 8;
// A chunk, and its proof. Only the pages that are used take memory.
inline constexpr std::size_t kTargetSlotBytes = kMaxChunkBytes + 4096;

// Both ends run on one host, so it is sent as it lies in memory.
struct TargetCall {
  enum class Op : std::uint32_t {
    kWrite,    // takes the chunk, and a blob's proof record after it
    kConfirm,  // the written chunks are those of the content; the last call
    // The others are for the only copy.
    kManifest,    // takes the encoded manifest from `offset` on
    kOpen,        // takes TargetOpening; returns the resumed chunks, then the path
    kProof,       // returns the proof record of a resumed chunk
    kRead,        // returns `bytes` of the chunk from `offset` on
    kCheckpoint,  // takes the verified chunks
    kCommit,
    kDiscard,  // may take the only chunks to forget
    kPart,  // only for some files of a link: returns the entries of Store::part(), if there is one
    kReadEarlier,  // reads from join_older(), at the offset whose upper half is `chunk`
    // A command that seeds takes only this and kRead.
    kReadManifest,  // returns `bytes` of the encoded manifest from `offset` on
  };
  // As the chunk of kOpen: if the target has older versions, a NUL and their OlderSizes in JSON
  // follow the path.
  static constexpr std::uint32_t kWantsEarlier = 1;
  // As the offset of kWrite: its return brings the descriptor of Store::open_staged(), if there is
  // one.
  static constexpr std::uint32_t kWantsStaged = 1;

  Op op = Op::kWrite;
  std::uint32_t chunk = 0, offset = 0;
  std::uint32_t bytes = 0;  // in the slot, in both directions
  std::uint32_t slot = 0;
  std::uint32_t exit_code = 0;  // unless 0, the slot has a message
};

struct TargetOpening {
  std::array<std::uint8_t, 32> content;
  std::uint64_t edition;
  std::uint32_t resumes, has_proofs;
};

Error command_has_ended();

// The agent's end. Thread-safe, and it has no thread: one of the waiting callers reads the socket.
class TargetCaller {
 public:
  using OnResult = std::function<Status(ByteView)>;

  // Null on failure.
  static std::shared_ptr<TargetCaller> start(Fd socket);
  TargetCaller(Fd socket, std::unique_ptr<SharedMemory> memory);

  // Blocks until the call returns or the channel ends. The command can still change a result's
  // bytes. `file` gets the descriptor that came with the return.
  Status call(TargetCall call, ByteView data = {}, ByteView more = {},
              const OnResult& on_result = nullptr, Fd* file = nullptr);
  // Does not wait for the outcome. False if no slot gets free within `timeout`.
  bool post(TargetCall call, ByteView data, Duration timeout, ByteView more = {});
  // Waits for the calls that were posted for this chunk, or for any. Then as post_failure().
  Status await_posts(std::optional<std::uint32_t> chunk = std::nullopt);
  // The error of the first posted call that has failed since the last kOpen.
  Status post_failure();
  // Never blocks. Sends kConfirm first if `confirms`.
  void close(bool confirms);

 private:
  enum class Use { kFree, kPosted, kCalled, kReturned };
  struct Slot {
    Use use = Use::kFree;
    TargetCall call;  // as sent, and then as returned
    std::uint64_t number = 0;
    Fd file = {};
  };
  // Each is woken alone: small chunks make thousands of calls a second.
  struct Waiter {
    const std::function<bool()>& is_done;
    bool takes_slot;
    std::condition_variable woken = {};
  };

  bool send(TargetCall& call, Use use, ByteView data, ByteView more, Time deadline);
  bool wait(std::unique_lock<std::mutex>& lock, Time deadline, const std::function<bool()>& is_done,
            bool takes_slot = false);
  void receive(std::unique_lock<std::mutex>& lock, Time deadline);
  void wake();

  const Fd socket_;
  const std::unique_ptr<SharedMemory> memory_;
  std::mutex mutex_;  // guards the rest
  std::vector<Waiter*> waiters_;
  std::array<Slot, kTargetSlots> slots_;
  std::uint64_t sent_ = 0;
  Status post_failure_;
  bool is_receiving_ = false, has_ended_ = false;
};

// The command's end. `handle` gets the whole slot, returns the length of its result there, and runs
// on `threads` threads. Blocks until the channel ends, and returns whether kConfirm ended it.
using TargetHandler = std::function<Result<std::size_t>(const TargetCall&, MutableBytes slot)>;
bool serve_target_calls(const Fd& socket, unsigned threads, const TargetHandler& handle,
                        const std::stop_token& stop,
                        const std::function<Fd()>& open_staged = nullptr);

}  // namespace p2p::agent
