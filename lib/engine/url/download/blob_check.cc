#include "engine/url/download/blob_check.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/units.h"
#include "engine/url/download/chunk_prefetcher.h"
#include "engine/url/download/object_check.h"
#include "engine/url/sync/url_blob.h"
#include "net/jobs.h"
#include "os/resources.h"

namespace p2p::engine {
namespace {

// A job hashes between these amounts, or the rest of its run. A run has at least the first.
constexpr std::uint64_t kMinStepBytes = 4 * kMiB, kMaxStepBytes = 64 * kMiB;
// The slices of one object are hashed in parallel, so there the limit is for each core.
std::uint64_t max_parallel_step_bytes() { return own_resources().cores * kMaxStepBytes; }
// A hash this far behind is the bottleneck, so its thread leaves the reads to another.
constexpr std::uint64_t kMinPrefetchStepBytes = 32 * kMiB;
constexpr std::uint64_t kMaxRuns = 256;
constexpr std::size_t kMaxNamedMismatches = 100;
constexpr unsigned kChecksumConnections = 32;

}  // namespace

// Consecutive objects. While `is_busy`, only its job uses the other members.
class BlobCheck::Run {
 public:
  enum class Stage : std::uint8_t {
    kDue,
    kPostponed,    // its checksum would cost a request
    kEtagIgnored,  // it has passed, but was not compared with an ETag that may be its MD5
    kDone,
  };
  struct Item {
    Stage stage = Stage::kDue;
    origin::Obstacle obstacle = origin::Obstacle::kNone;  // if it is unverified
  };

  Run(std::shared_ptr<const Config> config, std::size_t first, std::uint64_t first_byte)
      : first_object(first),
        end(first_byte),
        position(first_byte),
        config_(std::move(config)),
        first_byte_(first_byte),
        start_(first_byte) {}

  bool is_done() const { return item_ == items.size(); }

  // Checks the objects in this stage again, and puts no others into it.
  void revisit(Stage stage) {
    (stage == Stage::kPostponed ? may_postpone_ : may_ignore_etags_) = false;
    for (Item& item : items) {
      if (item.stage != stage) continue;
      item = {};
      item_ = 0;
      position = start_ = first_byte_;
    }
  }

  // Checks some of the bytes before `available`. After an error it may be called again.
  Status advance(std::uint64_t available, const std::stop_token& stop) {
    Status advanced = try_advance(available, stop);
    if (!advanced) {
      check_.reset();
      position = start_;
    }
    return advanced;
  }

  // Returns whether any object still differs from an ETag that may be no MD5.
  bool judge_etags() {
    std::erase_if(doubted_, [this](const Doubted& each) {
      const std::size_t number = first_object + each.item;
      if (!config_->listing->checksums->has_md5_etag(config_->listing->objects[number]))
        return false;

      items[each.item].obstacle = origin::Obstacle::kNone;
      wrong[number] = each.end;
      if (outcome) outcome = each.mismatch;
      return true;
    });
    return !doubted_.empty();
  }

  bool is_busy = false;
  const std::size_t first_object;
  std::vector<Item> items;
  std::uint64_t end, position;
  Status outcome;
  std::map<std::size_t, std::uint64_t> wrong;  // the ends of the objects that differ
  std::optional<Sha256> file_sha256;

 private:
  struct Doubted {
    std::size_t item;
    std::uint64_t end;
    Error mismatch;
  };

  const origin::Object& object() const { return config_->listing->objects[first_object + item_]; }
  bool finds_sha256() const {
    return config_->finds_sha256 && !config_->listing->is_folder && !object().sha256;
  }

  Status try_advance(std::uint64_t available, const std::stop_token& stop) {
    const Layout& layout = config_->layout;
    const std::uint64_t until = std::min(available, position + kMaxStepBytes);
    const bool is_behind = until - position >= kMinPrefetchStepBytes;
    ChunkPrefetcher chunks(config_->reader, layout, is_behind ? layout.chunk_at(until) : 0);

    while (!is_done() && (position < until || until == end)) {
      if (!check_ && items[item_].stage == Stage::kDue) P2P_TRY(begin_object(stop));
      const std::uint64_t object_end = start_ + object().bytes();
      const std::uint64_t parallel_end =
          std::min({object_end, available, position + max_parallel_step_bytes()});

      if (!check_ || !check_->needs_bytes())
        position = object_end;
      else if (check_->is_parallel({position - start_, parallel_end - start_}))
        P2P_TRY(hash_in_parallel(parallel_end, stop));
      else
        P2P_TRY(hash_in_order(std::min(object_end, until), chunks));
      if (position < object_end) break;

      if (check_) P2P_TRY(finish_object(stop));
      if (check_) break;  // the next job hashes the object again
      ++item_;
      start_ = position;
    }
    return {};
  }

