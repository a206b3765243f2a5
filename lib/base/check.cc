#include "base/check.h"

#include <cstdio>
#include <cstdlib>

#include "base/version.h"

namespace p2p::internal {

void check_failed(const char* condition, const char* file, int line) {
  std::fprintf(stderr,
               "p2p %s: internal error, please report this bug: check '%s' failed at %s:%d\n",
               kProgramVersion, condition, file, line);
  std::abort();
}

}  // namespace p2p::internal
