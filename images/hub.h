// Hub: files of a model hub (Hugging Face, and what speaks as it does), for clients that are told
// HF_ENDPOINT=http://ADDRESS/hf.
//
//   /hf/REPO/resolve/REVISION/PATH      a file. Large ones are known by their SHA-256, so they come
//                                       from the store, from peers, or from the hub by one of them
//   /hf/api/..., /hf/REPO/raw/...       what the hub answers, as it is
//
// The hub tells clients of another store of its own, past which nobody could bring the files: that
// is left out of all answers.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "http/server.h"
#include "images/counts.h"
#include "images/hub_path.h"
#include "images/source.h"

namespace p2p::images {

inline constexpr char kHuggingFace[] = "https://huggingface.co";
// A hub, and the blob of a large file, have so long to begin to answer.
inline constexpr Duration kHubTime = std::chrono::seconds(20);
// Answers that are read whole: lists of files, and files that a hub keeps in git (up to 10 MB).
inline constexpr std::size_t kMaxHubAnswerBytes = 32 * 1024 * 1024;

// Without the fields that lead clients to the other store. What is no JSON stays as it is.
std::string without_other_store(std::string json);

class Hub {
 public:
  Hub(std::string url, std::shared_ptr<origin::Client> client, std::shared_ptr<Source> source,
      std::shared_ptr<Counter> counter)
      : url_(std::move(url)),
        client_(std::move(client)),
        source_(std::move(source)),
        counter_(std::move(counter)) {}

  static bool is_asked(std::string_view path) { return path.starts_with("/hf/"); }
  UpstreamReport health() const { return upstream_.report(); }
  // On a thread that may wait.
  void answer(const net::HttpRequest& request, net::HttpReply reply) const;

 private:
  struct File;
  Result<origin::Client::Whole> get(const origin::Request& request, Time until) const;
  void record(int status) const;
  void record(const Error& failure) const;
  void pass(const net::HttpRequest& request, std::string_view path, net::HttpReply reply) const;
  void answer_file(const net::HttpRequest& request, const HubPath& path,
                   net::HttpReply reply) const;
  void send_small(const net::HttpRequest& request, const File& file, net::HttpReply reply,
                  Time until) const;
  void send_large(const net::HttpRequest& request, const HubPath& path, File file,
                  net::HttpReply reply, Time until) const;
  Result<File> look(const HubPath& path, const std::string& authorization, Time until) const;
  Status look_at_pointer(const HubPath& path, File& file, Time until) const;
  origin::Request request(const std::string& path, const std::string& authorization) const;

  const std::string url_;
  const std::shared_ptr<origin::Client> client_;
  const std::shared_ptr<Source> source_;
  const std::shared_ptr<Counter> counter_;
  mutable Upstream upstream_{"hub", url_};
  mutable std::mutex mutex_;
  // Files that clients began to read before the check. Guarded by mutex_.
  mutable Recent<Sha256, bool> sent_unchecked_{kMaxKnownBlobs};
};

}  // namespace p2p::images
