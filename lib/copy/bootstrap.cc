#include "copy/bootstrap.h"

#include <elf.h>
#include <sys/auxv.h>
#include <sys/utsname.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <span>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "copy/frames.h"
#include "crypto/digest.h"
#include "os/rooted.h"

namespace p2p::copy {
namespace {

constexpr std::size_t kBinaryHashDigits = 16;

// Hosts may share a home over NFS, where replacing a running binary would crash it. So `ln` lets
// the first upload win.
constexpr const char* kScript = R"sh({
unset P2P_CONFIG
say() { printf '\n%s%s\n' '@MARKER@' "$*"; }
works() { [ "$("$1" cp-host @ARGUMENTS@ --check </dev/null 2>/dev/null)" = '
@MARKER@ready' ]; }
run() { if works "$1"; then exec "$1" cp-host @ARGUMENTS@; fi; }
own() { [ -O "$1" ] && [ ! -h "$1" ]; }
new=
refuse() { rm -f "$new"; say "unsupported $*"; exit 1; }
set -- "${XDG_CACHE_HOME:-$HOME/.cache}/p2p/bin" "${TMPDIR:-/tmp}/p2p-bin-$(id -u)" "/var/tmp/p2p-bin-$(id -u)"
for folder; do if own "$folder"; then run "$folder/@NAME@"; fi; done
run p2p
[ "$(uname -sm)" = '@SYSTEM@' ] ||
  refuse "it runs $(uname -sm), and this p2p is for @SYSTEM@; install p2p 0.4.0 or later for that system in its PATH"
trap 'rm -f "$new"' EXIT
trap 'exit 1' HUP INT PIPE TERM
for folder; do
  rm -f "$new"
  (umask 077 && mkdir -p "$folder") 2>/dev/null && own "$folder" && new=$(mktemp "$folder/p2p-new.XXXXXX" 2>/dev/null) || continue
  { echo '#!/bin/sh' >"$new" && chmod 700 "$new" && "$new"; } </dev/null 2>/dev/null || continue
  find "$folder" -name 'p2p-*' -type f -mtime +30 -exec rm -f {} + 2>/dev/null
  say send
  head -c @BYTES@ | { cat >"$new" 2>/dev/null || cat >/dev/null; }
  [ "$(wc -c <"$new")" -eq @BYTES@ ] || continue
  works "$new" ||
    refuse "this p2p needs glibc 2.34 or later, and does not run there ($("$new" version 2>&1 </dev/null | head -n 1)); install a p2p that was built on that system in its PATH"
  ln "$new" "$folder/@NAME@" 2>/dev/null
  works "$folder/@NAME@" || mv -f "$new" "$folder/@NAME@"
  rm -f "$new"
  run "$folder/@NAME@"
done
refuse "it has no p2p, and each of $* is full, read-only or mounted noexec; install p2p in its PATH, or set XDG_CACHE_HOME there"
}
)sh";

// Leaves out the symbols and debug information, which follow the segments and can be most of it.
Result<std::string> loadable_part(const std::filesystem::path& program) {
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the address as a number
  const auto* const segments = reinterpret_cast<const Elf64_Phdr*>(getauxval(AT_PHDR));
  std::size_t size = 0;
  for (const Elf64_Phdr& segment : std::span(segments, getauxval(AT_PHNUM)))
    size = std::max<std::size_t>(size, segment.p_offset + segment.p_filesz);
  std::string bytes(size, '\0');
  if (!std::ifstream(program, std::ios::binary).read(bytes.data(), std::streamsize(size)))
    return system_error("read", program, errno);
  Elf64_Ehdr header;
  std::memcpy(&header, bytes.data(), sizeof header);
  header.e_shoff = header.e_shnum = header.e_shstrndx = 0;
  std::memcpy(bytes.data(), &header, sizeof header);
  return bytes;
}

}  // namespace

Result<Bootstrap> Bootstrap::make(Duration timeout) {
  std::error_code failure;
  const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", failure);
  if (failure) return system_error("find", "this program", failure.value());
  P2P_ASSIGN(std::string binary, loadable_part(self));
  utsname system{};
  uname(&system);
  const std::string version = absl::StrCat(kProtocolVersion),
                    seconds =
                        absl::StrCat(std::chrono::ceil<std::chrono::seconds>(timeout).count());
  std::string script = absl::StrReplaceAll(
      kScript,
      {{"@MARKER@", std::string(kMarker)},
       {"@ARGUMENTS@", version + " " + seconds},
       {"@NAME@", "p2p-" + chunk_digest(bytes_of(binary)).hex().substr(0, kBinaryHashDigits)},
       {"@SYSTEM@", absl::StrCat(system.sysname, " ", system.machine)},
       {"@BYTES@", absl::StrCat(binary.size())}});
  return Bootstrap{{self, "cp-host", version, seconds}, std::move(script), std::move(binary)};
}

}  // namespace p2p::copy
