// Waiting: an agent's blobs for threads that may wait, while they themselves belong to the loop's
// thread. What is asked for too late, or after end(), is not found.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "agent/blobs.h"
#include "net/loop.h"

namespace p2p::images {

struct WantedBlob {
  Sha256 digest;
  std::string private_name = {};  // a private copy counts only if this name's record has the digest
};

class Waiting : public std::enable_shared_from_this<Waiting> {
 public:
  // On the loop's thread, as end() is. A shared_ptr must own it.
  Waiting(net::Loop& loop, agent::Blobs& blobs, agent::ImportLookups imports = {})
      : imports_(std::move(imports)), loop_(&loop), blobs_(&blobs) {}
  // Neither the loop nor the blobs are used any more. Before they go, once.
  void end();
  std::stop_token ended() const { return ended_.get_token(); }

  // The following may be called on any thread but the loop's.

  // `on_found`: called, on the loop's thread, where the blob was here already, or peers had it. It
  // is not asked for closed ones. May come after this has returned.
  Result<std::shared_ptr<engine::Reader>> open(engine::BlobSource order, Time until,
                                               std::function<void()> on_found = nullptr,
                                               const std::stop_token& stop = {});
  // Stores the blob, from `file` or else as open() does, or marks it as used. Does not wait.
  void keep(engine::BlobSource blob, std::shared_ptr<const std::string> file = nullptr);
  // See Blobs::stored_bytes(). Nothing if the loop does not respond in time.
  std::optional<std::uint64_t> stored_bytes(const ContentId& blob, Time until);
  // For each blob, the first copy found here or at a peer. It has neither an origin nor a name.
  using Copies = std::vector<std::optional<engine::BlobSource>>;
  Copies find(const std::vector<WantedBlob>& blobs, Time until);
  void remember(std::string name, agent::NameRecord record);
  std::optional<agent::NameRecord> look_up(const std::string& name, Time until);
  Result<agent::ImportedTag> resolve_import(const std::string& name);
  Result<agent::ImportedRepository> list_imports(const std::string& repository);

  // On the loop's thread; not after end().
  void post(std::function<void()> task);

 private:
  template <typename T>
  struct Answer;
  template <typename T, typename Lookup>
  Result<T> ask_planners(const Lookup& lookup, const std::string& name);
  void find_private(const WantedBlob& blob, const agent::Blobs::OnFound& done);

  const agent::ImportLookups imports_;
  std::stop_source ended_;
  std::mutex mutex_;
  // Guarded by mutex_. Null after end().
  net::Loop* loop_;
  // On the loop's thread alone. Null after end().
  agent::Blobs* blobs_;
};

}  // namespace p2p::images
