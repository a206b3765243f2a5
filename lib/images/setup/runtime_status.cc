#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <ctime>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/shell_word.h"
#include "base/text.h"
#include "images/name.h"
#include "images/setup/runtime_parts.h"
#include "os/private_file.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

// Of what /proc says of a process or of the system: a few KiB.
constexpr std::uint64_t kMaxProcBytes = 1024 * 1024;

// When the system started, in seconds since 1970; 0: unknown.
std::time_t boot_time(const fs::path& proc) {
  const auto text = read_whole_file(proc / "stat", kMaxProcBytes);
  if (!text) return 0;
  const std::size_t at = text->find("btime ");
  std::string_view rest = at == text->npos ? "" : std::string_view(*text).substr(at + 6);
  return parse_number<std::time_t>(take_until(rest, '\n')).value_or(0);
}

// When the process of this name started that runs for the longest time; 0: none is seen.
std::time_t start_of(const fs::path& root, const std::string& name) {
  const fs::path proc = root / "proc";
  const std::time_t boot = boot_time(proc);
  std::time_t first = 0;
  std::error_code failure;
  for (fs::directory_iterator each(proc, failure), end; !failure && each != end;
       each.increment(failure)) {
    const std::string id = each->path().filename().string();
    if (id.find_first_not_of("0123456789") != id.npos) continue;
    const auto text = read_whole_file(each->path() / "stat", kMaxProcBytes);
    if (!text) continue;
    // "PID (NAME) STATE ...": the name may hold anything; the 22nd field is the start, in ticks.
    const std::size_t open = text->find('('), close = text->rfind(')');
    if (open == text->npos || close == text->npos || close < open ||
        text->substr(open + 1, close - open - 1) != name)
      continue;
    const std::vector<std::string> fields = absl::StrSplit(text->substr(close + 1), ' ');
    if (fields.size() <= 20) continue;
    const std::time_t start =
        boot + parse_number<std::time_t>(trimmed(fields[20])).value_or(0) / sysconf(_SC_CLK_TCK);
    if (first == 0 || start < first) first = start;
  }
  return first;
}

// Was one of the files changed after the process had started?
bool is_stale(const RuntimeFiles& files, const std::vector<fs::path>& paths,
              const std::string& process) {
  const std::time_t start = start_of(files.root(), process);
  return start != 0 && std::ranges::any_of(paths, [&](const fs::path& path) {
           struct stat status {};
           return stat(files.shown(path).c_str(), &status) == 0 && status.st_mtime > start;
         });
}

// containerd creates its socket at each start. That time is more exact than the one in /proc, and a
// container can see it without the host's processes.
bool is_containerd_stale(const RuntimeFiles& files, const std::vector<fs::path>& paths) {
  const fs::path socket = files.shown("/run/containerd/containerd.sock");
  std::error_code failure;
  if (!fs::is_socket(socket, failure)) return is_stale(files, paths, "containerd");
  const fs::file_time_type start = fs::last_write_time(socket, failure);
  return !failure && std::ranges::any_of(paths, [&](const fs::path& path) {
    return fs::last_write_time(files.shown(path), failure) > start;
  });
}

void describe_set_up(RuntimeFiles& files, const MirrorSetup& setup, RuntimeStatus& status) {
  std::string& sentence = status.sentence;
  sentence = absl::StrCat("uses the mirror at ", setup.mirror);
  if (status.runtime == Runtime::kPodman) {
    sentence += "; images that need credentials come from the registry";
  } else if (status.runtime == Runtime::kDocker) {
    if (is_stale(files, {kDockerConfig}, "dockerd"))
      sentence += "; run `systemctl reload docker` if you have not done so since the set-up";
  } else if (const auto facts = containerd_facts(files, setup); facts && !facts->reads_images) {
    sentence = "the CRI plugin is disabled; only nerdctl and `ctr --hosts-dir` use the mirror";
  } else if (facts && is_containerd_stale(files, facts->files)) {
    status.needs_restart = true;
    sentence = absl::StrCat("set up, but containerd was started before its configuration changed; ",
                            "run `", kRestartContainerd, "`, which keeps containers running");
  } else if (facts && !facts->credentials.empty()) {
    // containerd looks these up by the address that it connects to, which is the mirror's.
    absl::StrAppend(
        &sentence, "; images that need the credentials in config.toml (",
        absl::StrJoin(facts->credentials, ", "),
        ") come from the registry, since containerd sends only pull secrets to a mirror");
  }
}

std::string setup_command(const fs::path& root, const MirrorSetup& setup) {
  std::string command = "p2p images setup --mirror " + shell_word(setup.mirror);
  if (root != "/") absl::StrAppend(&command, " --root ", shell_word(root.string()));
  const auto is_same = [&](const std::string& name, const RegistryAddress& usual) {
    return name == usual.name && (!setup.urls.contains(name) || setup.urls.at(name) == usual.url);
  };
  for (const std::string& pattern : setup.patterns)
    absl::StrAppend(&command, " --registry ", shell_word(pattern));
  if (setup.patterns.empty() && std::ranges::equal(setup.registries, public_registries(), is_same))
    return command;
  for (const std::string& name : setup.registries) {
    const auto url = setup.urls.find(name);
    absl::StrAppend(
        &command, " --registry ",
        shell_word(url == setup.urls.end() ? name : absl::StrCat(name, "=", url->second)));
  }
  return command;
}

// "FILE is missing", for the first file that a set-up would change.
std::string what_differs(const RuntimeFiles& files) {
  const std::vector<RuntimeFiles::Change> changes = files.changes();
  return absl::StrCat(
      changes.front().path.string(), changes.front().before ? " needs a change" : " is missing",
      changes.size() > 1 ? absl::StrCat(", and ", changes.size() - 1, " more") : "");
}

}  // namespace

std::vector<RuntimeStatus> runtime_status(const fs::path& root, MirrorSetup setup) {
  setup.reads_roots_home = geteuid() == 0;
  std::vector<RuntimeStatus> all;
  for (const FoundRuntime& found : find_runtimes(root)) {
    RuntimeFiles files(root);
    // Set up is what setting up would not change.
    const auto notes = set_up_runtime(found.runtime, files, setup);
    RuntimeStatus status{found.runtime, notes && files.changes().empty(), ""};
    if (!notes)
      status.sentence = "not set up: " + notes.error().message;
    else if (!status.is_set_up)
      status.sentence = absl::StrCat("not set up to use ", setup.mirror,
                                     " for all registries: ", what_differs(files), "; run `",
                                     setup_command(root, setup), "`; --dry-run shows the changes");
    else
      describe_set_up(files, setup, status);
    if (notes && !notes->skipped.empty())
      absl::StrAppend(&status.sentence, "; ", absl::StrJoin(notes->skipped, "; "));
    RuntimeFiles undone(root);
    status.has_entries =
        take_out_of_runtime(found.runtime, undone, setup) && !undone.changes().empty();
    all.push_back(std::move(status));
  }
  return all;
}

bool containerd_awaits_restart(const fs::path& root, const MirrorSetup& setup) {
  RuntimeFiles files(root);
  auto facts = containerd_facts(files, setup);
  if (!facts) return false;
  // A backup has the time of our edit. An operator's later edit is theirs to apply.
  for (fs::path& path : facts->edited_files) path = files.newest_backup(path);
  return is_containerd_stale(files, facts->edited_files);
}

}  // namespace p2p::images::setup
