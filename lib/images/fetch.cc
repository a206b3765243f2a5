#include "images/fetch.h"

#include <optional>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "crypto/sha256.h"
#include "engine/report.h"
#include "net/log.h"

namespace p2p::images {
namespace {

// Some registries hide a private repository behind 404, or limit the rate of anonymous requests.
bool may_need_login(const Refused& refused) {
  const int status = refused.response ? refused.response->answer().status : 0;
  return may_refuse_access(status) || status == 429;
}

// What a fetch does on its own thread. Owns all that it uses.
class Job {
 public:
  Job(std::shared_ptr<Source> source, FetchOrder order, std::stop_token stop,
      std::function<void(const ImageProgress&)> on_progress)
      : source_(std::move(source)),
        order_(std::move(order)),
        stop_(std::move(stop)),
        on_progress_(std::move(on_progress)) {}

  Result<FetchedImage> run() {
    image_.name = order_.image.to_string();
    image_.resolved = engine::wall_clock_seconds();
    P2P_ASSIGN(const FoundManifest found, ask(&Source::manifest, order_.image));
    if (found.is_remembered && !order_.image.digest)
      return unreachable_error(
          "cannot tell which image ", image_.name,
          " names now, since its registry or planners are down. To get the one "
          "that it named last, run: p2p images fetch ",
          image_.name, "@sha256:", found.digest.hex());
    image_.digest = found.digest;
    image_.is_remembered = found.is_remembered;
    P2P_TRY(add_parts(found, order_.platforms, 0));
    P2P_TRY(read_parts());
    for (const Attestation& each : std::exchange(attestations_, {})) P2P_TRY(fetch_or_skip(each));
    // The tag may have moved meanwhile. If this fails, the holders still record it.
    if (std::exchange(order_.records_tag_last, false)) (void)ask(&Source::manifest, order_.image);
    image_.bytes = progress_.bytes;
    image_.blobs = progress_.blobs;
    return std::move(image_);
  }

 private:
  struct Part {
    Sha256 digest;
    std::optional<FoundManifest> manifest = std::nullopt;
  };

  struct Attestation {
    Sha256 digest, subject;
    int depth;
  };

  ImageName name_of(const Sha256& digest) const {
    ImageName name = order_.image;
    name.digest = digest;
    return name;
  }

  Error error_of(const Refused& refused) const {
    if (refused.reason == Refusal::kNotListed)
      return usage_error(refused.why + "; add it to the agent's --registry");
    std::string message = absl::StrCat("cannot read ", image_.name, ": ", refused.why);
    const std::string& registry = order_.image.registry;
    // The message ends in "try http://", which would make a URL of the image's name.
    if (refused.cause == Cause::kUnsupported)
      absl::StrAppend(&message, " with --registry ", registry, "=http://", registry);
    const bool is_limited = refused.response && refused.response->answer().status == 429;
    if (is_limited) message += "; its limit of pulls is reached";
    if (may_need_login(refused))
      message += order_.login ? ", even with the login from " + order_.login->place()
                              : absl::StrCat(is_limited ? "; wait" : "; check the name",
                                             ", or run `docker login ", registry,
                                             "` or `podman login` as this user");
    return {refused.reason == Refusal::kLogin ? ErrorCode::kRefused : ErrorCode::kUnreachable,
            std::move(message), refused.cause};
  }

  // The login is left out while it is not needed, so that a stale one does not block a public
  // image.
  template <typename Found>
  Result<Found> ask(Outcome<Found> (Source::*find)(const ImageName&, const Caller&, Wait),
                    const ImageName& name) {
    for (bool is_last_try = !order_.login;; is_last_try = true) {
      Caller caller{.stop = stop_, .records_tag = !order_.records_tag_last};
      if (uses_login_) P2P_SET(caller.authorization, order_.login->authorization(stop_));
      auto outcome = (*source_.*find)(name, caller, Wait::kUntilDown);
      const auto* const refused = std::get_if<Refused>(&outcome);
      if (refused == nullptr) return std::get<Found>(std::move(outcome));
      if (is_last_try || !may_need_login(*refused)) return error_of(*refused);
      order_.login->on_refused(caller.authorization, refused->response->answer());
      uses_login_ = true;
    }
  }

