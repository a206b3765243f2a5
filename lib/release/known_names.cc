#include "release/known_names.h"

#include <pwd.h>
#include <unistd.h>

#include <map>

#include "absl/strings/str_cat.h"
#include "base/transformed.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "os/state_folder.h"

namespace p2p::release {
namespace {

constexpr std::uint64_t kMaxLinkFileBytes = 1 << 16;
constexpr const char* kLinkExtension = ".link";

// systemd starts a follower without HOME, and the same user's shell must find its link.
std::filesystem::path links_folder() {
  if (const auto folder = state_folder()) return *folder / "names";
  passwd entry{};
  passwd* user = nullptr;
  char buffer[4096];
  getpwuid_r(geteuid(), &entry, buffer, sizeof buffer, &user);
  return user == nullptr ? "" : std::filesystem::path(user->pw_dir) / ".local/state/p2p/names";
}

Status save_link(const NameLink& link) {
  const std::filesystem::path folder = links_folder();
  if (!folder.is_absolute()) return io_error("there is no home folder");
  std::error_code ignored;
  std::filesystem::create_directories(folder.parent_path().parent_path(), ignored);
  P2P_TRY(make_folder(folder.parent_path(), 0700));
  P2P_TRY(make_folder(folder, 0700));
  const std::filesystem::path file =
      folder / absl::StrCat(link.name, "-", link.key().swarm().short_hex(), kLinkExtension);
  P2P_TRY(read_replaceable_file(file, kMaxLinkFileBytes));
  return write_private_file(file, link.to_string() + "\n", Replace::kYes);
}

}  // namespace

void remember_name(const NameLink& link) {
  if (const Status saved = save_link(link); !saved)
    net::log_info("`p2p releases ", link.name,
                  "` will need the whole link: ", saved.error().message);
}

std::vector<NameLink> known_names() {
  std::multimap<std::filesystem::file_time_type, NameLink, std::greater<>> by_time;
  std::error_code failure, ignored;
  for (std::filesystem::directory_iterator file(links_folder(), failure), end;
       !failure && file != end; file.increment(failure)) {
    if (file->path().extension() != kLinkExtension) continue;
    const auto text = read_whole_file(file->path(), kMaxLinkFileBytes);
    if (!text)
      net::log_warn(text.error().message);
    else if (const auto link = NameLink::parse(*text))
      by_time.emplace(file->last_write_time(ignored), *link);
  }
  if (failure && may_exist(links_folder()))
    net::log_warn(system_error("list", links_folder(), failure.value()).message);
  return transformed(by_time, [](const auto& each) { return each.second; });
}

Result<NameLink> find_known_name(const std::string& name) {
  std::vector<NameLink> links = known_names();
  std::erase_if(links, [&](const NameLink& link) { return link.name != name; });
  if (links.size() == 1) return links.front();
  if (links.empty())
    return malformed_error(
        Cause::kNotFound,
        "this is neither the link of a name, nor a name that this user publishes or follows here. "
        "Pass the whole link that `p2p publish` prints, or run this as the follower's user");
  return usage_error(links.size(), " publishers use the name ", name,
                     ". Pass its link, or remove the outdated ", name, "-*", kLinkExtension, " in ",
                     links_folder().string());
}

}  // namespace p2p::release
