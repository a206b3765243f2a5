// CommandTarget: a command's target as the agent's engine sees it, behind a TargetCaller.
#pragma once

#include <atomic>

#include "agent/target_channel.h"
#include "engine/remote_target.h"

namespace p2p::agent {

class CommandTarget final : public engine::RemoteTarget {
 public:
  explicit CommandTarget(bool is_only_copy) : is_only_copy_(is_only_copy) {}

  // Offers before this are dropped. False if the channel cannot be used.
  bool connect(Fd socket);
  // `is_complete`: the request has succeeded.
  void close(bool is_complete);

  bool is_only_copy() const override { return is_only_copy_; }
  Result<std::unique_ptr<DownloadStore>> open(std::shared_ptr<const Manifest> manifest,
                                              const ContentId& content,
                                              const StoreOptions& options) override;
  void offer(ChunkIndex chunk, ByteView bytes) override;
  void revoke() override { close(false); }

 private:
  std::shared_ptr<TargetCaller> caller();

  const bool is_only_copy_;
  std::atomic<bool> is_lagging_ = false;
  std::mutex mutex_;  // guards the rest
  std::shared_ptr<TargetCaller> caller_;
  bool is_closed_ = false;
};

}  // namespace p2p::agent
