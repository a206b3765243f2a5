#include "tools/p2p/transfer/private_replicas.h"

#include <algorithm>

#include "content/private_entries.h"
#include "net/log.h"

namespace p2p::cli {
namespace {

bool has_private_files(const Manifest& manifest) {
  if (!manifest.archive) return has_private_marks(manifest);
  const auto is_private = [](const Metadata& each) { return (each.mode & S_IROTH) == 0; };
  return std::ranges::any_of(manifest.archive->folders, is_private) ||
         std::ranges::any_of(manifest.archive->entries, is_private);
}

void warn(const std::string& name, const char* reason, const ContentId& content) {
  net::log_warn(name, reason,
                ", but every user of the cluster's agents can fetch its replicas; `p2p replicate ",
                content.short_hex(),
                " --copies 0 --purge` takes them out, with an operator's key if the cluster has "
                "operators, and `p2p cp` copies privately");
}

}  // namespace

void warn_of_private_replicas(const Manifest& manifest, const ContentId& content,
                              bool is_restricted) {
  if (has_private_files(manifest))
    warn(manifest.name, " has private files", content);
  else if (is_restricted)
    warn(manifest.name, " was seeded from a closed folder", content);
}

void warn_of_replicated_login(const std::string& name, const ContentId& content) {
  warn(name, " was read with a login", content);
}

}  // namespace p2p::cli
