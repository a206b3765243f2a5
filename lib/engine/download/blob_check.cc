#include "engine/download/blob_check.h"

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "base/shell_word.h"
#include "base/units.h"
#include "content/name_pattern.h"
#include "crypto/checksum.h"
#include "engine/download/chunk_prefetcher.h"
#include "engine/sync/url_blob.h"
#include "net/jobs.h"
#include "origin/bucket.h"
#include "origin/object_checksums.h"
#include "os/resources.h"

namespace p2p::engine {
namespace {

// A job hashes between these amounts, or the rest of its run. A run has at least the first.
constexpr std::uint64_t kMinStepBytes = 4 * kMiB, kMaxStepBytes = 64 * kMiB;
// A hash this far behind is the bottleneck, so its thread leaves the reads to another.
constexpr std::uint64_t kMinPrefetchStepBytes = 32 * kMiB;
constexpr std::uint64_t kMaxRuns = 256;
constexpr std::size_t kMaxNamedMismatches = 100;
// A server with this many made-up ETags is not asked for further objects twice.
constexpr unsigned kMaxRandomEtags = 2;
constexpr Duration kChecksumTimeout = std::chrono::seconds(30);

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

// Consecutive objects. While `is_busy`, only its job uses the other members.
class BlobCheck::Run {
 public:
  Run(std::shared_ptr<const Config> config, std::size_t first_object, std::uint64_t first_byte)
      : end_object(first_object),
        end(first_byte),
        position(first_byte),
        config_(std::move(config)),
        first_object_(first_object),
        first_byte_(first_byte),
        object_(first_object) {}

  bool is_done() const { return object_ == end_object; }

  // Starts over if it has passed an object on the word of its ETag.
  void doubt_etags() {
    if (std::exchange(doubts_etags_, true) || !has_skipped_) return;
    object_ = first_object_;
    position = first_byte_;
    object_end_.reset();
    tried_.reset();
    unverified = 0;
  }

  // Checks the bytes before `until`. After an error it may be called again.
  Status advance(std::uint64_t until, const std::stop_token& stop) {
    const Layout& layout = config_->layout;
    const bool is_behind = until - position >= kMinPrefetchStepBytes;
    ChunkPrefetcher chunks(config_->reader, layout,
                           is_behind ? static_cast<ChunkIndex>(until / layout.chunk_bytes) : 0);
    while (!is_done() && (position < until || until == end)) {
      if (!object_end_) P2P_TRY(begin_object(stop));
      if (!hasher_ && !sha256_) position = *object_end_;
      if (position == object_end_) {
        P2P_TRY(finish_object(stop));
        if (tried_) break;  // the next job hashes the object again
        continue;
      }
      const auto chunk = static_cast<ChunkIndex>(position / layout.chunk_bytes);
      P2P_ASSIGN(ByteView part, chunks.get(chunk));
      part = part.subspan(position % layout.chunk_bytes);
      part = part.first(std::min<std::uint64_t>(part.size(), *object_end_ - position));
      if (hasher_) hasher_->update(part);
      if (sha256_) sha256_->update(part);
      position += part.size();
    }
    return {};
  }

  bool is_busy = false;
  std::size_t end_object;
  std::uint64_t end, position;
  Status outcome;
  std::map<std::size_t, std::uint64_t> wrong;  // the ends of the objects that differ
  std::optional<Sha256> file_sha256;
  std::size_t unverified = 0;    // objects whose checksums could not be computed
  std::string first_unverified;  // the path of the first, and the reason

