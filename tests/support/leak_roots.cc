// Linked into p2p under the address sanitizer. At each exit, the leak check would scan 100 MB of
// UBSan's descriptors in .data, which took nearly half of the CPU time of the end-to-end tests.
// Leaving out that section hides no leak. It can cause a false report, if only a global with a
// constant, non-zero initial value points to an allocation.
#include <link.h>

#include <cstdlib>
#include <span>
#include <string_view>

// The linter's compiler may lack <sanitizer/lsan_interface.h>.
extern "C" void __lsan_register_root_region(const void* start, std::size_t bytes);
extern "C" const char* __lsan_default_options() { return "use_globals=0"; }

namespace {

int register_globals(dl_phdr_info* object, std::size_t /*size*/, void* /*context*/) {
  const std::string_view name = object->dlpi_name;
  // The allocator's own pointers would make leaked memory look reachable.
  if (name.find("libasan") != std::string_view::npos) return 0;

  const bool is_program = name.empty();
  for (const auto& segment : std::span(object->dlpi_phdr, object->dlpi_phnum)) {
    const std::size_t skipped = is_program ? segment.p_filesz : 0;
    if (segment.p_type != PT_LOAD || (segment.p_flags & PF_W) == 0) continue;
    const auto start = object->dlpi_addr + segment.p_vaddr + skipped;
    // NOLINTNEXTLINE(performance-no-int-to-ptr): the loader gives addresses as numbers
    __lsan_register_root_region(reinterpret_cast<void*>(start), segment.p_memsz - skipped);
  }
  return 0;
}

// Runs before the leak check, and also sees the libraries that dlopen() has loaded.
[[maybe_unused]] const int kAtExit =
    std::atexit([] { dl_iterate_phdr(register_globals, nullptr); });

}  // namespace
