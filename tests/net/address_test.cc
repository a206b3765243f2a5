#include "net/sockets/address.h"

#include <catch2/catch.hpp>
#include <string>

#include "absl/strings/str_join.h"

using namespace p2p;
using namespace p2p::net;

namespace {

HostAddress plain(const char* text) { return {*IpAddress::parse(text)}; }
HostAddress routed(const char* text) { return {*IpAddress::parse(text), true}; }
HostAddress inner(const char* text) { return {*IpAddress::parse(text), false, true}; }

std::string best(std::vector<HostAddress> addresses) {
  return absl::StrJoin(best_addresses(std::move(addresses)), " ",
                       [](std::string* out, const IpAddress& each) { *out += each.to_string(); });
}

}  // namespace

TEST_CASE("the address of the default route is the first that others are told") {
  CHECK(best({plain("10.0.0.3"), routed("192.168.1.5"), plain("172.16.0.9")}) ==
        "192.168.1.5 10.0.0.3 172.16.0.9");
  CHECK(best({routed("2001:db8::5"), plain("10.0.0.3"), routed("192.168.1.5")}) ==
        "192.168.1.5 2001:db8::5 10.0.0.3");
}

TEST_CASE("bridges to containers are named only where nothing better is there") {
  CHECK(best({inner("172.17.0.1"), routed("192.168.1.5"), inner("172.18.0.1")}) == "192.168.1.5");
  CHECK(best({inner("172.17.0.1"), plain("192.168.1.5")}) == "192.168.1.5");
  CHECK(best({inner("172.17.0.1")}) == "172.17.0.1");
  CHECK(best({inner("172.17.0.1"), plain("169.254.7.2")}) == "169.254.7.2 172.17.0.1");
}

TEST_CASE("link-local addresses are named only where there are no others") {
  CHECK(best({plain("169.254.7.2"), plain("fe80::1"), plain("10.0.0.3")}) == "10.0.0.3");
  CHECK(best({plain("169.254.7.2"), plain("fe80::1"), plain("127.0.0.1")}) == "169.254.7.2");
}

TEST_CASE("loopback stands alone") {
  CHECK(best({}) == "127.0.0.1");
  CHECK(best({plain("fe80::1"), plain("::1")}) == "127.0.0.1");
  CHECK_FALSE(host_addresses().empty());
  CHECK(main_address() == host_addresses().front());
}