 private:
  Status begin_object(const std::stop_token& stop) {
    const origin::Listing& listing = *config_->listing;
    const origin::Object& object = listing.objects[object_];
    origin::ObjectChecksums::Expected expected{digest_of(object)};
    const bool retries_stale = tried_ && tried_->may_be_stale;
    if (retries_stale) {
      expected = *tried_;
    } else if (config_->shared && config_->shared->has_exactly(object_)) {
      expected = {};
    } else if (!object.has_digest() && listing.checksums && config_->client && object.bytes() > 0) {
      const origin::Request request = listing.request_for(object);
      const origin::ListOptions options{kChecksumTimeout, stop};
      origin::Client& client = *config_->client;
      auto found = tried_ ? listing.checksums->reconsider(client, request, object, *tried_, options)
                          : listing.checksums->find(client, request, object, options);
      if (!found) return listing.on_failed(object, found.error());
      expected = *std::move(found);
      has_skipped_ |= expected.unproven != Checksum();
      if (doubts_etags_ && expected.unproven != Checksum()) expected = {expected.unproven};
    }
    object_end_ = position + object.bytes();
    expected_ = std::move(expected);
    tried_.reset();
    hasher_.reset();
    sha256_.reset();
    if (expected_.checksum.kind != Checksum::Kind::kNone)
      hasher_.emplace(expected_.checksum.kind, object.bytes(), expected_.part_bytes);
    if (retries_stale || (config_->finds_sha256 && !listing.is_folder && !object.sha256))
      sha256_.emplace();
    return {};
  }

  Result<std::string> hash_at_origin(const origin::Object& object,
                                     const std::stop_token& stop) const {
    ChecksumHasher again(expected_.checksum.kind, object.bytes(), expected_.part_bytes);
    net::BlockingThrottle throttle(config_->bandwidth);
    const auto hash = [&](ByteView bytes) {
      again.update(bytes);
      return throttle.receive(bytes.size(), stop) ? Status() : interrupted_error("interrupted");
    };
    origin::FileState state = object.state;
    P2P_TRY(
        read_file(*config_->client, config_->listing->request_for(object), state, 0, hash, stop));
    return again.finish();
  }

  // A second read tells damage in transit from an ETag that is no MD5. Other objects tell nothing:
  // lakeFS, SeaweedFS and MinIO with --no-compat mix MD5s with other ETags of the same form.
  Result<bool> is_etag_random(const origin::Object& object, const std::string& found,
                              const std::stop_token& stop) const {
    origin::ObjectChecksums& checksums = *config_->listing->checksums;
    if (checksums.random_etags < kMaxRandomEtags) {
      const auto again = hash_at_origin(object, stop);
      if (!again) return config_->listing->on_failed(object, again.error());
      if (*again != found) return false;
      ++checksums.random_etags;
    }
    return true;
  }

  Status finish_object(const std::stop_token& stop) {
    const origin::Object& object = config_->listing->objects[object_];
    const Checksum& stated = expected_.checksum;
    const std::string found = hasher_ ? hasher_->finish() : "";
    object_end_.reset();
    position -= object.bytes();  // after an early return, the object is hashed again
    const bool lacks_advice = expected_.may_be_stale && !sha256_ && outcome;
    if (found != stated.value && (expected_.is_tentative() || lacks_advice)) {
      tried_ = expected_;
      return {};
    }
    if (found != stated.value && expected_.may_be_random) {
      P2P_ASSIGN(const bool is_random, is_etag_random(object, found, stop));
      expected_.obstacle =
          is_random ? "its MD5 differs from its ETag, so it may be damaged" : nullptr;
    }
    position += object.bytes();
    if (found != stated.value && expected_.obstacle == nullptr) wrong[object_] = position;
    ++object_;
    const std::string name = object.path.empty() ? "the file" : object.path;
    if (expected_.obstacle != nullptr) {
      if ((!hasher_ || found != stated.value) && unverified++ == 0)
        first_unverified = absl::StrCat(name, ": ", expected_.obstacle);
    } else if (found != stated.value && outcome) {
      outcome = corrupt_error(
          name, " has a checksum mismatch: its ", stated.name(), " is ",
          absl::BytesToHexString(found), ", expected ", absl::BytesToHexString(stated.value),
          expected_.may_be_stale ? advice_on_stale_md5(*config_->listing, object, sha256_->finish())
                                 : "");
      if (const auto& all = config_->listing->checksums;
          all && all->is_minio && stated.kind == Checksum::Kind::kMd5)
        outcome = corrupt_error(outcome.error().message, ". With MinIO --no-compat, upload a CRC");
    }
    if (!config_->listing->is_folder && outcome)
      file_sha256 = sha256_ ? sha256_->finish() : object.sha256;
    return {};
  }

