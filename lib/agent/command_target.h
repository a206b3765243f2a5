// CommandTarget: a command's target as the agent's engine sees it, behind a TargetCaller.
#pragma once

#include <atomic>
#include <condition_variable>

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

  // `request_channel` tells the command that its offered target has become the only copy.
  explicit CommandTarget(Use use, std::function<void()> request_channel = nullptr)
      : use_(use), request_channel_(std::move(request_channel)) {}

  // Offers before this are dropped. False if the channel cannot be used.
  bool connect(Fd socket);
  // `is_complete`: the request has succeeded.
  void close(bool is_complete);

  bool is_only_copy() const override { return use_ != Use::kCopy; }
  void become_only_copy() override;
  Result<std::unique_ptr<DownloadStore>> open(std::shared_ptr<const Manifest> manifest,
                                              const ContentId& content,
                                              const StoreOptions& options) override;
  void offer(ChunkIndex chunk, ByteView bytes) override;
  void revoke() override { close(false); }
  // In place of open(), for a command that has the whole content. Blocks.
  Result<net::ContentIo> open_source(const ContentId& content, std::uint64_t manifest_bytes);

 private:
  std::shared_ptr<TargetCaller> caller();

  std::atomic<Use> use_;
  const std::function<void()> request_channel_;
  std::atomic<bool> is_lagging_ = false;
  std::mutex mutex_;  // guards the rest
  std::condition_variable_any changed_;
  std::shared_ptr<TargetCaller> caller_;
  bool is_closed_ = false;
};

}  // namespace p2p::agent
