// CommandTarget: a command's target as the agent's engine sees it, behind a TargetCaller.
#pragma once

#include <atomic>

#include "agent/target_channel.h"
#include "engine/remote_target.h"
#include "net/transport/events.h"

namespace p2p::agent {

// A name of its own gives a content threads of its own, so a suspended command delays no other.
MountPoint mount_of_command(const ContentId& content);

class CommandTarget final : public engine::RemoteTarget {
 public:
  enum class Use {
    kCopy,      // of the store's data
    kOnlyCopy,  // which the agent serves from its path once the command has ended
    kPrivate,   // an only copy or a source, whose files the agent never opens
  };

  explicit CommandTarget(Use use) : use_(use) {}

  // Offers before this are dropped. False if the channel cannot be used.
  bool connect(Fd socket);
  // `is_complete`: the request has succeeded.
  void close(bool is_complete);

  bool is_only_copy() const override { return use_ != Use::kCopy; }
  Result<std::unique_ptr<DownloadStore>> open(std::shared_ptr<const Manifest> manifest,
                                              const ContentId& content,
                                              const StoreOptions& options) override;
  void offer(ChunkIndex chunk, ByteView bytes) override;
  void revoke() override { close(false); }
  // In place of open(), for a command that has the whole content. Blocks.
  Result<net::ContentIo> open_source(const ContentId& content, std::uint64_t manifest_bytes);

 private:
  std::shared_ptr<TargetCaller> caller();

  const Use use_;
  std::atomic<bool> is_lagging_ = false;
  std::mutex mutex_;  // guards the rest
  std::shared_ptr<TargetCaller> caller_;
  bool is_closed_ = false;
};

}  // namespace p2p::agent
