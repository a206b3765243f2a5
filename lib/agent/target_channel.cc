#include "agent/target_channel.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>

#include "base/exit_code.h"
#include "net/loop.h"
#include "os/on_threads.h"

namespace p2p::agent {
namespace {

constexpr std::size_t kMaxTargetErrorBytes = std::size_t{16} * 1024;

// The socket never holds more calls than there are slots, so it takes each at once and whole.
bool send_call(const Fd& socket, const TargetCall& call) {
  return ::send(socket.get(), &call, sizeof call, MSG_NOSIGNAL | MSG_DONTWAIT) == sizeof call;
}

bool receive_call(const Fd& socket, TargetCall& call, int flags) {
  return TEMP_FAILURE_RETRY(recv(socket.get(), &call, sizeof call, flags)) == sizeof call &&
         call.slot < kTargetSlots && call.bytes <= kTargetSlotBytes;
}

MutableBytes slot_in(const SharedMemory& memory, const TargetCall& call) {
  return memory.bytes().subspan(call.slot * kTargetSlotBytes, kTargetSlotBytes);
}

}  // namespace

std::shared_ptr<TargetCaller> TargetCaller::start(Fd socket) {
  auto memory = SharedMemory::create_and_send(kTargetSlots * kTargetSlotBytes, socket);
  return memory ? std::make_shared<TargetCaller>(std::move(socket), std::move(memory)) : nullptr;
}

TargetCaller::TargetCaller(Fd socket, std::unique_ptr<SharedMemory> memory)
    : socket_(std::move(socket)), memory_(std::move(memory)) {}

Status TargetCaller::call(TargetCall call, ByteView data, ByteView more,
                          const OnResult& on_result) {
  const bool is_sent = send(call, Use::kCalled, data, more, kNever);
  std::unique_lock lock(mutex_);
  Slot& slot = slots_[call.slot];
  if (!is_sent || !wait(lock, kNever, [&] { return slot.use == Use::kReturned; }))
    return Error{ErrorCode::kInterrupted, "the command that writes the target has ended"};
  lock.unlock();
  const ByteView result = slot_in(*memory_, call).first(slot.returned.bytes);
  Status outcome;
  if (slot.returned.exit_code != 0)
    outcome = Error{error_code_of(static_cast<int>(slot.returned.exit_code)),
                    std::string(text_of(result).substr(0, kMaxTargetErrorBytes))};
  else if (on_result)
    outcome = on_result(result);
  lock.lock();
  slot.use = Use::kFree;
  changed_.notify_all();
  return outcome;
}

bool TargetCaller::post(TargetCall call, ByteView data, Duration timeout) {
  return send(call, Use::kPosted, data, {}, net::Loop::now() + timeout);
}

void TargetCaller::close(bool confirms) {
  const std::lock_guard lock(mutex_);
  if (!std::exchange(has_ended_, true) && confirms) send_call(socket_, {TargetCall::Op::kConfirm});
  shutdown(socket_.get(), SHUT_RDWR);
  changed_.notify_all();
}

bool TargetCaller::send(TargetCall& call, Use use, ByteView data, ByteView more, Time deadline) {
  P2P_CHECK(data.size() + more.size() <= kTargetSlotBytes);
  std::unique_lock lock(mutex_);
  const auto first_free = [this] {
    return static_cast<std::uint32_t>(std::ranges::find(slots_, Use::kFree, &Slot::use) -
                                      slots_.begin());
  };
  if (has_ended_ || !wait(lock, deadline, [&] { return first_free() < kTargetSlots; }))
    return false;
  call.slot = first_free();
  slots_[call.slot].use = use;
  lock.unlock();
  std::copy(more.begin(), more.end(),
            std::copy(data.begin(), data.end(), slot_in(*memory_, call).begin()));
  if (!data.empty()) call.bytes = static_cast<std::uint32_t>(data.size() + more.size());
  if (send_call(socket_, call)) return true;
  close(false);
  return false;
}

bool TargetCaller::wait(std::unique_lock<std::mutex>& lock, Time deadline,
                        const std::function<bool()>& is_done) {
  const auto is_pending = [](const Slot& each) {
    return each.use == Use::kPosted || each.use == Use::kCalled;
  };
  for (bool is_late = false; !is_done(); is_late = net::Loop::now() >= deadline) {
    if (has_ended_ || is_late) return false;
    if (!is_receiving_ && std::ranges::any_of(slots_, is_pending))
      receive(lock, deadline);
    else if (deadline == kNever)
      changed_.wait(lock);
    else
      changed_.wait_for(lock, deadline - net::Loop::now());
  }
  return true;
}

void TargetCaller::receive(std::unique_lock<std::mutex>& lock, Time deadline) {
  is_receiving_ = true;
  lock.unlock();
  pollfd readable{socket_.get(), POLLIN, 0};
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(
      std::clamp<Duration>(deadline - net::Loop::now(), Duration::zero(), std::chrono::hours(1)));
  const bool has_input = poll(&readable, 1, static_cast<int>(left.count())) > 0;
  TargetCall call;
  const bool has_call = has_input && receive_call(socket_, call, MSG_DONTWAIT);
  lock.lock();
  is_receiving_ = false;
  if (has_call && slots_[call.slot].use == Use::kPosted)
    slots_[call.slot].use = Use::kFree;
  else if (has_call && slots_[call.slot].use == Use::kCalled)
    slots_[call.slot] = {Use::kReturned, call};
  else if (has_input)
    has_ended_ = true;
  changed_.notify_all();
}

bool serve_target_calls(const Fd& socket, unsigned threads, const TargetHandler& handle,
                        const std::stop_token& stop) {
  const std::stop_callback on_stop(stop, [&] { shutdown(socket.get(), SHUT_RDWR); });
  const auto memory = SharedMemory::receive(kTargetSlots * kTargetSlotBytes, socket);
  if (!memory) return false;
  std::mutex receiving;
  bool is_confirmed = false;  // guarded by `receiving`
  const auto next = [&](TargetCall& call) {
    const std::lock_guard lock(receiving);
    if (is_confirmed || !receive_call(socket, call, MSG_WAITALL)) return false;
    is_confirmed = call.op == TargetCall::Op::kConfirm;
    return !is_confirmed;
  };
  on_threads(threads, threads, [&] {
    for (TargetCall call; next(call); send_call(socket, call)) {
      const MutableBytes slot = slot_in(*memory, call);
      const Result<std::size_t> length = handle(call, slot);
      const std::string message =
          length ? "" : length.error().message.substr(0, kMaxTargetErrorBytes);
      std::copy(message.begin(), message.end(), slot.begin());
      call.exit_code = static_cast<std::uint32_t>(length ? kOk : exit_code_of(length.error().code));
      call.bytes = static_cast<std::uint32_t>(length ? *length : message.size());
    }
  });
  return is_confirmed;
}

}  // namespace p2p::agent
