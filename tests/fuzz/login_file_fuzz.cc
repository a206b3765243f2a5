// The login files of container tools, and the output of their credential helpers.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "images/login_file.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string text(data, data + size);
  const auto check = [](const std::optional<p2p::images::Login>& login) {
    P2P_CHECK(!login || login->authorization.find_first_of("\r\n") == std::string::npos);
  };
  if (const auto entry = p2p::images::parse_login_file(text, {"r.test", "team/app", "v1", {}})) {
    P2P_CHECK(entry->helper.find('/') == std::string::npos);
    check(entry->login);
  }
  if (const auto login = p2p::images::parse_helper_output(text)) check(*login);
  return 0;
}
