#include "copy/bootstrap.h"

#include <elf.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <span>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "copy/frames.h"
#include "crypto/digest.h"
#include "os/child_process.h"
#include "os/rooted.h"

namespace p2p::copy {
namespace {

constexpr std::size_t kBinaryHashDigits = 16;

// Hosts may share a home over NFS, where replacing a running binary would crash it. So `ln` lets
// the first upload win. With `as_root`, a program runs only if no third user can change it or any
// folder above it.
constexpr const char* kScript = R"sh({
unset P2P_CONFIG
say() { printf '\n%s%s\n' '@MARKER@' "$*"; }
say login
version=@VERSION@
sudo=
[ -z "$as_root" ] || [ "$(id -u)" = 0 ] || sudo='sudo -n'
guarded() {
  [ "${1#/}" != "$1" ] && [ -n "$(find "$1" -prune \( -user 0 -o -user "$(id -u)" \) \( ! -perm -020 ! -perm -002 -o -type d -perm -1000 \))" ] &&
    { [ "$1" = / ] || guarded "$(dirname "$1")"; }
}
works() {
  program=$1
  [ -z "$as_root" ] || { program=$(readlink -f "$(command -v "$1")") && guarded "$program"; } 2>/dev/null || return
  [ "$($sudo "$program" cp-host $version @SECONDS@ --check </dev/null 2>/dev/null)" = '
@MARKER@ready' ]
}
run() {
  if works "$1"; then exec $sudo "$program" cp-host $version @SECONDS@ ${sudo:+--home "$HOME" --connection "${SSH_CONNECTION:-none}"}; fi
}
own() { [ -O "$1" ] && [ ! -h "$1" ] && case $(ls -ld "$1") in ?????w* | ????????w*) false ;; esac; }
new=
refuse() {
  rm -f "$new"
  version=2
  if works p2p; then say earlier 2; run p2p; fi
  version=1
  if [ -z "$as_root" ] && works p2p; then say earlier 1; run p2p; fi
  say "unsupported $*"
  exit 1
}
set -- "${XDG_CACHE_HOME:-$HOME/.cache}/p2p/bin" "${TMPDIR:-/tmp}/p2p-bin-$(id -u)" "/var/tmp/p2p-bin-$(id -u)"
for folder; do if own "$folder" && own "$folder/@NAME@"; then run "$folder/@NAME@"; fi; done
run p2p
[ "$(uname -sm)" = '@SYSTEM@' ] ||
  refuse "it runs $(uname -sm), and this p2p is for @SYSTEM@; install p2p for that system in its PATH"
[ -z "$sudo" ] || why=$(sudo -n true 2>&1 </dev/null) ||
  refuse "--sudo needs sudo without a password, for all commands or for a p2p in its PATH:" $why
trap 'rm -f "$new"' EXIT
trap 'exit 1' HUP INT PIPE TERM
for folder; do
  rm -f "$new"
  (umask 077 && mkdir -p "$folder") 2>/dev/null && own "$folder" && new=$(mktemp "$folder/p2p-new.XXXXXX" 2>/dev/null) || continue
  [ -z "$as_root" ] || guarded "$(readlink -f "$folder")" || continue
  { echo '#!/bin/sh' >"$new" && chmod 700 "$new" && $sudo "$new"; } </dev/null 2>/dev/null || continue
  find "$folder" -name 'p2p-*' -type f -mtime +30 -exec rm -f {} + 2>/dev/null
  if command -v gzip >/dev/null; then say send gzip; else say send; fi
  read -r bytes filter
  head -c "$bytes" | { $filter >"$new" 2>/dev/null || cat >/dev/null; }
  [ "$(wc -c <"$new")" -eq @BYTES@ ] || continue
  works "$new" ||
    refuse "this p2p needs glibc 2.34 or later, and does not run there ($("$new" version 2>&1 </dev/null | head -n 1)); install a p2p that was built on that system in its PATH"
  ln "$new" "$folder/@NAME@" 2>/dev/null
  { own "$folder/@NAME@" && works "$folder/@NAME@"; } || mv -f "$new" "$folder/@NAME@"
  rm -f "$new"
  run "$folder/@NAME@"
done
refuse "it has no p2p, and each of $* is full, read-only${as_root:+, writable by others} or mounted noexec; install p2p in its PATH, or set XDG_CACHE_HOME there"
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

const std::string& Bootstrap::compressed() const {
  if (gzipped) return *gzipped;
  const Fd file(memfd_create("p2p", MFD_CLOEXEC));
  const bool is_written = file &&
                          write(file.get(), binary.data(), binary.size()) == std::ssize(binary) &&
                          lseek(file.get(), 0, SEEK_SET) == 0;
  return gzipped.emplace(is_written ? output_of({"gzip", "-3"}, file.get()).value_or("") : "");
}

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
       {"@VERSION@", version},
       {"@SECONDS@", seconds},
       {"@NAME@", "p2p-" + chunk_digest(bytes_of(binary)).hex().substr(0, kBinaryHashDigits)},
       {"@SYSTEM@", absl::StrCat(system.sysname, " ", system.machine)},
       {"@BYTES@", absl::StrCat(binary.size())}});
  return Bootstrap{{self, "cp-host", version, seconds}, std::move(script), std::move(binary)};
}

}  // namespace p2p::copy
