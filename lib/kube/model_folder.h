// ModelFolder: the folder `claims` beside a node's store, from which pods mount models.
//
//   NAME           a symlink to the current version. The kubelet resolves it when it starts a pod,
//                  so a later switch changes nothing in running pods
//   .versions/ID   hard links to the store's files
//   .stamps/ID     a fingerprint of that folder and of the store's copy, from their verification
//   .pins/ID       exists if the content's pin is ours, and not an operator's
//   .sources/NAME  a hash of the version's source. The model's pod holds a shared lock on it
//   .failing/NAME  the model's pod holds a shared lock on it while its last fetch has failed
//   .new-NAME      the next version, until it is complete
#pragma once

#include <filesystem>
#include <set>
#include <string>

#include "client/client.h"
#include "http/metrics.h"
#include "kube/model_plan.h"
#include "kube/node_plan.h"
#include "kube/own_command.h"
#include "os/rooted.h"

namespace p2p::kube {

class ModelFolder {
 public:
  // `root` has the folders `claims` and `store`.
  explicit ModelFolder(const std::filesystem::path& root)
      : folder_(root / "claims"), contents_(root / "store/contents") {}

  bool exists() const;
  // Whether the root was deleted on the node. A container's mount then stays empty and unwritable.
  bool is_root_deleted() const;
  void add_metrics(http::MetricsText& metrics) const;
  // Whether the content's pin is ours.
  bool has_pinned(const std::string& version) const;
  // Creates the missing folders, and excludes all other users until the result is closed. The
  // functions below need the lock, except for the last three.
  Result<Fd> lock() const;

  // Tells the collector that the model is wanted, until the result is closed.
  Result<Fd> hold(const std::string& model) const;
  // Shows the model as failing in the agent's metrics, until the result is closed.
  Result<Fd> mark_failing(const std::string& model) const;
  Result<ModelState> state_of(const std::string& model, const std::string& source_hash) const;
  Result<Integrity> integrity_of(const std::string& version) const;
  // New pods wait until the next publish(). Running pods keep their files.
  Status withdraw(const std::string& model, const std::string& version) const;
  // Makes the verified files in staging() that version. If it exists, its files are replaced one by
  // one, so that pods that have mounted it get the repair too.
  Status install(const std::string& model, const std::string& version) const;
  // Pins the version, and gives it to new pods. An empty hash leaves the recorded source as it is.
  Status publish(const std::string& model, const std::string& version,
                 const std::string& source_hash, const client::Client& agent) const;

  Result<ModelInventory> inventory() const;
  Status remove_model(const std::string& model) const;
  // Only moves the files aside, for empty_trash().
  Status remove_version(const std::string& version, const client::Client& agent) const;

  Status empty_trash() const;
  // Lets pods of any user read the files in staging() that the version marks as private.
  Status open_staged(const std::string& model, const std::string& version) const;
  std::filesystem::path staging(const std::string& model) const {
    return folder_ / (".new-" + model);
  }

 private:
  Status point(const std::string& model, const std::filesystem::path& target) const;
  Result<std::string> stamp_of(const std::string& version) const;

  std::filesystem::path folder_, contents_;
};

// The entries of a mounted Secret.
Result<Variables> read_secret(const std::filesystem::path& folder);

// False also if the agent does not have the content.
Result<bool> is_pinned(const client::Client& agent, const std::string& version);

// Those of the versions that no process has mounted. `proc` is the node's /proc.
Result<std::set<std::string>> unmounted(std::set<std::string> versions,
                                        const std::filesystem::path& proc);

}  // namespace p2p::kube
