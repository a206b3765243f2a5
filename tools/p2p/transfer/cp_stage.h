// CopyStage: the download of a link or URL that `p2p cp` then copies to the hosts. It stays after a
// failure, so that the same command resumes. All functions block.
#pragma once

#include <filesystem>
#include <map>

#include "copy/coordinator.h"
#include "tools/p2p/transfer/fetch_command.h"

namespace p2p::cli {

// Each host gets the list of a URL's objects through its own login. Above this sum, cp downloads
// all objects instead.
inline constexpr std::uint64_t kMaxSentListBytes = std::uint64_t{2} << 30;

class CopyStage {
 public:
  // `command` tells it from the stages of other copies. `how` needs no output.
  static Result<CopyStage> open(const std::string& command, FetchOptions how);

  // The plan that asks the hosts which objects they lack; see copy/listed_source.h. Nothing if the
  // source has no such list, or the hosts cannot use it.
  Result<std::optional<copy::Coordinator::Plan>> plan_survey(copy::Coordinator::Plan plan);
  // For each host that is to get the copy, with its response to the survey.
  void add_host(const copy::Done& response);
  // Makes the download the plan's source.
  Status download(copy::Coordinator::Plan& plan);

  // Returns the total size of the listed objects that are not excluded, if the source has a list.
  std::optional<std::uint64_t> listed_bytes() const;
  // After a failure, it keeps what is downloaded.
  Status close(bool has_succeeded) const;

 private:
  CopyStage(std::filesystem::path folder, Fd lock, FetchOptions how)
      : folder_(std::move(folder)), lock_(std::move(lock)), how_(std::move(how)) {}

  Result<Bitfield> choose_objects(const ObjectList& all, const copy::Coordinator::Plan& plan);
  Status keep_only_staged() const;
  bool attach_list(copy::Coordinator::Plan& plan, copy::ListedSource::Step step) const;

  std::filesystem::path folder_;
  Fd lock_;
  FetchOptions how_;
  ObjectList objects_;                      // the latest list, without excluded objects
  std::map<std::string, Digest> on_hosts_;  // the keys of the objects that no host lacks
  Bitfield staged_;                         // of objects_
};

}  // namespace p2p::cli
