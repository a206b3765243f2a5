#include "tools/p2p/runtime_setup_command.h"

#include <unistd.h>

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/endpoint.h"
#include "base/exit_code.h"
#include "images/setup/runtime_files.h"
#include "net/log.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct SetupOptions {
  bool containerd = false, podman = false, docker = false;
  bool dry_run = false, undo = false;
  std::string mirror = "127.0.0.1:7949", root = "/";
  std::vector<std::string> registries;
};

// Those that flags name, else those that are there.
Result<std::vector<images::setup::Runtime>> chosen_runtimes(const SetupOptions& options) {
  std::vector<images::setup::Runtime> runtimes;
  if (options.containerd) runtimes.push_back(images::setup::Runtime::kContainerd);
  if (options.podman) runtimes.push_back(images::setup::Runtime::kPodman);
  if (options.docker) runtimes.push_back(images::setup::Runtime::kDocker);
  if (!runtimes.empty()) return runtimes;
  for (const images::setup::FoundRuntime& found : images::setup::find_runtimes(options.root)) {
    print(absl::StrCat("found ", std::string(name_of(found.runtime)), ": ", found.trace, "\n"));
    runtimes.push_back(found.runtime);
  }
  if (runtimes.empty())
    return Error{ErrorCode::kUsage,
                 absl::StrCat("there is no containerd, Podman, CRI-O or Docker in ", options.root,
                              ": install one, or name the one to come by --containerd, --podman or "
                              "--docker")};
  return runtimes;
}

Error as_root(Error error) {
  if (error.code == ErrorCode::kIo && geteuid() != 0) error.message += "; run this as root";
  return error;
}

Result<int> set_up(const SetupOptions& options) {
  P2P_ASSIGN(const images::setup::MirrorSetup setup,
             images::setup::parse_mirror_setup(options.mirror, options.registries));
  P2P_ASSIGN(const std::vector<images::setup::Runtime> runtimes, chosen_runtimes(options));
  images::setup::RuntimeFiles files(options.root);
  std::vector<std::string> notes, commands;
  bool has_skipped = false;
  for (const images::setup::Runtime runtime : runtimes) {
    auto said = options.undo ? take_out_of_runtime(runtime, files, setup)
                             : set_up_runtime(runtime, files, setup);
    if (!said) return as_root(std::move(said).error());
    has_skipped |= !said->skipped.empty();
    said->lines.insert(said->lines.end(), said->skipped.begin(), said->skipped.end());
    for (const std::string& line : said->lines)
      notes.push_back(absl::StrCat(std::string(name_of(runtime)), ": ", line));
    if (!said->command.empty()) commands.push_back(said->command);
  }
  const std::vector<images::setup::RuntimeFiles::Change> changes = files.changes();
  if (options.dry_run) {
    for (const images::setup::RuntimeFiles::Change& change : changes) print(difference(change));
  } else {
    std::vector<std::string> backups;
    if (Status written = files.write(backups); !written) return as_root(std::move(written).error());
    for (const images::setup::RuntimeFiles::Change& change : changes)
      print(absl::StrCat(!change.after   ? "removed "
                         : change.before ? "changed "
                                         : "wrote ",
                         change.path.string(), "\n"));
    for (const std::string& backup : backups)
      print(absl::StrCat("kept the old file as ", backup, "\n"));
  }
  for (const std::string& note : notes) print(note + "\n");
  if (!options.undo && !Endpoint::parse(setup.mirror)->address.is_loopback())
    net::log_warn(absl::StrCat("--mirror: ", setup.mirror,
                               " is not a loopback address; unless it is this host's, pulls and "
                               "their credentials cross the network without TLS"));
  if (changes.empty()) {
    print(options.undo ? "nothing to take out\n"
          : has_skipped
              ? "nothing to change\n"
              : absl::StrCat("nothing to change: all is set up to ask ", setup.mirror, " first\n"));
  } else if (options.dry_run) {
    print("nothing was written: this is what would change\n");
  } else if (!commands.empty()) {
    print(absl::StrCat("nothing was restarted. Now run: ", absl::StrJoin(commands, " && "),
                       "\nContainers go on running meanwhile.\n"));
  }
  return kOk;
}

}  // namespace

void add_runtime_setup(CommandSpec& images, Run& run, const std::vector<std::string>& registries) {
  auto options = std::make_shared<SetupOptions>();
  CommandSpec* command = images.add_subcommand(
      "setup", "Set up containerd, Podman, CRI-O and Docker to ask this host's agent first");
  command->add_flag("--containerd", options->containerd, "Only containerd, of Kubernetes too")
      ->envname("P2P_CONTAINERD");
  command->add_flag("--podman", options->podman, "Only Podman, CRI-O, Buildah and Skopeo")
      ->envname("P2P_PODMAN");
  command->add_flag("--docker", options->docker, "Only Docker")->envname("P2P_DOCKER");
  command->add_flag("--dry-run", options->dry_run, "Show what would change, and write nothing")
      ->envname("P2P_DRY_RUN");
  command->add_flag("--undo", options->undo, "Take out again what this command has written")
      ->envname("P2P_UNDO");
  add_flag_option(*command, "--mirror", options->mirror,
                  "Where the agent's --images listens, as ADDR:PORT")
      ->show_default();
  add_list_option(*command, "--registry", options->registries,
                  "A registry that the mirror serves, as the agent's --registry has it; may be "
                  "repeated. Without it the usual public ones");
  add_flag_option(*command, "--root", options->root,
                  "Where the host's files are, for a container that has them mounted")
      ->type_name("FOLDER")
      ->show_default();
  command->footer(
      "Example:\n"
      "  p2p images setup --dry-run     shows each file and what would change in it\n"
      "  p2p images setup\n"
      "  p2p images setup --undo\n\n"
      "Files are extended, never replaced: a copy of what each was is kept beside it. Nothing is "
      "restarted; the last lines say which command does it. A runtime goes on by the registry "
      "itself where the agent does not run or does not have an image.");
  command->callback([options, &run, registries] {
    if (options->registries.empty()) options->registries = registries;
    run = body_of(options, set_up);
  });
}

}  // namespace p2p::cli
