#include "agent/target_channel.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "net/loop.h"
#include "os/descriptor_passing.h"
#include "os/on_threads.h"

namespace p2p::agent {
namespace {

constexpr std::size_t kMaxTargetErrorBytes = std::size_t{16} * 1024;

// The socket never holds more calls than there are slots, so it takes each at once and whole.
bool send_call(const Fd& socket, const TargetCall& call, const Fd& file = {}) {
  const ByteView bytes(reinterpret_cast<const std::uint8_t*>(&call), sizeof call);
  return send_with_descriptor(socket, bytes, file, MSG_DONTWAIT);
}

bool receive_call(const Fd& socket, TargetCall& call, Fd& file, int flags) {
  const MutableBytes bytes(reinterpret_cast<std::uint8_t*>(&call), sizeof call);
  return receive_with_descriptor(socket, bytes, file, flags) && call.slot < kTargetSlots &&
         call.bytes <= kTargetSlotBytes;
}

bool has_next_call(const Fd& socket) {
  int bytes = 0;
  return ioctl(socket.get(), FIONREAD, &bytes) != 0 || bytes > 0;
}

// Closing any other descriptor may wait for its file system.
Fd as_path_only(Fd file) {
  if (!file) return {};
  return Fd(open(absl::StrCat("/proc/self/fd/", file.get()).c_str(), O_PATH | O_CLOEXEC));
}

MutableBytes slot_in(const SharedMemory& memory, const TargetCall& call) {
  return memory.bytes().subspan(call.slot * kTargetSlotBytes, kTargetSlotBytes);
}

Status outcome_of(const SharedMemory& memory, const TargetCall& returned) {
  if (returned.exit_code == 0) return {};
  const ByteView message = slot_in(memory, returned).first(returned.bytes);
  return Error{error_code_of(static_cast<int>(returned.exit_code)),
               std::string(text_of(message).substr(0, kMaxTargetErrorBytes)), Cause::kUnknown,
               Side::kTarget};
}

}  // namespace

Error command_has_ended() {
  return interrupted_error("the command that writes the target has ended");
}

std::shared_ptr<TargetCaller> TargetCaller::start(Fd socket) {
  auto memory = SharedMemory::create_and_send(kTargetSlots * kTargetSlotBytes, socket);
  return memory ? std::make_shared<TargetCaller>(std::move(socket), std::move(memory)) : nullptr;
}

TargetCaller::TargetCaller(Fd socket, std::unique_ptr<SharedMemory> memory)
    : socket_(std::move(socket)), memory_(std::move(memory)) {}

Status TargetCaller::call(TargetCall call, ByteView data, ByteView more, const OnResult& on_result,
                          Fd* file) {
  const bool is_sent = send(call, Use::kCalled, data, more, kNever);
  std::unique_lock lock(mutex_);
  Slot& slot = slots_[call.slot];
  if (!is_sent || !wait(lock, kNever, [&] { return slot.use == Use::kReturned; }))
    return command_has_ended();
  if (file != nullptr) *file = std::move(slot.file);
  lock.unlock();
  Status outcome = outcome_of(*memory_, slot.call);
  if (outcome && on_result) outcome = on_result(slot_in(*memory_, call).first(slot.call.bytes));
  lock.lock();
  slot = {};
  wake();
  return outcome;
}

bool TargetCaller::post(TargetCall call, ByteView data, Duration timeout, ByteView more) {
  return send(call, Use::kPosted, data, more,
              timeout == Duration::max() ? kNever : net::Loop::now() + timeout);
}

Status TargetCaller::await_posts(std::optional<std::uint32_t> chunk) {
  std::unique_lock lock(mutex_);
  const auto is_awaited = [chunk, last = sent_](const Slot& each) {
    return each.use == Use::kPosted && each.number <= last &&
           each.call.chunk == chunk.value_or(each.call.chunk);
  };
  if (!wait(lock, kNever, [&] { return std::ranges::none_of(slots_, is_awaited); }))
    return command_has_ended();
  return post_failure_;
}

Status TargetCaller::post_failure() {
  const std::lock_guard lock(mutex_);
  return post_failure_;
}

void TargetCaller::close(bool confirms) {
  const std::lock_guard lock(mutex_);
  if (!std::exchange(has_ended_, true) && confirms) send_call(socket_, {TargetCall::Op::kConfirm});
  shutdown(socket_.get(), SHUT_RDWR);
  wake();
}

bool TargetCaller::send(TargetCall& call, Use use, ByteView data, ByteView more, Time deadline) {
  P2P_CHECK(data.size() + more.size() <= kTargetSlotBytes);
  std::unique_lock lock(mutex_);
  const auto first_free = [this] {
    return static_cast<std::uint32_t>(std::ranges::find(slots_, Use::kFree, &Slot::use) -
                                      slots_.begin());
  };
  if (has_ended_ || !wait(
                        lock, deadline, [&] { return first_free() < kTargetSlots; }, true))
    return false;
  if (call.op == TargetCall::Op::kOpen) post_failure_ = {};
  call.slot = first_free();
  slots_[call.slot] = {use, call, ++sent_};
  lock.unlock();
  std::copy(more.begin(), more.end(),
            std::copy(data.begin(), data.end(), slot_in(*memory_, call).begin()));
  // Orders the copy before the slot's next use. The command's return does too, but through another
  // process, which neither the memory model nor TSan knows.
  lock.lock();
  lock.unlock();
  if (!data.empty()) call.bytes = static_cast<std::uint32_t>(data.size() + more.size());
  if (send_call(socket_, call)) return true;
  close(false);
  return false;
}

bool TargetCaller::wait(std::unique_lock<std::mutex>& lock, Time deadline,
                        const std::function<bool()>& is_done, bool takes_slot) {
  const auto is_pending = [](const Slot& each) {
    return each.use == Use::kPosted || each.use == Use::kCalled;
  };
  Waiter self{is_done, takes_slot};
  waiters_.push_back(&self);
  for (bool is_late = false; !is_done() && !has_ended_ && !is_late;
       is_late = net::Loop::now() >= deadline) {
    if (!is_receiving_ && std::ranges::any_of(slots_, is_pending))
      receive(lock, deadline);
    else if (deadline == kNever)
      self.woken.wait(lock);
    else
      self.woken.wait_for(lock, deadline - net::Loop::now());
  }
  std::erase(waiters_, &self);
  if (!is_receiving_ && !waiters_.empty()) waiters_.front()->woken.notify_one();  // to receive
  return is_done();
}

void TargetCaller::wake() {
  // One waiter for each free slot, and one more if the first may be blocked on the socket.
  auto wanted = std::ranges::count(slots_, Use::kFree, &Slot::use) + is_receiving_;
  for (Waiter* const each : waiters_)
    if (has_ended_ || (each->is_done() && (!each->takes_slot || wanted-- > 0)))
      each->woken.notify_one();
}

void TargetCaller::receive(std::unique_lock<std::mutex>& lock, Time deadline) {
  is_receiving_ = true;
  lock.unlock();
  pollfd readable{socket_.get(), POLLIN, 0};
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(
      std::clamp<Duration>(deadline - net::Loop::now(), Duration::zero(), std::chrono::hours(1)));
  const bool has_input = poll(&readable, 1, static_cast<int>(left.count())) > 0;
  TargetCall call;
  Fd file;
  const bool has_call = has_input && receive_call(socket_, call, file, MSG_DONTWAIT);
  file = as_path_only(std::move(file));
  lock.lock();
  is_receiving_ = false;
  if (has_call && slots_[call.slot].use == Use::kPosted) {
    if (post_failure_) post_failure_ = outcome_of(*memory_, call);
    slots_[call.slot] = {};
  } else if (has_call && slots_[call.slot].use == Use::kCalled) {
    slots_[call.slot] = {Use::kReturned, call, 0, std::move(file)};
  } else if (has_input) {
    has_ended_ = true;
  }
  wake();
}

bool serve_target_calls(const Fd& socket, unsigned threads, const TargetHandler& handle,
                        const std::stop_token& stop, const std::function<Fd()>& open_staged) {
  const std::stop_callback on_stop(stop, [&] { shutdown(socket.get(), SHUT_RDWR); });
  const auto memory = SharedMemory::receive(kTargetSlots * kTargetSlotBytes, socket);
  if (!memory) return false;
  std::mutex receiving;
  bool is_confirmed = false;  // guarded by `receiving`
  const auto respond = [&](TargetCall call) {
    const MutableBytes slot = slot_in(*memory, call);
    const Result<std::size_t> length = handle(call, slot);
    const std::string message =
        length ? "" : length.error().message.substr(0, kMaxTargetErrorBytes);
    std::copy(message.begin(), message.end(), slot.begin());
    call.exit_code = static_cast<std::uint32_t>(length ? kOk : exit_code_of(length.error().code));
    call.bytes = static_cast<std::uint32_t>(length ? *length : message.size());
    const bool wants_staged =
        call.op == TargetCall::Op::kWrite && call.offset == TargetCall::kWantsStaged;
    // The kernel limits the descriptors in flight, and the agent can do without this one.
    if (!wants_staged || !open_staged || !send_call(socket, call, open_staged()))
      send_call(socket, call);
  };
  on_threads(threads, threads, [&] {
    std::unique_lock lock(receiving);
    TargetCall call;
    for (Fd unused; !is_confirmed && receive_call(socket, call, unused, MSG_WAITALL);) {
      is_confirmed = call.op == TargetCall::Op::kConfirm;
      if (is_confirmed) return;
      // Waking the next receiver costs as much as a small write, so a lone write does not.
      if (call.op != TargetCall::Op::kWrite || has_next_call(socket)) lock.unlock();
      respond(call);
      if (!lock.owns_lock()) lock.lock();
    }
  });
  return is_confirmed;
}

}  // namespace p2p::agent
