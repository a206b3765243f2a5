#include "engine/url/sync/sync_attempts.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_join.h"
#include "base/transformed.h"
#include "content/name_pattern.h"
#include "engine/url/sync/access_check.h"
#include "engine/url/sync/url_blob.h"
#include "net/loop.h"
#include "origin/object_checksums.h"
#include "origin/retry.h"
#include "os/disk_space.h"
#include "os/on_threads.h"
#include "storage/records/url_copy.h"

namespace p2p::engine {
namespace {

// An object is missing only if it is still not found after this share of the timeout.
constexpr int kNotFoundShare = 10;
constexpr Duration kMaxNotFoundWait = std::chrono::minutes(1);

// An object with a digest has only one version that counts.
SyncLedger::Version ledger_version(const origin::Object& object) {
  const std::string text =
      object.has_digest() ? "" : absl::StrCat(object.state.etag, " ", object.modified);
  return {get_u64(chunk_digest(bytes_of(text)).bytes.data()), object.bytes()};
}

SyncLedger::ReadFailure read_failure_of(const Error& why) {
  using enum SyncLedger::ReadFailure;
  if (why.code == ErrorCode::kMalformed || why.code == ErrorCode::kDiskFull) return kUnusable;
  return why.cause == Cause::kNotFound ? kNotFound : kOther;
}

const char* change_suffix(const SyncLedger::Object& object) {
  if (!object.now || object.stage == SyncLedger::Stage::kVanished) return " (deleted)";
  return object.first ? "" : " (new)";
}

std::string warning_of(const SyncLedger& ledger, const origin::Listing& listing) {
  std::vector<std::string> names;
  std::size_t count = 0;
  for (const SyncLedger::Object& object : ledger.objects())
    if (object.differs_from(object.first) && ++count <= kMaxNamedChanges)
      names.push_back(object.path + change_suffix(object));

  if (count == 0) return "";
  if (!listing.is_folder)
    return listing.name + " changed while it was read; fetching its new version";
  if (count > names.size()) names.push_back(absl::StrCat("and ", count - names.size(), " more"));
  return "these objects changed after the listing, so their files may not belong with the "
         "others: " +
         absl::StrJoin(names, ", ");
}

// The download may need the same space again, so objects that have changed only once leave it.
std::uint64_t spool_room(const std::filesystem::path& folder, unsigned failed_attempts) {
  const auto disk = disk_space_at(folder);
  return std::min(kMaxSpooledBytes,
                  disk ? disk->free_bytes / (failed_attempts > 1 ? 1 : 2) : UINT64_MAX);
}

}  // namespace

// Carries out the ledger's actions for one listing.
class SyncAttempts::Preparation {
 public:
  Preparation(SyncAttempts& attempts, origin::Client& client, origin::Listing& listing,
              const SpoolOptions& options)
      : attempts_(attempts),
        ledger_(attempts.ledger_),
        client_(client),
        listing_(listing),
        options_(options),
        spool_(client, listing, options, spool_room(options.folder, ledger_.failed_attempts())) {}

  Status run(const ListAgain& list_again) {
    report_listing();
    for (;;) {
      const SyncLedger::Action action = ledger_.next();
      if (const auto* const read = std::get_if<SyncLedger::Read>(&action)) {
        P2P_TRY(read_all(*read));
      } else if (std::holds_alternative<SyncLedger::Confirm>(action)) {
        P2P_TRY(confirm(list_again));
      } else if (const auto* const fail = std::get_if<SyncLedger::Fail>(&action)) {
        return attempts_.error_for(*fail, {});
      } else {
        commit();
        return {};
      }
    }
  }

 private:
  // One object in the listings of all attempts. Null where it is not listed.
  struct Sightings {
    const origin::Object *first = nullptr, *last = nullptr;
    origin::Object* now = nullptr;
    bool was_needed = false;
  };

  void report_listing() {
    std::map<std::string, Sightings> all;
    for (const origin::Object& object : attempts_.first_->objects) all[object.path].first = &object;
    for (const origin::Object& object : attempts_.last_->objects) all[object.path].last = &object;
    for (origin::Object& object : listing_.objects) all[object.path].now = &object;
    std::uint64_t fetched_bytes = 0;
    for (ChunkIndex i = 0; const origin::Object& object : attempts_.fetched_->objects) {
      all[object.path].was_needed = i >= attempts_.held_.size() || !attempts_.held_.test(i++);
      fetched_bytes += object.bytes();
    }
    std::erase_if(all, [](const auto& each) { return each.first.ends_with('/'); });

    const auto version = [](const origin::Object* object) {
      return object != nullptr ? std::optional(ledger_version(*object)) : std::nullopt;
    };
    std::vector<SyncLedger::Object> objects;
    for (const auto& [path, one] : all) {
      objects.push_back(
          {path, version(one.first), version(one.last), version(one.now), one.was_needed});
      listed_.push_back(one.now);
    }
    ledger_.on_listed(std::move(objects), blob_chunk_bytes(fetched_bytes));

    for (std::size_t i = 0; const auto& [path, one] : all) {
      if (ledger_.objects()[i++].stage == SyncLedger::Stage::kSpooled)
        *one.now = *one.last;
      else
        attempts_.spooled_.erase(path);
    }
  }

  Result<ObjectPlace> read_one(std::size_t number) {
    const SyncLedger::Object& state = ledger_.objects()[number];
    origin::Object& object = *listed_[number];
    if (!ledger_.has_changed(state) && !spool_.has_space(object.bytes()))
      return Error{ErrorCode::kLimit};
    P2P_ASSIGN(ObjectPlace place, spool_.add(object));

    // A later request for its checksum would be overtaken as the earlier ones were.
    if (listing_.checksums && ledger_.is_last_chance(state)) {
      const auto found = listing_.checksums->find(client_, listing_.request_for(object), object,
                                                  {options_.timeout, options_.stop});
      if (!found && found.error().cause == Cause::kSourceChanged) listing_.checksums->waive(object);
    }
    return place;
  }

