// Catch2 version 2 cannot skip a test at run time. See docs/testing.md.
#pragma once

#include <string>

namespace p2p::test {

// Reports the running test as skipped, unless it fails. It does not end the test, so write
// `return skip("...");` where the rest cannot run.
void skip(const std::string& reason);

}  // namespace p2p::test
