// The fuzzer's entry point: passes each input to the target that P2P_FUZZ_TARGET names.
#include <cstdio>
#include <cstdlib>

#include "tests/fuzz/targets.h"

namespace {

FuzzTarget select_target() {
  const char* const name = std::getenv("P2P_FUZZ_TARGET");
  for (const FuzzTarget& target : fuzz_targets())
    if (name != nullptr && target.name == name) return target;
  std::fputs("set P2P_FUZZ_TARGET to the name of a folder in tests/fuzz/corpus\n", stderr);
  std::_Exit(2);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static const FuzzTarget target = select_target();
  return target.run(data, size);
}
