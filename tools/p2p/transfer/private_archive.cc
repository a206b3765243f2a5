#include "tools/p2p/transfer/private_archive.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "content/private_entries.h"
#include "net/log.h"

namespace p2p::cli {
namespace {

bool serves_other_users(const client::Client& agent) {
  struct stat socket = {}, folder = {};
  if (agent.is_remote() || stat(agent.socket().c_str(), &socket) != 0) return false;
  if (socket.st_uid != geteuid()) return true;

  // By convention, a group with its user's number has no other member.
  const bool is_shared = socket.st_gid != socket.st_uid || (socket.st_mode & S_IWOTH) != 0;
  stat((agent.socket().parent_path() / ".").c_str(), &folder);
  return is_shared && (folder.st_mode & (S_IXGRP | S_IXOTH)) != 0;
}

void warn_of_other_users(const client::Client& agent, const std::string& name) {
  if (serves_other_users(agent))
    net::log_warn(
        name,
        " has private files, but other users in the agent's group can read all of its store; "
        "`p2p rm` takes it out, and `p2p cp` copies privately");
}

bool has_private_files(const Manifest& manifest) {
  if (!manifest.archive) return has_private_marks(manifest);
  const auto is_private = [](const Metadata& each) { return (each.mode & S_IROTH) == 0; };
  return std::ranges::any_of(manifest.archive->folders, is_private) ||
         std::ranges::any_of(manifest.archive->entries, is_private);
}

}  // namespace

void warn_of_private_replicas(const Manifest& manifest, const ContentId& content) {
  if (has_private_files(manifest))
    net::log_warn(manifest.name,
                  " has private files, but every user of the cluster's agents can fetch its "
                  "replicas; `p2p replicate ",
                  content.short_hex(),
                  " --copies 0 --purge` takes them out, with an operator's key if the cluster has "
                  "operators, and `p2p cp` copies privately");
}

void warn_of_private_archive(const client::Client& agent, const Manifest& manifest) {
  if (has_private_files(manifest)) warn_of_other_users(agent, manifest.name);
}

void warn_of_private_archive(const client::Client& agent, const std::filesystem::path& path) {
  if (struct stat top{}; stat(path.c_str(), &top) == 0 && (top.st_mode & S_IROTH) == 0)
    warn_of_other_users(agent, path);
}

}  // namespace p2p::cli