  const std::shared_ptr<const Config> config_;
  const std::size_t first_object_;
  const std::uint64_t first_byte_;
  std::size_t object_;
  std::optional<std::uint64_t> object_end_;  // once the object is begun
  bool doubts_etags_ = false, has_skipped_ = false;
  origin::ObjectChecksums::Expected expected_;
  std::optional<origin::ObjectChecksums::Expected> tried_;  // in vain, for the current object
  std::optional<ChecksumHasher> hasher_;
  std::optional<Sha256Hasher> sha256_;  // if it is wanted, and not the expected kind
};

BlobCheck::BlobCheck(net::Loop& loop, Config config)
    : config_(std::make_shared<const Config>(std::move(config))), loop_(loop) {
  const std::uint64_t run_bytes = std::max(kMinStepBytes, config_->layout.total_bytes / kMaxRuns);
  runs_.push_back(std::make_shared<Run>(config_, 0, 0));
  for (const origin::Object& object : config_->listing->objects) {
    if (const Run& last = *runs_.back(); last.end - last.position >= run_bytes)
      runs_.push_back(std::make_shared<Run>(config_, last.end_object, last.end));
    ++runs_.back()->end_object;
    runs_.back()->end += object.bytes();
  }
}

void BlobCheck::advance(const Bitfield& have) {
  if (done_) return;
  have_ = have;
  step();
}

// An earlier failure is retried once.
void BlobCheck::finish(bool doubts_etags, std::function<void(const Status&)> done) {
  have_ = Bitfield(config_->layout.chunk_count(), true);
  doubts_etags_ = doubts_etags;
  failure_ = {};
  done_ = std::move(done);
  loop_.post(lifetime_.guard([this] { step(); }));
}

void BlobCheck::step() {
  const Layout& layout = config_->layout;
  for (const auto& run : runs_) {
    if (running_ == pool_sizes().checksum_jobs || !failure_) break;
    if (!run->is_busy && doubts_etags_) run->doubt_etags();
    if (run->is_busy || run->is_done()) continue;
    const ChunkIndex missing =
        have_.next_clear(static_cast<ChunkIndex>(run->position / layout.chunk_bytes));
    const std::uint64_t until =
        std::min({layout.offset_of(missing), run->position + kMaxStepBytes, run->end});
    if (until < std::min(run->end, run->position + kMinStepBytes)) continue;
    run->is_busy = true;
    ++running_;
    run_job(
        loop_, config_->reader->mount(), net::Loop::Job::kLong,
        [run, until, stop = stop_.get_token()] { return run->advance(until, stop); },
        lifetime_.guard([this, run](const Status& read) {
          run->is_busy = false;
          --running_;
          if (!read) failure_ = read;
          step();
        }));
  }
  if (running_ > 0 || !done_) return;
  std::exchange(done_, nullptr)(Status(failure_));
}

Status BlobCheck::outcome() const {
  const auto first = std::ranges::find_if(runs_, [](const auto& run) { return !run->outcome; });
  if (first == runs_.end()) return {};
  Error why = (*first)->outcome.error();
  const std::set<std::string> all = mismatch().paths;
  for (std::size_t count = 0; const std::string& path : all)
    if (all.size() > 1 && count++ < kMaxNamedMismatches)
      absl::StrAppend(&why.message,
                      count == 1 ? absl::StrCat(". Wrong objects (", all.size(), "): ") : ", ",
                      path);
  return why;
}

Mismatch BlobCheck::mismatch() const {
  const Layout& layout = config_->layout;
  Mismatch all{{}, Bitfield(layout.chunk_count())};
  for (const auto& run : runs_)
    for (const auto& [number, end] : run->wrong) {
      const origin::Object& object = config_->listing->objects[number];
      all.paths.insert(object.path);
      for (auto chunk = static_cast<ChunkIndex>((end - object.bytes()) / layout.chunk_bytes);
           chunk < all.chunks.size() && layout.offset_of(chunk) < end; ++chunk)
        all.chunks.set(chunk);
    }
  return all;
}

std::string BlobCheck::warning() const {
  std::string first;
  std::size_t count = 0;
  for (const auto& run : runs_) {
    if (count == 0) first = run->first_unverified;
    count += run->unverified;
  }
  if (count == 0) return {};
  return absl::StrCat("cannot verify the checksum of ", first,
                      count > 1 ? absl::StrCat(". Unverified objects: ", count) : "");
}

std::optional<Sha256> BlobCheck::sha256() const { return runs_.front()->file_sha256; }

}  // namespace p2p::engine
