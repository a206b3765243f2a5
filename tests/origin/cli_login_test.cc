#include "origin/cli_login.h"

#include <catch2/catch.hpp>

#include "origin/environment.h"

namespace p2p::origin {
namespace {

TEST_CASE("a CLI's token has its stated expiry, or a short one") {
  CHECK(parse_az_token(R"({"accessToken": "a", "expires_on": 1000})").value().expiry ==
        WallTime(std::chrono::seconds(1000)));
  for (const auto& issued :
       {parse_az_token(R"({"accessToken": "a"})"), parse_gcloud_token("a\n")}) {
    CHECK(issued.value().credentials.session_token == "a");
    CHECK(issued.value().expiry <= wall_time() + kAssumedTokenLife);
  }
  for (const char* text : {"", "two\nlines", "Please log in", "\xff"}) {
    CHECK_FALSE(parse_gcloud_token(text));
    CHECK_FALSE(parse_az_token(text));
  }
}

TEST_CASE("an unattended program cannot prompt, hang or flood") {
  const auto failure_of = [](const char* script, Duration timeout = kCliTimeout) {
    const auto output = run_unattended({"sh", "-c", script}, {}, timeout, 100, {});
    REQUIRE_FALSE(output);
    return output.error();
  };
  CHECK(failure_of("read a || read a </dev/tty").code == ErrorCode::kRefused);
  CHECK(failure_of(R"(echo SECRET; printf 'log\n\033 in\n' >&2; exit 3)").message ==
        "sh exited with code 3: log in");
  CHECK(failure_of("sleep 1000", std::chrono::milliseconds(100)).code == ErrorCode::kUnreachable);
  CHECK(failure_of("yes").code == ErrorCode::kLimit);
}

}  // namespace
}  // namespace p2p::origin
