#include "copy/executable.h"

#include <elf.h>

#include <catch2/catch.hpp>
#include <random>
#include <sstream>

namespace p2p::copy {
namespace {

std::string small_elf() {
  struct Image {
    Elf64_Ehdr header{.e_ident = {ELFMAG0, 'E', 'L', 'F'},
                      .e_machine = EM_AARCH64,
                      .e_phoff = sizeof(Elf64_Ehdr),
                      .e_phentsize = sizeof(Elf64_Phdr),
                      .e_phnum = 1};
    Elf64_Phdr segment{.p_filesz = sizeof(Image)};
    char strings[48] = "GLIBC_2.9\0GLIBC_2.28\0GLIBC_2.3.4\0GLIBC_2.";
  } const image{};
  return {reinterpret_cast<const char*>(&image), sizeof image};
}

Result<Executable> executable_of(const std::string& bytes) {
  std::istringstream file(bytes);
  return read_executable(file);
}

TEST_CASE("an executable states its machine and its newest glibc") {
  const auto found = executable_of(small_elf() + "debug information, GLIBC_2.99");
  REQUIRE(found);
  CHECK(found->bytes == small_elf());
  CHECK(found->machine == "aarch64");
  CHECK(found->glibc == "2.28");
}

TEST_CASE("a damaged executable is refused or read within its file") {
  for (std::size_t size = 0; size < small_elf().size(); ++size)
    CHECK_FALSE(executable_of(small_elf().substr(0, size)));

  std::mt19937 random(1);
  for (int round = 0; round < 5000; ++round) {
    std::string bytes = small_elf();
    for (int i = 0; i < 3; ++i) bytes[random() % bytes.size()] = static_cast<char>(random());
    const auto found = executable_of(bytes);
    REQUIRE((!found || found->bytes.size() <= bytes.size()));
  }
}

}  // namespace
}  // namespace p2p::copy
