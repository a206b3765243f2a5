#include <catch2/catch.hpp>

#include "peer/origin_fallback.h"

using namespace p2p;
using namespace p2p::peer;

namespace {

struct ShortcutFixture {
  bool is_active_after(Duration time) {
    shortcut.update(wait, now);
    now += time;
    shortcut.update(wait, now);
    return shortcut.is_active();
  }
  const Duration delay = kShortcutDelay + kShortcutJitter / 2;
  Time now{};
  OriginShortcut shortcut{kShortcutJitter / 2};
  std::optional<OriginShortcut::Wait> wait = OriginShortcut::Wait{kMinShortcutBytes, true, 0};
};

}  // namespace

TEST_CASE_METHOD(ShortcutFixture, "a read near the origin's reader waits for it") {
  wait->nowhere_offset = 1;
  CHECK_FALSE(is_active_after(100 * delay));
}

TEST_CASE_METHOD(ShortcutFixture, "only the first of a program's far reads is delayed") {
  CHECK_FALSE(is_active_after(kShortcutDelay));
  CHECK(is_active_after(delay - kShortcutDelay));
  wait.reset();
  CHECK(is_active_after(delay));
  wait = OriginShortcut::Wait{2 * kMinShortcutBytes, true, 0};
  CHECK(is_active_after({}));
}

TEST_CASE_METHOD(ShortcutFixture, "a host that another one feeds takes no shortcut") {
  for (int read = 0; read < 100; ++read, ++wait->offset) CHECK_FALSE(is_active_after(delay / 2));
}

TEST_CASE_METHOD(ShortcutFixture, "a shortcut ends when a neighbour is ahead") {
  REQUIRE(is_active_after(delay));
  wait->is_nowhere = false;
  CHECK_FALSE(is_active_after({}));
  wait->is_nowhere = true;
  CHECK_FALSE(is_active_after(delay / 2));
}