  Status hash_in_order(std::uint64_t until, ChunkPrefetcher& chunks) {
    while (position < until) {
      P2P_ASSIGN(ByteView part, chunks.get(config_->layout.chunk_at(position)));
      part = part.subspan(config_->layout.within_chunk(position));
      part = part.first(std::min<std::uint64_t>(part.size(), until - position));
      check_->update(position - start_, part);
      position += part.size();
    }
    return {};
  }

  Status hash_in_parallel(std::uint64_t until, const std::stop_token& stop) {
    Error failure = interrupted_error("interrupted");
    std::once_flag has_failed;
    const auto read = [&](std::uint64_t offset, MutableBytes out) {
      const Status got = read_run(config_->layout, *config_->reader, start_ + offset, out);
      if (!got) std::call_once(has_failed, [&] { failure = got.error(); });
      return got.has_value();
    };

    if (!check_->update_in_parallel({position - start_, until - start_}, read, stop))
      return failure;
    position = until;
    return {};
  }

  // Nothing if the object is postponed.
  Result<std::optional<origin::Expected>> find_expected(const std::stop_token& stop) const {
    const origin::Listing& listing = *config_->listing;
    if (config_->shared && config_->shared->has_exactly(first_object + item_))
      return {origin::Expected()};
    const bool can_ask = listing.checksums && config_->client && object().bytes() > 0;
    if (object().has_digest() || !can_ask) return {origin::Expected{digest_of(object())}};

    if (may_postpone_ && !finds_sha256() && !listing.checksums->is_stated(object())) {
      if (auto guessed = listing.checksums->guess(object())) return guessed;
      if (object().bytes() <= origin::kMaxMd5OnlyBytes || !config_->is_first_reader())
        return {std::nullopt};
    }

    auto found = listing.checksums->find(*config_->client, listing.request_for(object()), object(),
                                         {kChecksumTimeout, stop});
    if (!found) return listing.on_failed(object(), found.error());
    if (!may_ignore_etags_ && found->etag_md5 != Checksum())
      return {origin::Expected{found->etag_md5}};
    return {*std::move(found)};
  }

  Status begin_object(const std::stop_token& stop) {
    P2P_ASSIGN(auto expected, find_expected(stop));
    if (!expected) {
      items[item_].stage = Stage::kPostponed;
      return {};
    }

    check_.emplace(ObjectCheck::Config{*config_->listing, object(), config_->client.get(),
                                       config_->bandwidth, finds_sha256()},
                   *std::move(expected));
    return {};
  }

  Status finish_object(const std::stop_token& stop) {
    using enum origin::Verdict;
    const auto verdict = check_->finish(stop);
    if (!verdict) return config_->listing->on_failed(object(), verdict.error());
    const origin::Expected& expected = check_->expected();
    if (*verdict == kReadAgain && !expected.has(origin::Doubt::kListedEtag)) {
      position = start_;
      return {};
    }

    Item& item = items[item_];
    item.stage = expected.etag_md5 != Checksum() ? Stage::kEtagIgnored : Stage::kDone;
    if (*verdict == kReadAgain) item.stage = Stage::kPostponed;
    if (*verdict == kUnverified) item.obstacle = expected.obstacle;
    if (item.obstacle == origin::Obstacle::kEtagDiffers)
      doubted_.push_back({item_, position, check_->mismatch_error()});
    if (*verdict == kMismatch) {
      wrong[first_object + item_] = position;
      if (outcome) outcome = check_->mismatch_error();
    }

    if (!config_->listing->is_folder && outcome) file_sha256 = check_->sha256();
    check_.reset();
    return {};
  }

