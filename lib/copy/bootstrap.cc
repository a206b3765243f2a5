#include "copy/bootstrap.h"

#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/too_old.h"
#include "copy/frames.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/child_process.h"
#include "os/rooted.h"

namespace p2p::copy {
namespace {

constexpr std::size_t kBinaryHashDigits = 16;

// Hosts may share a home over NFS, where replacing a running binary would crash it. So `ln` lets
// the first upload win. With `as_root`, a program runs only if no third user can change it or any
// folder above it.
// The script prefers a cached binary, then a supported p2p in PATH, then an upload.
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
trusted() {
  program=$1
  [ -z "$as_root" ] || { program=$(readlink -f "$(command -v "$1")") && guarded "$program"; } 2>/dev/null
}
works() {
  trusted "$1" || return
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
  case $(trusted p2p && "$program" --version </dev/null 2>/dev/null) in
    'p2p 0.'[1-8].*) say "unsupported $*. @TOO_OLD@" ;;
    *) say "unsupported $*" ;;
  esac
  exit 1
}
machine= name=none
case $(uname -sm) in
@BINARIES@esac
set -- "${XDG_CACHE_HOME:-$HOME/.cache}/p2p/bin" "${TMPDIR:-/tmp}/p2p-bin-$(id -u)" "/var/tmp/p2p-bin-$(id -u)"
for folder; do if own "$folder" && own "$folder/$name"; then run "$folder/$name"; fi; done
run p2p
[ -n "$machine" ] || [ "$(uname -sm)" != 'Linux @OTHER@' ] ||
  refuse "it runs Linux @OTHER@, and this p2p is for @SYSTEM@; install p2p for that system in its PATH, or beside this one as p2p-@OTHER@"
[ -n "$machine" ] ||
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
  if command -v gzip >/dev/null; then say send $machine gzip; else say send $machine; fi
  read -r bytes filter
  head -c "$bytes" | { $filter >"$new" 2>/dev/null || cat >/dev/null; }
  [ "$(wc -c <"$new")" -eq $size ] || continue
  works "$new" || ! "$new" version </dev/null >/dev/null 2>&1 || [ $machine != @OTHER@ ] ||
    refuse "p2p-@OTHER@ is another version than the p2p beside it; install both from one build"
  works "$new" ||
    refuse "this p2p for $machine needs glibc $glibc or later, and does not run there ($("$new" version 2>&1 </dev/null | head -n 1)); install a p2p that was built on that system in its PATH"
  ln "$new" "$folder/$name" 2>/dev/null
  { own "$folder/$name" && works "$folder/$name"; } || mv -f "$new" "$folder/$name"
  rm -f "$new"
  run "$folder/$name"
done
refuse "it has no p2p, and each of $* is full, read-only${as_root:+, writable by others} or mounted noexec; install p2p in its PATH, or set XDG_CACHE_HOME there"
}
)sh";

Result<HostBinary> load_binary(const std::filesystem::path& program) {
  std::ifstream file(program, std::ios::binary);
  if (!file) return system_error("read", program, errno);
  P2P_ASSIGN(Executable executable, read_executable(file));
  return HostBinary{std::move(executable)};
}

// Hosts will run it, and this program may be in a folder such as /tmp.
bool has_trusted_owner(const std::filesystem::path& program, const std::filesystem::path& self) {
  struct stat own = {}, name = {}, file = {};
  if (stat(self.c_str(), &own) != 0 || lstat(program.c_str(), &name) != 0 ||
      stat(program.c_str(), &file) != 0)
    return false;
  const auto is_trusted = [&](uid_t user) {
    return user == 0 || user == geteuid() || user == own.st_uid;
  };
  return is_trusted(name.st_uid) && is_trusted(file.st_uid) && (file.st_mode & S_IWOTH) == 0;
}

std::optional<HostBinary> load_sibling(const std::filesystem::path& self,
                                       const std::string& machine) {
  const std::filesystem::path program = self.parent_path() / ("p2p-" + machine);
  if (access(program.c_str(), F_OK) != 0) return std::nullopt;

  auto binary = has_trusted_owner(program, self) ? load_binary(program)
                                                 : refused_error("another user can change it");
  if (binary && binary->machine == machine) return *std::move(binary);
  net::log_warn("ignoring ", program.string(), ": ",
                binary ? "it is for another architecture" : binary.error().message);
  return std::nullopt;
}

std::string script_case_for(const HostBinary& binary) {
  return absl::StrCat("'Linux ", binary.machine, "') machine=", binary.machine, " name=p2p-",
                      chunk_digest(bytes_of(binary.bytes)).hex().substr(0, kBinaryHashDigits),
                      " size=", binary.bytes.size(), " glibc=", binary.glibc, " ;;\n");
}

std::string gzip_of(const std::string& bytes) {
  const Fd file(memfd_create("p2p", MFD_CLOEXEC));
  const bool is_written = file &&
                          write(file.get(), bytes.data(), bytes.size()) == std::ssize(bytes) &&
                          lseek(file.get(), 0, SEEK_SET) == 0;
  return is_written ? output_of({"gzip", "-3"}, file.get()).value_or("") : "";
}

}  // namespace

const std::string* HostBinary::compressed() const {
  if (!gzipped.valid()) gzipped = std::async(gzip_of, std::cref(bytes));
  return gzipped.wait_for(Duration::zero()) == std::future_status::timeout ? nullptr
                                                                           : &gzipped.get();
}

Result<Bootstrap> Bootstrap::make(Duration timeout) {
  std::error_code failure;
  const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", failure);
  if (failure) return system_error("find", "this program", failure.value());
  utsname system{};
  uname(&system);

  std::vector<HostBinary> binaries(1);
  P2P_ASSIGN(binaries[0], load_binary(self));
  if (binaries[0].machine.empty()) binaries[0].machine = system.machine;
  const std::string other = binaries[0].machine == "x86_64" ? "aarch64" : "x86_64";
  if (auto sibling = load_sibling(self, other)) binaries.push_back(*std::move(sibling));
  std::string cases;
  for (const HostBinary& binary : binaries) cases += script_case_for(binary);

  const std::string version = absl::StrCat(kProtocolVersion),
                    seconds =
                        absl::StrCat(std::chrono::ceil<std::chrono::seconds>(timeout).count());
  std::string script = absl::StrReplaceAll(kScript, {{"@MARKER@", std::string(kMarker)},
                                                     {"@TOO_OLD@", too_old_text("The host")},
                                                     {"@VERSION@", version},
                                                     {"@SECONDS@", seconds},
                                                     {"@BINARIES@", cases},
                                                     {"@SYSTEM@", "Linux " + binaries[0].machine},
                                                     {"@OTHER@", other}});
  return Bootstrap{{self, "cp-host", version, seconds}, std::move(script), std::move(binaries)};
}

}  // namespace p2p::copy
