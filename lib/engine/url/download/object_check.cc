#include "engine/url/download/object_check.h"

#include <utility>

#include "absl/strings/escaping.h"
#include "base/shell_word.h"
#include "content/name_pattern.h"
#include "engine/url/sync/url_blob.h"
#include "origin/bucket.h"

namespace p2p::engine {
namespace {

// A server with this many made-up ETags is not asked for further objects twice.
constexpr unsigned kMaxRandomEtags = 2;

bool is_etag(const origin::Object& object, const Checksum& checksum) {
  return checksum.kind == Checksum::Kind::kMd5 &&
         checksum == origin::md5_of_etag(object.state.etag);
}

// --sha256 skips the stored MD5, and a second download with that hash rules out damage in transit.
std::string advice_on_stale_md5(const origin::Listing& listing, const origin::Object& object,
                                const Sha256& downloaded) {
  const origin::BucketUrl& url = listing.bucket->url();
  return absl::StrCat(
      ". The blob's Content-MD5 may be outdated, which its owner can correct. To get the blob "
      "regardless, add the SAS if your URL had one, and run: p2p fetch ",
      shell_word(url.text_for(url.key + object.path)), " --sha256 ", downloaded.hex(),
      listing.is_folder
          ? ". To get the others, pass --except " + exclude_argument(local_path(object.path))
          : "");
}

}  // namespace

ObjectCheck::ObjectCheck(Config config, origin::Expected expected)
    : config_(std::move(config)), expected_(std::move(expected)) {
  restart();
}

void ObjectCheck::restart() {
  hasher_.reset();
  if (expected_.checksum != Checksum())
    hasher_.emplace(expected_.checksum.kind, config_.object.bytes(), expected_.part_bytes);
  if (config_.finds_sha256) sha256_.emplace();
}

void ObjectCheck::update(std::uint64_t offset, ByteView bytes) {
  if (hasher_) hasher_->update_at(offset, bytes);
  if (sha256_) sha256_->update(bytes);
}

bool ObjectCheck::is_parallel(ChecksumHasher::Range range) const {
  return hasher_ && !sha256_ && hasher_->split(range).size() > 1;
}

bool ObjectCheck::update_in_parallel(ChecksumHasher::Range range, const ReadAt& read,
                                     const std::stop_token& stop) {
  return hash_range(*hasher_, range, read, stop);
}

Result<std::string> ObjectCheck::hash_at_origin(const std::stop_token& stop) const {
  const origin::Object& object = config_.object;
  ChecksumHasher again(expected_.checksum.kind, object.bytes(), expected_.part_bytes);
  net::BlockingThrottle throttle(config_.bandwidth);
  const auto hash = [&](ByteView bytes) {
    again.update(bytes);
    return throttle.receive(bytes.size(), stop) ? Status() : interrupted_error("interrupted");
  };

  origin::FileState state = object.state;
  P2P_TRY(read_file(*config_.client, config_.listing.request_for(object), state, 0, hash, stop));
  return again.finish();
}

Status ObjectCheck::probe_etags(const origin::Listing& listing, origin::Client& client,
                                const std::shared_ptr<net::Bandwidth>& bandwidth,
                                const std::stop_token& stop) {
  for (const origin::Object& object : listing.checksums->take_probes()) {
    const Checksum md5 = origin::md5_of_etag(object.state.etag);
    const auto found =
        ObjectCheck({listing, object, &client, bandwidth, false}, {md5}).hash_at_origin(stop);
    if (stop.stop_requested()) return interrupted_error("interrupted");
    if (!found && found.error().code == ErrorCode::kUnreachable) return found.error();
    if (!found || *found != md5.value) continue;  // it may be denied, changed or encrypted

    listing.checksums->on_etag_compared(object, true);
    break;
  }
  return {};
}

// Until another object's ETag proves to be an MD5, a second read tells damage in transit from an
// ETag that is none.
Status ObjectCheck::resolve_etag(const std::stop_token& stop) {
  if (config_.listing.checksums->has_md5_etag(config_.object)) {
    expected_.doubts.clear();
    expected_.obstacle = origin::Obstacle::kNone;
    return {};
  }

  std::atomic<unsigned>& random_etags = config_.listing.checksums->random_etags;
  bool is_random = random_etags >= kMaxRandomEtags;
  if (!is_random) {
    P2P_ASSIGN(const std::string again, hash_at_origin(stop));
    is_random = again == found_;
    random_etags += is_random;
  }

  expected_.doubts.clear();
  expected_.obstacle = is_random ? origin::Obstacle::kEtagDiffers : origin::Obstacle::kNone;
  return {};
}

Result<origin::Verdict> ObjectCheck::finish(const std::stop_token& stop) {
  using origin::Doubt, origin::Verdict;
  found_ = hasher_ ? hasher_->finish() : "";
  found_sha256_ = sha256_ ? sha256_->finish() : config_.object.sha256;

  const Verdict verdict = judge(expected_, found_);
  if (const auto& checksums = config_.listing.checksums;
      checksums && is_etag(config_.object, expected_.checksum))
    checksums->on_etag_compared(config_.object, verdict == Verdict::kMatch);

  const bool advice_lacks_sha256 = expected_.is_from_client && !sha256_;
  if (verdict == Verdict::kMismatch && advice_lacks_sha256) {
    config_.finds_sha256 = true;
    restart();
    return Verdict::kReadAgain;
  }
  if (verdict != Verdict::kReadAgain || expected_.has(Doubt::kListedEtag)) return verdict;

  if (expected_.doubts.front() == Doubt::kMadeUpEtag) {
    P2P_TRY(resolve_etag(stop));
    return judge(expected_, found_);
  }
  const origin::Listing& listing = config_.listing;
  P2P_ASSIGN(expected_,
             listing.checksums->reconsider(*config_.client, listing.request_for(config_.object),
                                           config_.object, expected_, {kChecksumTimeout, stop}));
  restart();
  return verdict;
}

Error ObjectCheck::mismatch_error() const {
  const origin::Listing& listing = config_.listing;
  const origin::Object& object = config_.object;
  const Checksum& stated = expected_.checksum;

  std::string advice;
  if (expected_.is_from_client)
    advice = advice_on_stale_md5(listing, object, *found_sha256_);
  else if (listing.checksums && stated.kind == Checksum::Kind::kMd5)
    advice = listing.checksums->server.load()->advice_on_wrong_md5;
  if (listing.checksums && listing.is_folder && is_etag(object, stated))
    absl::StrAppend(&advice, advice.empty() ? ". Upload it again with a checksum" : "",
                    ", or pass --except ", exclude_argument(local_path(object.path)));

  return corrupt_error(object.path.empty() ? "the file" : object.path,
                       " has a checksum mismatch: its ", stated.name(), " is ",
                       absl::BytesToHexString(found_), ", expected ",
                       absl::BytesToHexString(stated.value), advice);
}

}  // namespace p2p::engine
