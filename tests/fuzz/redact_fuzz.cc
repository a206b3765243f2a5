// No surrounding text keeps a key or a password from being redacted.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/redact.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string text(data, data + size);
  const std::string message =
      text + " q7Zk2LmX9vBn4RtY8wCe1HsJ6uDf3GaP0oNi5KxVbTQ redis://:pw@host " + text;
  P2P_CHECK(p2p::is_key_text(message));
  P2P_CHECK(p2p::redact_secrets(message).find(" [redacted] redis://:[redacted]@host ") !=
            std::string::npos);
  return 0;
}
