#include "copy/host_list.h"

#include <catch2/catch.hpp>

#include "absl/strings/str_join.h"
#include "base/random.h"

using namespace p2p;
using namespace p2p::copy;

namespace {

std::string expanded(std::string_view list) {
  HostList hosts;
  const Status added = hosts.add(list);
  return added                                     ? absl::StrJoin(hosts.names(), " ")
         : added.error().code == ErrorCode::kLimit ? "limit"
                                                   : "invalid";
}

}  // namespace

TEST_CASE("host lists have the ranges of pdsh and Slurm") {
  CHECK(expanded("b,u@a,b") == "b u@a");
  CHECK(expanded("gpu[08-10,3].x") == "gpu08.x gpu09.x gpu10.x gpu3.x");
  CHECK(expanded("r[1-2]n[9-10]") == "r1n9 r1n10 r2n9 r2n10");
  CHECK(expanded("u@[2001:db8::7]") == "u@2001:db8::7");
  for (const char* bad :
       {"a[", "a]", "a[]", "a[2-1]", "a[x]", "-oX", "u@-x", "@a", "a@", "a;b", "a:22"})
    CHECK(expanded(bad) == "invalid");
  CHECK(expanded(std::string(kMaxHostNameBytes + 1, 'a')) == "invalid");
  CHECK(expanded("n[1-20000]").ends_with("n20000"));
  for (const char* many : {"n[0-20000]", "n[1-999999999]", "n[1-200]m[1-101]", "n[1-20000],x"})
    CHECK(expanded(many) == "limit");
  CHECK_FALSE(HostList().add_file(std::string(kMaxHostFileBytes + 1, ' ')));
}

TEST_CASE("a destination is split at its first colon outside of brackets") {
  const auto split = split_remote_path("u@[::1],a[1,2]:/x:y");
  REQUIRE(split);
  CHECK(split->hosts == "u@[::1],a[1,2]");
  CHECK(split->path == "/x:y");
  CHECK_FALSE(split_remote_path("./a:b"));
}

TEST_CASE("a port between the host and the path is refused") {
  for (const char* text : {"a:2222:/srv", "u@a:22:", "a[1-2]:22:app", "[::1]:22:/srv"}) {
    CAPTURE(text);
    const Status checked = check_no_port(split_remote_path(text).value());
    REQUIRE_FALSE(checked);
    CHECK_THAT(checked.error().message, Catch::Contains("by -P"));
  }
  for (const char* text :
       {"a:", "a:2222", "a:2222/x:y", "a:./22:x", "a:22x:y", "a::x", "a:/22:x"}) {
    CAPTURE(text);
    CHECK(check_no_port(split_remote_path(text).value()));
  }
}

TEST_CASE("no text gives a host that a shell or ssh would interpret") {
  Random random(1);
  constexpr std::string_view kSigns = "ab019[],-@:# \n=$'";
  for (int round = 0; round < 20'000; ++round) {
    std::string text(random.below(12), ' ');
    for (char& sign : text) sign = kSigns[random.below(kSigns.size())];
    HostList hosts;
    (void)hosts.add_file(text);
    for (const std::string& name : hosts.names())
      if (name.empty() || name[0] == '-' || name.find_first_of("[],# \n=$'") != std::string::npos)
        FAIL(text);
  }
}

TEST_CASE("hosts are written as ranges that give the same hosts") {
  CHECK(host_ranges({"gpu08", "gpu09", "gpu10", "gpu20", "a", "n1.x", "u@::1"}) ==
        "a,u@[::1],gpu[08-10,20],n1.x");
  Random random(5);
  for (int round = 0; round < 500; ++round) {
    std::set<std::string> names;
    for (int count = 0; count < 12; ++count)
      names.insert(std::string(random.below(2), 'n') + std::string(random.below(2), '0') +
                   std::to_string(random.below(12)) + std::string(random.below(2), 'x'));
    HostList hosts;
    REQUIRE(hosts.add(host_ranges({names.begin(), names.end()})));
    CHECK(std::set(hosts.names().begin(), hosts.names().end()) == names);
  }
}
