#include "agent/target_channel.h"

#include <fcntl.h>
#include <sys/socket.h>

#include <atomic>
#include <catch2/catch.hpp>
#include <future>

#include "base/random.h"
#include "os/on_threads.h"

namespace p2p::agent {
namespace {

struct TargetEnds {
  TargetEnds() {
    std::array<int, 2> ends{};
    REQUIRE(socketpair(AF_UNIX, SOCK_STREAM, 0, ends.data()) == 0);
    caller = TargetCaller::start(Fd(ends[0]));
    command = Fd(ends[1]);
  }

  std::shared_ptr<TargetCaller> caller;
  Fd command;
};

TEST_CASE("more callers than slots each get their own result or error") {
  const TargetEnds ends;
  auto served = std::async(std::launch::async, [&] {
    return serve_target_calls(ends.command, 3,
                              [](const TargetCall& call, MutableBytes slot) -> Result<std::size_t> {
                                if (call.chunk % 7 == 0) return Error{ErrorCode::kDiskFull, "full"};
                                put_u32(slot.data(), call.chunk);
                                return std::size_t{4};
                              },
                              {});
  });
  std::atomic<std::uint32_t> next = 0, right = 0;
  on_threads(2 * kTargetSlots, SIZE_MAX, [&] {
    for (std::uint32_t chunk = next++; chunk < 1000; chunk = next++) {
      const Status outcome =
          ends.caller->call({TargetCall::Op::kRead, chunk}, {}, {}, [&](ByteView result) {
            right += get_u32(result.data()) == chunk;
            return Status();
          });
      right += !outcome && chunk % 7 == 0 && outcome.error().code == ErrorCode::kDiskFull;
    }
  });
  ends.caller->close(true);
  CHECK(served.get());
  CHECK(right == 1000);
}

TEST_CASE(
    "a command that lags misses chunks, and gets the others even after the agent has closed") {
  for (const bool confirms : {false, true}) {
    TargetEnds ends;
    for (std::uint32_t chunk = 0; chunk <= kTargetSlots; ++chunk)
      CHECK(ends.caller->post({TargetCall::Op::kWrite, chunk}, bytes_of("data"), {}) ==
            (chunk < kTargetSlots));
    std::exchange(ends.caller, nullptr)->close(confirms);
    std::uint32_t written = 0;
    const auto count = [&](const TargetCall& call, MutableBytes slot) -> Result<std::size_t> {
      written += text_of(slot.first(call.bytes)) == "data";
      return std::size_t{0};
    };
    CHECK(serve_target_calls(ends.command, 1, count, {}) == confirms);
    CHECK(written == kTargetSlots);
  }
}

TEST_CASE("a write that asks for the staged files gets a descriptor that only names them") {
  const TargetEnds ends;
  auto served = std::async(std::launch::async, [&] {
    return serve_target_calls(
        ends.command, 2,
        [](const TargetCall&, MutableBytes) -> Result<std::size_t> { return std::size_t{0}; }, {},
        [] { return Fd(open("/", O_RDONLY | O_CLOEXEC)); });
  });
  Fd unasked, asked;
  CHECK(ends.caller->call({TargetCall::Op::kWrite}, {}, {}, nullptr, &unasked));
  CHECK(ends.caller->call({TargetCall::Op::kWrite, 0, TargetCall::kWantsStaged}, {}, {}, nullptr,
                          &asked));
  ends.caller->close(true);
  CHECK(served.get());
  CHECK_FALSE(unasked);
  REQUIRE(asked);
  CHECK((fcntl(asked.get(), F_GETFL) & O_PATH) != 0);
}

TEST_CASE("the failure of a posted write is kept until the target is opened again") {
  const TargetEnds ends;
  std::atomic<std::uint32_t> handled = 0;
  auto served = std::async(std::launch::async, [&] {
    return serve_target_calls(ends.command, 3,
                              [&](const TargetCall& call, MutableBytes) -> Result<std::size_t> {
                                ++handled;
                                if (call.chunk == 50) return Error{ErrorCode::kDiskFull, "full"};
                                return std::size_t{0};
                              },
                              {});
  });
  for (std::uint32_t chunk = 0; chunk < 100; ++chunk) {
    if (chunk == 50) CHECK(ends.caller->await_posts());
    CHECK(ends.caller->post({TargetCall::Op::kWrite, chunk}, bytes_of("data"), Duration::max()));
  }
  const Status awaited = ends.caller->await_posts();
  CHECK(handled == 100);
  CHECK((!awaited && awaited.error().code == ErrorCode::kDiskFull));
  CHECK_FALSE(ends.caller->post_failure());
  CHECK(ends.caller->call({TargetCall::Op::kOpen}));
  CHECK(ends.caller->post_failure());
  ends.caller->close(true);
  CHECK(served.get());
}

TEST_CASE("random responses of a command stay within their slot") {
  Random random(1);
  for (int round = 0; round < 300; ++round) {
    const TargetEnds ends;
    const auto below = [&](std::uint64_t end) {
      return static_cast<std::uint32_t>(random.below(end));
    };
    const TargetCall response{.bytes = below(2 * kTargetSlotBytes),
                              .slot = below(2) * below(20),
                              .exit_code = below(2) * below(300)};
    const std::size_t sent = sizeof response - below(2);
    REQUIRE(send(ends.command.get(), &response, sent, 0) > 0);
    const bool is_valid = sent == sizeof response && response.bytes <= kTargetSlotBytes &&
                          response.slot == 0 && response.exit_code == 0;
    CHECK(ends.caller->call({}).has_value() == is_valid);
  }
}

}  // namespace
}  // namespace p2p::agent
