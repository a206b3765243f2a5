#include "copy/executable.h"

#include <elf.h>

#include <algorithm>
#include <charconv>
#include <cstring>

#include "absl/strings/str_cat.h"

namespace p2p::copy {
namespace {

bool read_at(std::istream& file, std::uint64_t offset, void* out, std::size_t bytes) {
  return file.seekg(static_cast<std::streamoff>(offset)) &&
         file.read(static_cast<char*>(out), static_cast<std::streamsize>(bytes));
}

// The names of the symbol versions that it needs are among its strings.
std::string newest_glibc_in(std::string_view bytes) {
  constexpr std::string_view kPrefix = "GLIBC_2.";
  unsigned newest = 0;
  for (std::size_t at = 0; (at = bytes.find(kPrefix, at)) != bytes.npos;) {
    at += kPrefix.size();
    unsigned minor = 0;
    std::from_chars(bytes.data() + at, bytes.data() + bytes.size(), minor);
    newest = std::max(newest, minor);
  }
  return absl::StrCat("2.", newest);
}

}  // namespace

Result<Executable> read_executable(std::istream& file) {
  const Error invalid = malformed_error("it is not a whole 64-bit ELF file");
  Elf64_Ehdr header{};
  if (!read_at(file, 0, &header, sizeof header)) return invalid;
  if (std::memcmp(header.e_ident, ELFMAG, SELFMAG) != 0 || header.e_phentsize != sizeof(Elf64_Phdr))
    return invalid;

  const auto limit = static_cast<std::uint64_t>(file.seekg(0, std::ios::end).tellg());
  std::uint64_t size = sizeof header;
  for (std::size_t i = 0; i < header.e_phnum; ++i) {
    Elf64_Phdr segment{};
    if (!read_at(file, header.e_phoff + i * sizeof segment, &segment, sizeof segment))
      return invalid;
    if (segment.p_offset > limit || segment.p_filesz > limit - segment.p_offset) return invalid;
    size = std::max(size, segment.p_offset + segment.p_filesz);
  }

  Executable found{std::string(size, '\0')};
  if (!read_at(file, 0, found.bytes.data(), size)) return invalid;
  header.e_shoff = header.e_shnum = header.e_shstrndx = 0;
  std::memcpy(found.bytes.data(), &header, sizeof header);

  if (header.e_machine == EM_X86_64) found.machine = "x86_64";
  if (header.e_machine == EM_AARCH64) found.machine = "aarch64";
  found.glibc = newest_glibc_in(found.bytes);
  return found;
}

}  // namespace p2p::copy
