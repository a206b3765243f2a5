#include "copy/login_queue.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <functional>
#include <map>
#include <vector>

#include "copy/shell_errors.h"
#include "copy/source_limits.h"

namespace p2p::copy {
namespace {

using namespace std::chrono_literals;

// Each login takes 0.9 s. It fails if `fate` says so, given the number of logins at its start.
struct Logins {
  using Fate = std::function<std::optional<LoginFailure>(std::size_t host, std::size_t at_once)>;

  Logins(std::size_t hosts, LoginRules rules, const Fate& fate) : attempts(hosts) {
    LoginQueue queue(hosts, rules);
    std::multimap<Time, std::pair<std::size_t, std::optional<LoginFailure>>> running;
    for (std::size_t ended = 0; ended < hosts; took += 100ms) {
      REQUIRE(took < 1h);
      const Time now = Time() + took;
      while (!running.empty() && running.begin()->first <= now) {
        const auto [host, failure] = running.extract(running.begin()).mapped();
        if (failure && queue.on_failed(host, *failure, now)) continue;
        ++ended;
        failed += failure.has_value();
        queue.on_activity(host, now);
        queue.on_ready(host);
      }

      while (const auto host = queue.next(now)) {
        ++attempts[*host];
        running.emplace(now + 900ms, std::pair(*host, fate(*host, running.size() + 1)));
        widest = std::max(widest, running.size());
      }
    }
  }

  std::vector<int> attempts;
  std::size_t failed = 0, widest = 0;
  Duration took{};
};

std::optional<LoginFailure> succeeds(std::size_t, std::size_t) { return std::nullopt; }

}  // namespace

TEST_CASE("logins widen while they succeed, unless their number is fixed") {
  const Logins free(1000, {}, succeeds);
  CHECK(free.widest == kMaxHandshakesAtOnce);
  CHECK(free.took < 11s);

  const std::size_t width = GENERATE(std::size_t{1}, kHandshakesAtOnce, std::size_t{200});
  CHECK(Logins(1000, {width}, succeeds).widest == width);
}

TEST_CASE("no login fails at a shared server that takes ten at once") {
  const std::size_t capacity = GENERATE(10U, 11U, 35U, 100U);
  const Logins shared(1000, {}, [&](std::size_t, std::size_t at_once) {
    return at_once > capacity ? std::optional(LoginFailure::kDropped) : std::nullopt;
  });
  CHECK(shared.failed == 0);
  CHECK(std::ranges::count(shared.attempts, 2) <= std::ptrdiff_t{kMaxHandshakesAtOnce});
}

TEST_CASE("a dead host is retried once, and narrows the logins only meanwhile") {
  const Logins some(1000, {}, [](std::size_t host, std::size_t) {
    return host == 100 ? std::optional(LoginFailure::kDropped) : std::nullopt;
  });
  CHECK(some.failed == 1);
  CHECK(some.attempts[100] == 2);
  CHECK(some.took < 15s);
}

TEST_CASE("a retry does not wait for an extra login that is stuck") {
  LoginQueue queue(13, {});
  const Time start;
  while (queue.next(start)) continue;
  for (const std::size_t host : {0U, 1U}) queue.on_activity(host, start), queue.on_ready(host);
  REQUIRE(queue.next(start) == 10);
  REQUIRE(queue.next(start) == 11);
  REQUIRE(queue.next(start) == 12);
  REQUIRE(queue.on_failed(2, LoginFailure::kDropped, start));
  CHECK_FALSE(queue.next(start + kLoginRetryPause));
  CHECK(queue.next(start + kExtraLoginWait) == 2);
}

TEST_CASE("a refused login is never retried") {
  const LoginRules rules = GENERATE(LoginRules(), LoginRules{kHandshakesAtOnce, kLoginAttempts});
  const Logins some(200, rules, [](std::size_t host, std::size_t) {
    return host % 7 == 0 ? std::optional(LoginFailure::kFinal) : std::nullopt;
  });
  CHECK(std::ranges::max(some.attempts) == 1);

  CHECK(is_ssh_refusal("root@node: Permission denied (publickey,password)."));
  CHECK_FALSE(is_ssh_refusal("kex_exchange_identification: read: Connection reset by peer"));
}

TEST_CASE("warnings of ssh hide neither the cause nor a refusal") {
  ShellErrors errors;
  for (const char* line :
       {"ssh: connect to host a port 22: No route to host\r", "",
        "Warning: Permanently added 'gate' (ED25519) to the list of known hosts.",
        "** WARNING: connection is not using a post-quantum key exchange algorithm.",
        "Connection closed by UNKNOWN port 65535"})
    errors.add(line);
  CHECK(errors.cause() == "ssh: connect to host a port 22: No route to host");
  CHECK_FALSE(errors.has_refusal());

  errors.add("me@gate: Permission denied (publickey).");
  for (std::size_t i = 0; i < kKeptErrorLines; ++i)
    errors.add("kex_exchange_identification: closed");
  CHECK(errors.has_refusal());
  CHECK(errors.cause().ends_with("(publickey)."));
}

TEST_CASE("uploads of the binary do not widen") {
  LoginQueue queue(1000, {});
  std::size_t started = 0;
  while (const auto host = queue.next(Time())) {
    queue.on_activity(*host, Time());
    ++started;
  }
  CHECK(started == kHandshakesAtOnce);
}

TEST_CASE("each limit that cannot hold the hosts is named") {
  using Catch::Matchers::Contains;
  const SourceLimits limits{1024, {2000, 3000}, std::uint64_t{8} << 30};
  CHECK(find_shortages(496, false, limits).empty());
  CHECK_THAT(find_shortages(497, false, limits).at(0).text, Contains("ulimit -Hn"));
  CHECK(find_shortages(1000, false, limits).size() == 1);
  CHECK_THAT(find_shortages(1000, true, limits).at(1).text, Contains("ulimit -u"));
  CHECK_THAT(find_shortages(3000, false, limits).at(2).text, Contains("TasksMax"));
  CHECK_THAT(find_shortages(20000, false, limits).at(3).text, Contains("memory"));
}

}  // namespace p2p::copy