  Status add_parts(const FoundManifest& found, const std::vector<Platform>& platforms, int depth) {
    manifest_bytes_ += kEntryOverheadBytes + found.text->size();
    if (manifest_bytes_ > kMaxKeptManifestBytes)
      return limit_error("the manifests of ", image_.name, " have more than ",
                         kMaxKeptManifestBytes, " bytes; select fewer with --platform");
    if (digests_.insert(found.digest).second) parts_.push_back({found.digest, found});
    const ImageManifest& listed = *found.manifest;
    if (listed.names_others && (!listed.is_index || platforms.empty()))
      return usage_error(Cause::kUnsupported, image_.name,
                         " has layers whose digests are not SHA-256");
    if (listed.is_index) return add_platforms(listed, platforms, depth);
    for (const BlobInfo& blob : listed.blobs)
      if (!blob.is_elsewhere && digests_.insert(blob.digest).second) {
        parts_.push_back({blob.digest});
        progress_.bytes_total += blob.bytes;
        ++progress_.blobs_total;
      }
    return {};
  }

  Status add_platforms(const ImageManifest& index, const std::vector<Platform>& platforms,
                       int depth) {
    if (depth == kMaxIndexDepth)
      return usage_error("the indexes of ", image_.name, " are nested more than ", kMaxIndexDepth,
                         " levels deep");
    const auto add = [&](const BlobInfo& entry, const std::vector<Platform>& wanted) -> Status {
      P2P_ASSIGN(const FoundManifest found, ask(&Source::manifest, name_of(entry.digest)));
      return add_parts(found, wanted, depth + 1);
    };
    if (platforms.empty())
      for (const BlobInfo& entry : index.blobs) P2P_TRY(add(entry, {}));
    for (const Platform& platform : platforms) {
      const BlobInfo* const entry = index.find(platform);
      if (entry == nullptr)
        return usage_error(Cause::kNotFound, image_.name, " has no image for ",
                           platform.to_string(), "; choose another --platform");
      P2P_TRY(add(*entry, {platform}));
      for (const BlobInfo& attestation : index.attestations_of(entry->digest))
        attestations_.push_back({attestation.digest, entry->digest, depth + 1});
    }

    for (const BlobInfo& entry : index.blobs)
      if (entry.is_for_hosts() && !digests_.contains(entry.digest))
        image_.other_platforms.push_back(entry.platform.to_string());
    return {};
  }

  // Only Docker needs an attestation, so an image stays usable without it. It is skipped only if
  // the registry, or the planners of an import, have said that it does not exist.
  Status fetch_or_skip(const Attestation& attestation) {
    const bool used_login = uses_login_;
    const std::size_t earlier_parts = parts_.size();
    const ImageProgress earlier_progress = progress_;
    const Status fetched = fetch_attestation(attestation.digest, attestation.depth);
    if (fetched || stop_.stop_requested()) return fetched;

    if (const Error& why = fetched.error(); why.cause != Cause::kNotFound)
      return why.reworded(why.message,
                          ". Only the attestation is missing, which Docker 29.1 and later need; "
                          "the image without it is ",
                          order_.image.registry, "/", order_.image.repository,
                          "@sha256:", attestation.subject.hex());
    uses_login_ = used_login;  // a 404 has made ask() try the login
    progress_ = earlier_progress;
    for (; parts_.size() > earlier_parts; parts_.pop_back()) digests_.erase(parts_.back().digest);
    image_.contents.resize(earlier_parts);
    image_.readers.resize(earlier_parts);
    net::log_warn("skipping the attestation sha256:", attestation.digest.hex(),
                  ", which Docker 29.1 and later need: ", fetched.error().message);
    return {};
  }

  Status fetch_attestation(const Sha256& digest, int depth) {
    // Many archives lack attestations. The planners know that without a long search.
    if (const ImageName& image = order_.image; source_->is_import(image)) {
      const auto listed =
          source_->parts().waiting->list_imports(image.registry + "/" + image.repository);
      if (listed && !listed->digests.contains(digest))
        return usage_error(Cause::kNotFound, "it was not imported with ", image_.name);
    }

    P2P_ASSIGN(const FoundManifest found, ask(&Source::manifest, name_of(digest)));
    P2P_TRY(add_parts(found, {}, depth));
    return read_parts();
  }

