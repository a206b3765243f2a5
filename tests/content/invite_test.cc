#include "content/invite.h"

#include <catch2/catch.hpp>
#include <random>

#include "crypto/invite_key.h"

using namespace p2p;

TEST_CASE("an expiring invite holds no cluster key, and no typing error makes another invite") {
  init_crypto();
  const Secret key = derive_key("test", {});
  Invite invite{{}, {{"a.example", 7000}, {"192.0.2.1", 7001}}, key};
  CHECK(*Invite::parse("p2p join '" + invite.to_string() + "'") == invite);
  invite.expire_at(std::int64_t{1} << 40);
  CHECK(invite_expiry(invite.key) == UINT32_MAX);
  CHECK(invite.is_for(key));
  CHECK_FALSE(invite.is_for(Secret()));
  invite.key = invite_key(key, bytes_of("a fixed id.."));
  const std::string text = invite.to_string();
  CHECK(text.find(key.reveal().substr(20, 8)) == text.npos);
  CHECK(*Invite::parse("p2p join\r\n <" + text + ">.\r\n") == invite);
  std::mt19937 random(1);
  for (int round = 0; round < 5000; ++round) {
    std::string typed = text;
    const std::size_t at = random() % text.size(), removed = random() % 3, added = random() % 2;
    typed.replace(at, removed, added, static_cast<char>(' ' + random() % 95));
    CAPTURE(typed);
    if (const auto read = Invite::parse(typed)) REQUIRE(*read == invite);
  }
}