  Status read_all(const SyncLedger::Read& read) {
    if (read.pauses_first) origin::pause_for(second_try_ - net::Loop::now(), options_.stop);

    const auto is_fatal = [&](const Result<ObjectPlace>& place) {
      return !place &&
             (options_.stop.stop_requested() || place.error().code == ErrorCode::kUnreachable);
    };
    std::vector<Result<ObjectPlace>> places(read.objects.size(), interrupted_error("interrupted"));
    for_each_index(options_.connections, places.size(), [&](std::size_t i) {
      places[i] = read_one(read.objects[i]);
      return !is_fatal(places[i]);
    });

    for (std::size_t i = 0; i < places.size(); ++i) {
      if (is_fatal(places[i])) return places[i].error();
      const origin::Object& object = *listed_[read.objects[i]];
      if (places[i]) {
        attempts_.spooled_[object.path] = *places[i];
        ledger_.on_read(read.objects[i], ledger_version(object));
      } else {
        attempts_.read_errors_[object.path] = places[i].error();
        ledger_.on_unread(read.objects[i], read_failure_of(places[i].error()));
      }
    }
    return {};
  }

  Status confirm(const ListAgain& list_again) {
    P2P_ASSIGN(const origin::Listing later, list_again());
    std::set<std::string> paths;
    for (const origin::Object& object : later.objects) paths.insert(object.path);
    ledger_.on_confirmed(paths);
    return {};
  }

  void commit() {
    std::set<std::string> skipped;
    for (std::size_t i = 0; i < listed_.size(); ++i) {
      const SyncLedger::Object& state = ledger_.objects()[i];
      if (state.stage == SyncLedger::Stage::kVanished) skipped.insert(state.path);
      if (listing_.checksums && state.now && !ledger_.has_changed(state))
        listing_.checksums->inherit(*attempts_.last_->checksums, *listed_[i]);
    }
    std::erase_if(listing_.objects,
                  [&](const origin::Object& each) { return skipped.contains(each.path); });
  }

  SyncAttempts& attempts_;
  SyncLedger& ledger_;
  origin::Client& client_;
  origin::Listing& listing_;
  const SpoolOptions& options_;
  ObjectSpool spool_;
  const Time second_try_ =
      net::Loop::now() + std::min(options_.timeout / kNotFoundShare, kMaxNotFoundWait);
  std::vector<origin::Object*> listed_;  // by the ledger's numbers; null if it is not listed now
};

Result<std::string> SyncAttempts::prepare(origin::Client& client, origin::Listing& listing,
                                          const ListAgain& list_again,
                                          const SpoolOptions& options) {
  if (const auto access = std::exchange(access_, nullptr)) {
    allowed_ = access->allowed_keys();
    std::ranges::sort(allowed_);
    // Before a download, there are no chunks to complete, and peers may have the neighbours.
    if (access->has_found_change()) held_ = Bitfield(held_.size(), true);
  }

  read_errors_.clear();
  P2P_TRY(Preparation(*this, client, listing, options).run(list_again));
  return warning_of(ledger_, listing);
}

void SyncAttempts::on_listed(const ListingPtr& listing) {
  if (!first_) first_ = listing;
  last_ = fetched_ = listing;
}

void SyncAttempts::on_compared(Bitfield held, std::shared_ptr<const AccessCheck> access) {
  held_ = std::move(held);
  access_ = std::move(access);
}

bool SyncAttempts::on_failed(Error& why) {
  // A download that several commands share reports to the listing of only one.
  std::set<std::string> paths = fetched_->stale_paths();
  if (!fetched_->is_folder) {
    const origin::Object& file = fetched_->objects.front();
    paths = file.has_digest() ? std::set<std::string>() : std::set{file.path};
  }
  ledger_.on_changed(std::move(paths));

  const SyncLedger::Action action = ledger_.next();
  const auto* const fail = std::get_if<SyncLedger::Fail>(&action);
  if (fail != nullptr) why = error_for(*fail, why);
  return fail == nullptr;
}

Error SyncAttempts::error_for(const SyncLedger::Fail& fail, Error change) const {
  using enum SyncLedger::Fail::Reason;
  const std::vector<std::string>& names = fail.names;
  if (fail.reason == kReadFailed) {
    const Error& why = read_errors_.at(names.front());
    return why.code == ErrorCode::kMalformed ? corrupt_error(why.message) : why;
  }
  if (fail.reason == kMissing)
    return last_->is_folder ? missing_objects_error(transformed(names, local_path))
                            : read_errors_.at(names.front());
  if (fail.reason == kTooManyVanished)
    return corrupt_error("objects keep vanishing before they are read, such as ",
                         local_path(names.front()),
                         "; run the command again, or leave out temporary objects with --except");

  if (names.empty() || !last_->is_folder) return change;
  if (fail.reason == kNeverVerified)
    return change.reworded(names.front(),
                           " did not pass its checksum test, and changed before another read");

  change.message += ". To leave out what keeps changing, pass";
  for (std::size_t i = 0; i < std::min(names.size(), kMaxNamedChanges); ++i)
    absl::StrAppend(&change.message, " --except ", exclude_argument(local_path(names[i])));
  return change;
}

void SyncAttempts::forget_spool() {
  spooled_.clear();
  ledger_.on_spool_lost();
}

void SyncAttempts::forget_caller() {
  forget_spool();
  last_ = fetched_ = first_;
  held_ = {};
  access_ = nullptr;
  allowed_.clear();
  progress = {};
}

}  // namespace p2p::engine
