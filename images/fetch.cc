#include "images/fetch.h"

#include <deque>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p::images {
namespace {

Error error_of(const Refused& refused) {
  switch (refused.reason) {
    case Refusal::kNotListed:
      return {ErrorCode::kUsage, refused.why};
    case Refusal::kLogin:
      return {ErrorCode::kRefused, refused.why};
    default:
      return {ErrorCode::kUnreachable, refused.why};
  }
}

// What a fetch does on its own thread. Owns all that it uses.
class Job {
 public:
  Job(std::shared_ptr<Source> source, FetchOrder order, std::stop_token stop,
      std::function<void(const FetchProgress&)> on_progress)
      : source_(std::move(source)),
        order_(std::move(order)),
        stop_(std::move(stop)),
        on_progress_(std::move(on_progress)) {}

  Result<FetchedImage> run() {
    FetchedImage image{order_.image.to_string()};
    P2P_ASSIGN(FoundManifest found, manifest(order_.image));
    image.digest = found.digest;
    image.is_remembered = found.is_remembered;
    for (int depth = 0; found.manifest->is_index; ++depth) {
      const BlobInfo* own = found.manifest->find(order_.platform);
      if (own == nullptr || depth == kMaxIndexDepth)
        return Error{ErrorCode::kUsage,
                     absl::StrCat(image.name, " has nothing for ", order_.platform.to_string())};
      ImageName part = order_.image;
      part.digest = own->digest;
      P2P_ASSIGN(found, manifest(part));
    }
    if (found.manifest->names_others)
      return Error{ErrorCode::kUsage,
                   absl::StrCat(image.name, " has layers that are not named by SHA-256")};
    std::set<Sha256> digests;
    for (const BlobInfo& blob : found.manifest->blobs)
      if (!blob.is_elsewhere && digests.insert(blob.digest).second) {
        blobs_.push_back(blob);
        progress_.total_bytes += blob.bytes;
      }
    progress_.total_blobs = blobs_.size();
    P2P_TRY(read_blobs());
    image.bytes = progress_.bytes;
    image.blobs = progress_.blobs;
    return image;
  }

 private:
  struct Open {
    Sha256 digest;
    std::shared_ptr<engine::Reader> readable;
  };

  Caller caller() const { return {.authorization = order_.authorization, .stop = stop_}; }

  Result<FoundManifest> manifest(const ImageName& name) {
    auto outcome = source_->manifest(name, caller(), Wait::kUntilDown);
    if (const auto* refused = std::get_if<Refused>(&outcome)) return error_of(*refused);
    return std::get<FoundManifest>(std::move(outcome));
  }

  Status open(const BlobInfo& blob) {
    ImageName name = order_.image;
    name.digest = blob.digest;
    auto outcome = source_->blob(name, caller(), Wait::kUntilDown);
    if (const auto* refused = std::get_if<Refused>(&outcome)) return error_of(*refused);
    auto readable = source_->waiting().open(std::get<FoundBlob>(std::move(outcome)).order,
                                            net::Loop::now() + kBlobPatience, nullptr, stop_);
    if (!readable) return failed(blob.digest, readable.error());
    open_.push_back({blob.digest, *std::move(readable)});
    return {};
  }

  // Kept to the end, so that none leaves the store before all are there.
  Status read_blobs() {
    std::size_t next = 0;
    for (std::size_t read = 0; read < blobs_.size(); ++read) {
      while (next < blobs_.size() && next < read + kBlobsAtOnce) {
        if (stop_.stop_requested()) return Error{ErrorCode::kInterrupted, "interrupted"};
        P2P_TRY(open(blobs_[next++]));
      }
      const Status whole = read_through(open_[read].readable, open_[read].digest, stop_,
                                        [this](ByteView bytes) { add(bytes.size()); });
      if (!whole) return failed(open_[read].digest, whole.error());
      ++progress_.blobs;
      tell(true);
    }
    return {};
  }

  Error failed(const Sha256& digest, const Error& why) const {
    return {why.code, absl::StrCat("sha256:", digest.hex(), " of ", order_.image.to_string(),
                                   " cannot be fetched: ", why.message)};
  }

  void add(std::uint64_t bytes) {
    progress_.bytes += bytes;
    tell(false);
  }
  void tell(bool always) {
    const Time now = net::Loop::now();
    if (!always && now < told_ + kProgressInterval) return;
    told_ = now;
    on_progress_(progress_);
  }

  const std::shared_ptr<Source> source_;
  const FetchOrder order_;
  const std::stop_token stop_;
  const std::function<void(const FetchProgress&)> on_progress_;
  std::vector<BlobInfo> blobs_;
  std::vector<Open> open_;
  FetchProgress progress_;
  Time told_{};
};

}  // namespace

Fetching::~Fetching() {
  stop_.request_stop();
  thread_.stop();
  thread_.end(std::chrono::steady_clock::now());  // it ends by itself, and the loop goes on
}

std::unique_ptr<Fetching> fetch(const std::shared_ptr<Source>& source, FetchOrder order,
                                FetchHandlers handlers) {
  auto fetching = std::make_unique<Fetching>(std::move(handlers));
  const std::weak_ptr<FetchHandlers> weak = fetching->handlers_;
  auto on_progress = [source, weak](const FetchProgress& progress) {
    source->waiting().post([weak, progress] {
      const auto kept = weak.lock();
      if (kept && kept->on_progress) kept->on_progress(progress);
    });
  };
  const auto job = std::make_shared<Job>(source, std::move(order), fetching->stop_.get_token(),
                                         std::move(on_progress));
  fetching->thread_.post(
      [job, source, weak] {
        auto outcome = std::make_shared<Result<FetchedImage>>(job->run());
        // What is open is let go of after the handler has heard that it is here.
        source->waiting().post([weak, outcome, job] {
          if (const auto kept = weak.lock()) kept->on_done(std::move(*outcome));
        });
      },
      [] {});
  return fetching;
}

}  // namespace p2p::images
