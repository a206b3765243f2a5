// Hub: the mirror of a model hub (Hugging Face, or a server with its API), for clients that are
// told HF_ENDPOINT=http://ADDRESS/hf. Calls block; thread-safe.
//
//   /hf/REPO/resolve/REVISION/PATH      a file. Large ones are known by their SHA-256, so they come
//                                       from the store, from peers, or from the hub by one of them
//   /hf/api/..., /hf/REPO/raw/...       forwarded
//
// The hub gets the caller's token with each request. It is asked anonymously only to find out
// whether a file may be shared with everybody.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "base/id.h"
#include "http/message.h"
#include "images/blob_sender.h"
#include "images/buffer.h"
#include "images/hub_memory.h"
#include "images/output.h"

namespace p2p::images {

// The Python client refuses a longer file unless it may use the Xet protocol.
inline constexpr std::uint64_t kMaxPlainHubFileBytes = 50'000'000'000;

// A file's metadata from a hub's response.
struct HubFile {
  http::HttpHeaders headers;  // the hub's, with names in lower case
  std::uint64_t bytes = 0;
  std::optional<Sha256> digest = std::nullopt;  // of a large file
  std::string location =
      {};  // where redirects lead: a large file's CDN, a small file's URL at the hub
  SharedText body = nullptr;  // of a small file, if it was read whole

  std::string header(std::string_view name) const;
  // The headers for a client that gets the file from the mirror.
  FileAnswer answer() const;
};

// A hub describes a large file by X-Linked-ETag and X-Linked-Size, mostly in a redirect to its CDN.
std::optional<HubFile> large_hub_file(const origin::Answer& answer, http::HttpHeaders headers);

inline constexpr char kHuggingFace[] = "https://huggingface.co";
// The Python client waits 10 s for a response and for each block of it. So a hub that is silent
// for the first of these times is down, and the swarm gets the second for a client's next bytes.
inline constexpr Duration kHubDownTime = std::chrono::seconds(7);
inline constexpr Duration kHubClientTime = std::chrono::seconds(6);
// A file is described by a GET of this many bytes, which brings most small files whole.
inline constexpr std::size_t kHubProbeBytes = std::size_t{64} * 1024;
// The GET that follows a client's HEAD within this time needs no second description.
inline constexpr Duration kDescriptionTime = std::chrono::seconds(10);
inline constexpr std::size_t kMaxDescriptionBytes = std::size_t{16} * 1024 * 1024;

class Hub {
 public:
  Hub(std::string url, MirrorParts parts);

  static bool is_asked(std::string_view raw_path) { return raw_path.starts_with("/hf/"); }
  UpstreamReport health() const { return upstream_.report(); }
  void recheck() { upstream_.recheck(); }
  void answer(Call& call);

 private:
  using Recall = std::function<std::optional<HubMemory::Recalled>()>;
  struct Description {
    HubFile file;
    Time until;
  };
  struct Visibility {
    std::mutex mutex;  // held during the request
    std::optional<bool> is_open;
    bool is_closed = false;  // the hub has said so, and was not just busy
    Time until = Time::min();
  };

  origin::Request request_of(const Call& call) const;
  origin::Request plain_request(const Call& call) const;
  std::optional<UpstreamReply> open(Call& call, const origin::Request& request,
                                    const Recall& recall);
  bool send_recalled(Call& call, const HubMemory::Recalled& recalled, const std::string& why);
  void relay(Call& call, UpstreamReply reply, const Relay& how);
  void refuse(Call& call, const Refused& refused);
  void forget_access_if_refused(const origin::Answer& answer);

  void answer_api(Call& call, std::string_view path);
  void answer_file(Call& call, const HubPath& path);
  std::optional<HubFile> describe(Call& call, const HubPath& path);
  std::optional<HubFile> take_description(const std::string& key);
  void forward_file(Call& call, const HubPath& path, const HubFile& described);
  bool forward_short_range(Call& call, const HubFile& file, const BlobOrder& order);
  void send_large(Call& call, const HubPath& path, const HubFile& file);
  void remember_small(const Call& call, const HubPath& path, const HubFile& file);

  std::optional<bool> is_open(const Call& call, const std::string& repository,
                              const std::string& revision);
  void ask_visibility(const Call& call, const std::string& repository, Visibility& known);
  bool is_public_file(const Call& call, const HubPath& path, const HubFile& file);

  const std::string url_;
  const UrlMap urls_;
  const MirrorParts parts_;
  Upstream upstream_;
  HubMemory memory_;
  std::mutex mutex_;
  // Guarded by mutex_.
  Recent<std::string, Description> descriptions_{kMaxDescriptionBytes};  // by URL and token hash
  Recent<std::string, std::shared_ptr<Visibility>> visibility_{kMaxKnownRepositories};
  Recent<Sha256, std::uint64_t> range_bytes_{kMaxDoubtedFiles};  // forwarded so far
};

}  // namespace p2p::images
