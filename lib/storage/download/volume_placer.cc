// Fills a mounted folder, which must stay, with all of a content. The partial folder is inside it.
#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <set>

#include "storage/download/tree_placer.h"

namespace p2p {
namespace {

namespace fs = std::filesystem;

// What a volume is filled with: the first components of all paths.
std::set<std::string, std::less<>> top_names(const Manifest& manifest) {
  std::set<std::string, std::less<>> names;
  for (const Entry& entry : manifest.entries) {
    const std::string_view first = std::string_view(entry.path).substr(0, entry.path.find('/'));
    if (!names.contains(first)) names.emplace(first);
  }
  return names;
}

int move_to(int from, int to, const std::string& name) {
  return rename_without_replacing(from, name.c_str(), to, name.c_str());
}

class VolumePlacer final : public TreePlacer {
 public:
  explicit VolumePlacer(StoreJob& job) : TreePlacer(job, job.target) {}

 private:
  Status check_target() const {
    return check_empty(parent_, PartialFolder::name_for(job_.target_name()), job_.target);
  }

  Status examine(Staging& staging) override {
    P2P_ASSIGN(const bool was_filling, staging.partial().was_filling(job_.content));
    if (was_filling) P2P_TRY(take_back(staging));
    P2P_TRY(check_target());
    P2P_TRY(limit_top(parent_));
    return close_volume();
  }

  Result<Fd> prepare_move(Staging&) override {
    if (job_.restores()) P2P_TRY(open_target_folders(parent_, chosen_folders()));
    return duplicate(parent_, job_.target);
  }

  Result<Moved> move(Staging& staging, Fd root) override {
    P2P_TRY(PartRecord::remove(parent_, job_.target_name(), job_.target));
    P2P_TRY(fill(staging));
    return Moved{std::move(root)};
  }

  // One after another: a volume's own folder stays. Who looks at it meanwhile sees a part; after a
  // crash all of it is taken back first.
  Status fill(Staging& staging) {
    P2P_TRY(check_target());
    P2P_TRY(staging.partial().note_filling(true));
    for (const std::string& name : top_names(*job_.manifest)) {
      if (move_to(staging.data().get(), parent_.get(), name) == 0) continue;
      // The volume's own stands for the content's empty one, and else makes way for it.
      if (errno == EEXIST && name == kLostAndFound) {
        if (std::error_code ignored; fs::is_empty(staging.partial().data_path() / name, ignored))
          continue;
        unlinkat(parent_.get(), name.c_str(), AT_REMOVEDIR);
        if (move_to(staging.data().get(), parent_.get(), name) == 0) continue;
      }
      const int why = errno;
      P2P_TRY(take_back(staging));
      return why == EEXIST ? target_appeared(job_.target / name)
                           : system_error("move into place", job_.target / name, why);
    }
    return {};
  }

  Status take_back(Staging& staging) const {
    const Fd from(openat(staging.partial().fd().get(), PartialFolder::kData,
                         O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!from)
      return errno == ENOENT ? Status()
                             : system_error("open", staging.partial().data_path(), errno);
    // What was never moved is still there, and something else may have its name in the volume.
    for (const std::string& name : top_names(*job_.manifest))
      if (move_to(parent_.get(), from.get(), name) != 0 && errno != EEXIST && errno != ENOENT)
        return system_error("undo the move of", job_.target / name, errno);
    return staging.partial().note_filling(false);
  }
};

}  // namespace

PlacerResult volume_placer(StoreJob& job) { return {std::make_unique<VolumePlacer>(job)}; }

}  // namespace p2p
