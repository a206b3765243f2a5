// p2p mount and p2p umount: a content as a folder, at once.
#include <cstdlib>
#include <string>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "mount/mount_point.h"
#include "net/log.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/content_mount.h"
#include "tools/p2p/fetching.h"

namespace p2p::cli {
namespace {

struct MountCommandOptions : FetchingOptions {
  std::string folder, cache;
  bool on_demand = false, allow_others = false;
};

// All files of a content have this time, in seconds: 1980 began the day before, and zip knows
// nothing earlier.
constexpr std::int64_t kTimeOfFiles = 315'619'200;
constexpr std::size_t kShownIdDigits = 12;

Result<std::filesystem::path> cache_folder(const std::string& given) {
  if (!given.empty()) return std::filesystem::path(given);
  if (const char* xdg = std::getenv("XDG_CACHE_HOME"); xdg && *xdg == '/')
    return std::filesystem::path(xdg) / "p2p" / "mounts";
  if (const char* home = std::getenv("HOME"); home && *home == '/')
    return std::filesystem::path(home) / ".cache" / "p2p" / "mounts";
  return Error{ErrorCode::kUsage, "no place to keep what is fetched: name one by --cache"};
}

Result<int> mount_link(const MountCommandOptions& options) {
  ContentMountConfig config;
  P2P_ASSIGN(const auto cluster_key, read_cluster_key(options.cluster_key));
  P2P_TRY(take_link(options, cluster_key, config.fetch));
  P2P_TRY(take_network(options, cluster_key, config.fetch));
  config.fetch.on_demand = options.on_demand;
  P2P_ASSIGN(config.cache, cache_folder(options.cache));
  config.options.shown_name =
      absl::StrCat("p2p:", config.fetch.link.content.hex().substr(0, kShownIdDigits));
  config.options.allow_others = options.allow_others;
  config.options.time = kTimeOfFiles;
  P2P_TRY(mount::TreeMount::check_host(config.options));
  bool mended = false;
  P2P_ASSIGN(config.folder, mount::make_ready(options.folder, mended));
  if (mended) net::log_info("a mount was left there whose process had died; it is cleared away");
  P2P_TRY(mount_content(std::move(config)));
  return kOk;
}

}  // namespace

void add_mount(CommandSpec& app, Run& run) {
  auto options = std::make_shared<MountCommandOptions>();
  CommandSpec* command =
      app.add_subcommand("mount", "Show what a link names as a read-only folder, at once");
  command->add_option("LINK", options->link, "The link, or - to read it from stdin")->required();
  command
      ->add_option("DIR", options->folder,
                   "An empty folder, or a new one: the content's files are in it until `p2p umount "
                   "DIR`, or Ctrl-C")
      ->required()
      ->type_name("FOLDER");
  command
      ->add_flag("--on-demand", options->on_demand,
                 "Fetch only what is read, and a little ahead; without it the rest follows in the "
                 "background")
      ->envname("P2P_ON_DEMAND");
  add_flag_option(*command, "--cache", options->cache,
                  "Where what was fetched stays for the next time; ~/.cache/p2p/mounts by default")
      ->type_name("FOLDER");
  add_flag_option(*command, "--patience", options->patience_seconds,
                  "Seconds, or a time like 5m, that a read waits while no peer has what it needs, "
                  "before it fails; 30 by default, 0: for ever")
      ->transform(seconds_from(0))
      ->type_name("SECONDS");
  command
      ->add_flag("--allow-others", options->allow_others,
                 "Other users of this host may read it too. Who is not root needs the line "
                 "user_allow_other in /etc/fuse.conf for this")
      ->envname("P2P_ALLOW_OTHERS");
  add_fetching_options(*command, *options);
  command->footer(
      "Example:\n  p2p mount 'p2p://...#...' /srv/model\n\n"
      "It runs until it is unmounted, and gives to other peers what it has.");
  command->callback([options, &run] { run = body_of(options, mount_link); });
}

void add_umount(CommandSpec& app, Run& run) {
  auto folder = std::make_shared<std::string>();
  CommandSpec* command = app.add_subcommand("umount", "End a mount of `p2p mount`");
  command->add_option("DIR", *folder, "Where it is mounted")->required()->type_name("FOLDER");
  command->callback([folder, &run] {
    run = [folder] {
      const Status unmounted = mount::unmount(*folder);
      return unmounted ? static_cast<int>(kOk) : fail(unmounted.error());
    };
  });
}

}  // namespace p2p::cli