  Result<engine::BlobSource> source_of(const Part& part) {
    if (const auto& own = part.manifest)
      return engine::BlobSource{own->digest, own->text->size(), memory_request(own->text),
                                own->image, own->is_closed};
    P2P_ASSIGN(FoundBlob found, ask(&Source::blob, name_of(part.digest)));
    // A token may expire before a large layer is complete.
    if (found.order.is_closed) found.order.origin.authorizer = order_.login;
    return std::move(found.order);
  }

  Status open(const Part& part) {
    P2P_ASSIGN(engine::BlobSource blob, source_of(part));
    if (!order_.stored_name.empty()) blob.name = order_.stored_name;
    image_.contents.push_back(blob_id(blob.digest, blob.blob_kind()));
    auto reader = source_->parts().waiting->open(std::move(blob), net::Loop::now() + kBlobRetries,
                                                 nullptr, stop_);
    if (!reader) return failed(part.digest, reader.error());
    image_.readers.push_back(*std::move(reader));
    return {};
  }

  // Reads the parts that have no reader yet. The readers are kept to the end, so that no part
  // leaves the store before all are there.
  Status read_parts() {
    std::size_t next = image_.readers.size();
    for (std::size_t read = next; read < parts_.size(); ++read) {
      while (next < parts_.size() && next < read + kBlobsAtOnce) {
        if (stop_.stop_requested()) return interrupted_error("interrupted");
        P2P_TRY(open(parts_[next++]));
      }
      const Part& part = parts_[read];
      P2P_TRY(read_part(part, *image_.readers[read]));
      if (part.manifest) continue;
      ++progress_.blobs;
      tell(true);
    }
    return {};
  }

  Status read_part(const Part& part, engine::Reader& reader) {
    Sha256Hasher hasher;
    const auto on_bytes = [&](ByteView bytes) {
      hasher.update(bytes);
      if (part.manifest) return Status();
      progress_.bytes += bytes.size();
      tell(false);
      return Status();
    };
    reader.will_read(0, reader.size());
    const Status read = read_range(reader, 0, reader.size(), reader.layout(), on_bytes, stop_);
    if (stop_.stop_requested()) return interrupted_error("interrupted");
    if (!read)
      return failed(part.digest,
                    {ErrorCode::kUnreachable, read.error().message, read.error().cause});
    if (hasher.finish() == part.digest) return {};
    return failed(part.digest,
                  {ErrorCode::kCorrupt, "digest mismatch: expected sha256:" + part.digest.hex()});
  }

  Error failed(const Sha256& digest, const Error& why) const {
    return why.reworded("sha256:", digest.hex(), " of ", order_.image.to_string(),
                        " cannot be fetched: ", why.message);
  }

  void tell(bool always) {
    const Time now = net::Loop::now();
    if (!always && now < told_ + kProgressInterval) return;
    told_ = now;
    on_progress_(progress_);
  }

  const std::shared_ptr<Source> source_;
  FetchOrder order_;
  const std::stop_token stop_;
  const std::function<void(const ImageProgress&)> on_progress_;
  bool uses_login_ = false;
  std::vector<Part> parts_;
  std::set<Sha256> digests_;  // of parts_
  std::vector<Attestation> attestations_;
  std::size_t manifest_bytes_ = 0;
  FetchedImage image_;
  ImageProgress progress_;
  Time told_{};
};

}  // namespace

Fetching::~Fetching() {
  stop_.request_stop();
  thread_.stop();
  thread_.end(std::chrono::steady_clock::now());  // it ends by itself, and the loop goes on
}

Fetching::Fetching(const std::shared_ptr<Source>& source, FetchOrder order, FetchHandlers handlers)
    : handlers_(std::make_shared<FetchHandlers>(std::move(handlers))) {
  const std::weak_ptr<FetchHandlers> weak = handlers_;
  auto on_progress = [source, weak](const ImageProgress& progress) {
    source->parts().waiting->post([weak, progress] {
      const auto kept = weak.lock();
      if (kept && kept->on_progress) kept->on_progress(progress);
    });
  };
  const auto job =
      std::make_shared<Job>(source, std::move(order), stop_.get_token(), std::move(on_progress));
  thread_.post(
      [job, source, weak] {
        auto outcome = std::make_shared<Result<FetchedImage>>(job->run());
        // The open readers are released only after the handler has run.
        source->parts().waiting->post([weak, outcome, job] {
          if (const auto kept = weak.lock()) kept->on_done(std::move(*outcome));
        });
      },
      [] {});
}

}  // namespace p2p::images