  const std::shared_ptr<const Config> config_;
  const std::uint64_t first_byte_;
  std::size_t item_ = 0;
  std::uint64_t start_;               // of that item
  std::optional<ObjectCheck> check_;  // once it is begun
  std::vector<Doubted> doubted_;
  bool may_postpone_ = true, may_ignore_etags_ = true;
};

BlobCheck::BlobCheck(net::Loop& loop, Config config)
    : config_(std::make_shared<const Config>(std::move(config))), loop_(loop) {
  const std::uint64_t run_bytes = std::max(kMinStepBytes, config_->layout.total_bytes / kMaxRuns);
  runs_.push_back(std::make_shared<Run>(config_, 0, 0));
  for (const origin::Object& object : config_->listing->objects) {
    if (const Run& last = *runs_.back(); last.end - last.position >= run_bytes)
      runs_.push_back(
          std::make_shared<Run>(config_, last.first_object + last.items.size(), last.end));
    runs_.back()->items.emplace_back();
    runs_.back()->end += object.bytes();
  }
}

void BlobCheck::advance(const Bitfield& have) {
  if (is_finishing_) return;
  have_ = have;
  step();
}

// An earlier failure is retried once.
void BlobCheck::finish(OnChecked done) {
  is_finishing_ = true;
  have_ = Bitfield(config_->layout.chunk_count(), true);
  failure_ = {};
  done_ = std::move(done);
  loop_.post(lifetime_.guard([this] { step(); }));
}

std::vector<std::size_t> BlobCheck::postponed() const {
  std::vector<std::size_t> objects;
  for (const auto& run : runs_)
    for (std::size_t i = 0; i < run->items.size(); ++i)
      if (run->items[i].stage == Run::Stage::kPostponed) objects.push_back(run->first_object + i);
  return objects;
}

void BlobCheck::accept_postponed(const std::function<bool(std::size_t)>& is_verified) {
  for (const auto& run : runs_)
    for (std::size_t i = 0; i < run->items.size(); ++i)
      if (Run::Stage& stage = run->items[i].stage;
          stage == Run::Stage::kPostponed && is_verified(run->first_object + i))
        stage = Run::Stage::kDone;
}

// The objects are checked in any order, and an update may download no other. So a mismatch with an
// ETag is judged last, and with a look at the listing's other objects if that is needed.
void BlobCheck::judge_etags(OnChecked done) {
  const auto has_doubts = [this] {
    return std::ranges::count_if(runs_, [](const auto& run) { return run->judge_etags(); }) > 0;
  };
  if (!has_doubts()) return done({});

  const auto probe = [config = config_, stop = stop_.get_token()] {
    return ObjectCheck::probe_etags(*config->listing, *config->client, config->bandwidth, stop);
  };
  run_job(loop_, config_->reader->mount(), net::Loop::Job::kLong, probe,
          lifetime_.guard([has_doubts, done = std::move(done)](const Status& probed) {
            has_doubts();
            done(probed);
          }));
}

void BlobCheck::check_rest(bool doubts_etags, OnChecked on_checked) {
  OnChecked done = [this, on_checked = std::move(on_checked)](const Status& read) {
    read ? judge_etags(on_checked) : on_checked(read);
  };
  const std::vector<std::size_t> objects = postponed();
  for (const auto& run : runs_) {
    run->revisit(Run::Stage::kPostponed);
    if (doubts_etags) run->revisit(Run::Stage::kEtagIgnored);
  }
  if (objects.empty()) return finish(std::move(done));

  // The runs alone would send only a few requests at a time.
  const auto connections =
      static_cast<unsigned>(net::lower_limit(kChecksumConnections, config_->connections));
  const auto request_all = [config = config_, objects, connections, stop = stop_.get_token()] {
    const origin::Listing& listing = *config->listing;
    return origin::for_each_object(listing, objects, connections, [&](std::size_t i) -> Status {
      const origin::Object& object = listing.objects[i];
      P2P_TRY(listing.checksums->find(*config->client, listing.request_for(object), object,
                                      {kChecksumTimeout, stop}));
      return {};
    });
  };
  run_job(loop_, config_->reader->mount(), net::Loop::Job::kLong, request_all,
          lifetime_.guard([this, done = std::move(done)](const Status& found) {
            found ? finish(done) : done(found);
          }));
}

void BlobCheck::step() {
  const Layout& layout = config_->layout;
  for (const auto& run : runs_) {
    if (running_ == pool_sizes().checksum_jobs || !failure_) break;
    if (run->is_busy || run->is_done()) continue;
    const ChunkIndex missing = have_.next_clear(layout.chunk_at(run->position));
    const std::uint64_t until = std::min(layout.offset_of(missing), run->end);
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
      for (auto chunk = layout.chunk_at(end - object.bytes());
           chunk < all.chunks.size() && layout.offset_of(chunk) < end; ++chunk)
        all.chunks.set(chunk);
    }
  return all;
}

std::string BlobCheck::warning() const {
  std::string first;
  std::size_t count = 0;
  for (const auto& run : runs_)
    for (std::size_t i = 0; i < run->items.size(); ++i) {
      const origin::Obstacle obstacle = run->items[i].obstacle;
      if (obstacle == origin::Obstacle::kNone || count++ > 0) continue;
      const std::string& path = config_->listing->objects[run->first_object + i].path;
      first = absl::StrCat(path.empty() ? "the file" : path, ": ", obstacle_text(obstacle));
    }
  if (count == 0) return {};
  return absl::StrCat("cannot verify the checksum of ", first,
                      count > 1 ? absl::StrCat(". Unverified objects: ", count) : "");
}

std::optional<Sha256> BlobCheck::sha256() const { return runs_.front()->file_sha256; }

}  // namespace p2p::engine
