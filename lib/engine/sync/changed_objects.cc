#include "engine/sync/changed_objects.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "content/name_pattern.h"
#include "engine/sync/url_blob.h"
#include "net/loop.h"
#include "origin/document.h"
#include "origin/object_checksums.h"
#include "origin/retry.h"
#include "os/disk_space.h"
#include "os/on_threads.h"
#include "os/rooted.h"

namespace p2p::engine {
namespace {

constexpr std::size_t kMaxProbes = 16;
// An object is skipped only if it is still not found after this share of the timeout.
constexpr int kNotFoundShare = 10;
constexpr Duration kMaxNotFoundWait = std::chrono::minutes(1);
// If more objects stay listed but are not found, by both measures, the server is at fault.
constexpr std::size_t kMaxSkippedObjects = 2, kMaxSkippedPercent = 10;

// No listing confirms a spooled version, and a gateway may send its own page or an older version.
bool is_version_of(const origin::Object& listed, const origin::Object& read,
                   const origin::Answer& answer) {
  const auto has_md5 = [](auto& one) { return origin::md5_of_etag(one.state.etag) != Checksum(); };
  if (has_md5(listed) && read.state.etag == listed.state.etag)
    return read.bytes() == listed.bytes();
  if (read.state.etag.empty() && !listed.state.etag.empty()) return false;
  if (read.state.etag != listed.state.etag && read.modified != 0 && read.modified < listed.modified)
    return false;
  if (!answer.header("x-goog-generation").empty() || !answer.header("x-ms-blob-type").empty())
    return true;
  return has_md5(read) || ((!has_md5(listed) || read.bytes() == 0) &&
                           !answer.header("content-type").starts_with("text/html"));
}

// Thread-safe.
class ObjectSpool {
 public:
  ObjectSpool(origin::Client& client, const origin::Listing& listing, const SpoolOptions& options,
              std::uint64_t room)
      : client_(client), listing_(listing), options_(options), room_(room) {
    // Not every file system has O_TMPFILE.
    std::string name = options.folder / ".p2p-spool-XXXXXX";
    *file_ = Fd(mkostemp(name.data(), O_CLOEXEC));
    if (*file_) unlink(name.c_str());
  }

  bool has_space(std::uint64_t bytes) const { return size_ + bytes <= room_; }
  Result<origin::Object> find(const origin::Object& object) const {
    const origin::Request request = listing_.request_for({object.path});
    P2P_ASSIGN(const auto found, get_first_byte(client_, request, {}, options_.stop));
    if (found.answer.status / 100 != 2) return Error{};
    return origin::object_of(listing_, object.path, found.answer);
  }

  // Gives `object` the version that it has read.
  Result<ObjectPlace> add(origin::Object& object) {
    if (!has_space(object.bytes())) {
      P2P_TRY(find(object));  // it may have vanished
      if (size_ + object.bytes() > kMaxSpooledBytes) return Error{ErrorCode::kLimit};
      return system_error("store a changing object in", options_.folder, ENOSPC);
    }
    std::optional<origin::Answer> first;
    std::uint64_t start = 0, bytes = 0;
    origin::ReadHooks hooks;
    hooks.on_answer = [&](const origin::Answer& answer) -> Status {
      if (first) return {};
      first = answer;
      if (!answer.file_bytes || !has_space(*answer.file_bytes)) return Error{ErrorCode::kLimit};
      start = size_.fetch_add(*answer.file_bytes);
      return {};
    };
    const auto append = [&](ByteView more) -> Status {
      if (bytes + more.size() > *first->file_bytes) return Error{};
      P2P_TRY(options_.on_received(more.size()));
      const auto offset = static_cast<off_t>(start + std::exchange(bytes, bytes + more.size()));
      return write_all(file_->get(), more.data(), more.size(), offset, options_.folder);
    };
    origin::FileState state{.lacks_digest = true};
    P2P_TRY(origin::read_file(client_, listing_.request_for({object.path}), state, 0, append,
                              options_.stop, {.timeout = options_.timeout}, std::move(hooks)));
    if (!first) return Error{};
    origin::Object read = origin::object_of(listing_, object.path, *first);
    // A proxy may give a truncated body a matching length, so an unlisted size needs confirmation.
    if (read.state.etag != object.state.etag) {
      const auto again = find(object);
      if (!again && again.error().cause != Cause::kNotFound) return again.error();
      if (again && again->state.etag == read.state.etag)
        read.state.bytes = again->state.bytes.value_or(bytes);
    }
    if (read.state.bytes != bytes || read.path != object.path ||
        !is_version_of(object, read, *first))
      return malformed_error("the response for ", listing_.request_for(object).key,
                             " is not that object; check the server or its proxy");
    if (listing_.checksums) P2P_TRY(listing_.checksums->on_response(read, *first));
    object = std::move(read);
    return ObjectPlace{source_, start};
  }

 private:
  origin::Client& client_;
  const origin::Listing& listing_;
  const SpoolOptions& options_;
  const std::uint64_t room_;
  const std::shared_ptr<Fd> file_ = std::make_shared<Fd>();
  const std::shared_ptr<ObjectSource> source_ = std::make_shared<ObjectSource>(
      ObjectSource::Kind::kSpool,
      [file = file_, folder = options_.folder](std::uint64_t offset, MutableBytes out,
                                               const std::stop_token&) {
        return read_all(file->get(), out.data(), out.size(), static_cast<off_t>(offset), folder);
      });
  std::atomic<std::uint64_t> size_ = 0;
};

// One object in the listings of all attempts. Null where it is not listed.
struct Versions {
  const origin::Object *first = nullptr, *last = nullptr;
  origin::Object* now = nullptr;
  bool is_fetched = false;  // the target lacks it
  bool is_stale = false, is_read = false, is_missing = false;

  bool differs_from(const origin::Object* earlier) const {
    if (now == nullptr) return earlier != nullptr;
    if (now->has_digest()) return false;
    return earlier == nullptr
               ? now->bytes() > 0
               : earlier->state.etag != now->state.etag || earlier->modified != now->modified;
  }
  bool has_changed() const { return is_stale || differs_from(last); }
};
using VersionsByPath = std::map<std::string, Versions>;

// A change spoils the chunks at both ends of its object, and moves the borders of all others. So
// the download would need parts of its neighbours again, and these may change too by then.
std::vector<Versions*> next_to_read(VersionsByPath& all, std::uint64_t chunk_bytes) {
  std::set<Versions*> found;
  const auto scan = [&](auto each, auto end) {
    for (std::uint64_t distance = 2 * chunk_bytes; each != end; ++each) {
      Versions& one = each->second;
      if (one.has_changed()) distance = 0;
      if (one.now == nullptr || !(one.is_fetched || one.has_changed())) continue;
      const std::uint64_t bytes = one.now->bytes();
      if (one.has_changed() || (distance < 2 * chunk_bytes && bytes > 0 && bytes <= chunk_bytes))
        if (!one.is_read) found.insert(&one);
      if (!one.has_changed()) distance += bytes;
    }
  };
  scan(all.begin(), all.end());
  scan(all.rbegin(), all.rend());
  std::vector<Versions*> next(found.begin(), found.end());
  std::ranges::sort(next, {}, [](const Versions* one) {
    return std::pair(!one->has_changed(), one->now->bytes());
  });
  return next;
}

std::string warning_of(const VersionsByPath& all) {
  std::vector<std::string> names;
  std::size_t count = 0;
  for (const auto& [path, one] : all)
    if ((one.is_missing || one.differs_from(one.first)) && ++count <= kMaxNamedChanges)
      names.push_back(path + (one.is_missing         ? " (listed, but not found)"
                              : one.now == nullptr   ? " (deleted)"
                              : one.first == nullptr ? " (new)"
                                                     : ""));
  if (count == 0) return "";
  if (count > names.size()) names.push_back(absl::StrCat("and ", count - names.size(), " more"));
  return "these objects changed after the listing, so their files may not belong with the "
         "others: " +
         absl::StrJoin(names, ", ");
}

}  // namespace

bool count_failure(Attempts& attempts, Error& why) {
  ++attempts.count;
  attempts.stale = attempts.fetched->stale_paths();
  // A download that several commands share reports to the listing of one.
  if (attempts.stale.empty()) attempts.stale.emplace();
  std::size_t count = 0;
  for (const std::string& path : attempts.stale) {
    if (++attempts.failures[path] < kMaxObjectAttempts) continue;
    // The spool would have coped with a producer, so its failure is the reason.
    if (const auto own = attempts.unspooled.find(path); own != attempts.unspooled.end()) {
      why = own->second.code == ErrorCode::kDiskFull ? own->second
                                                     : corrupt_error(own->second.message);
      return false;
    }
    if (++count > kMaxNamedChanges || path.empty()) continue;
    if (attempts.spooled.contains(path)) {
      why.message = path + " did not pass its checksum test, and changed before another read";
      return false;
    }
    absl::StrAppend(&why.message, count == 1 ? ". To leave out what keeps changing, pass" : "",
                    " --except ", exclude_argument(local_path(path)));
  }
  return count == 0;
}

Result<std::string> spool_changes(origin::Client& client, origin::Listing& listing,
                                  Attempts& attempts, const SpoolOptions& options) {
  VersionsByPath all;
  std::uint64_t fetched_bytes = 0, lost = 0, left = 0;
  for (const origin::Object& object : attempts.first->objects) all[object.path].first = &object;
  for (const origin::Object& object : attempts.last->objects) all[object.path].last = &object;
  for (ChunkIndex i = 0; const origin::Object& object : attempts.fetched->objects) {
    all[object.path].is_fetched = i >= attempts.held.size() || !attempts.held.test(i++);
    fetched_bytes += object.bytes();
  }
  for (origin::Object& object : listing.objects) {
    Versions& one = all[object.path];
    one.now = &object;
    one.is_stale = attempts.stale.contains(object.path) && !object.has_digest();
    if (one.is_stale || one.last == nullptr) attempts.spooled.erase(object.path);
    one.is_read = attempts.spooled.contains(object.path);
    if (one.is_read) object = *one.last;
  }
  std::erase_if(all, [](const auto& each) { return each.first.ends_with('/'); });

  Time second_try = net::Loop::now();
  if (std::exchange(attempts.missing, {}).empty())
    second_try += std::min(options.timeout / kNotFoundShare, kMaxNotFoundWait);
  attempts.unspooled.clear();
  // The download may need the same space again, so objects that have changed only once leave it.
  const auto disk = disk_space_at(options.folder);
  const std::uint64_t room = disk ? disk->free_bytes / (attempts.count > 1 ? 1 : 2) : UINT64_MAX;
  ObjectSpool spool(client, listing, options, std::min(room, kMaxSpooledBytes));
  std::mutex mutex;
  Status outcome, missing;
  std::size_t skipped = 0;  // without short-lived objects, which only one listing has
  const auto is_last_attempt = [&](const std::string& path) {
    const auto failed = attempts.failures.find(path);
    return failed != attempts.failures.end() && failed->second + 1 >= kMaxObjectAttempts;
  };
  // An object's first failure calls for another listing, which has whatever has replaced it.
  const auto may_drop = [&](const Versions& one) {
    if (!options.drops_unchanged) return one.differs_from(one.last);
    // The failure of an earlier version does not count, unless no attempt is left.
    if (attempts.failures.contains(one.now->path) &&
        (one.last == nullptr || !one.differs_from(one.last) || is_last_attempt(one.now->path)))
      return true;
    return attempts.count >= kMaxObjectAttempts || attempts.failures.contains("");
  };
  const auto read = [&](Versions& one) {
    one.is_read = true;
    if (!one.has_changed() && !spool.has_space(one.now->bytes())) return true;
    auto place = spool.add(*one.now);
    if (!place && place.error().cause == Cause::kNotFound) {
      if (may_drop(one)) origin::pause_for(second_try - net::Loop::now(), options.stop);
      place = spool.add(*one.now);
    }
    // Another read would be overtaken as the earlier ones were.
    if (place && listing.checksums && (is_last_attempt(one.now->path) || is_last_attempt("")))
      if (const auto found = listing.checksums->find(client, listing.request_for(*one.now),
                                                     *one.now, {options.timeout, options.stop});
          !found && found.error().cause == Cause::kSourceChanged)
        listing.checksums->waive(*one.now);
    const std::lock_guard lock(mutex);
    if (place) {
      attempts.spooled[one.now->path] = *place;
    } else if (place.error().code == ErrorCode::kMalformed ||
               place.error().code == ErrorCode::kDiskFull) {
      attempts.unspooled[one.now->path] = place.error();
    } else if (place.error().cause == Cause::kNotFound && listing.is_folder && may_drop(one)) {
      missing = place.error();
      one.is_missing = true;
      skipped += !one.differs_from(one.first) || attempts.failures.contains(one.now->path);
      lost += one.now->bytes();
      attempts.missing.push_back(local_path(one.now->path));
      std::exchange(one.now, nullptr)->state.bytes.reset();
    } else if (options.stop.stop_requested() || place.error().code == ErrorCode::kUnreachable) {
      outcome = place.error();
    }
    return outcome.has_value();
  };
  // A neighbour may turn out to have changed too.
  for (std::vector<Versions*> round;
       !(round = next_to_read(all, blob_chunk_bytes(fetched_bytes))).empty();) {
    for_each_index(options.connections, round.size(),
                   [&](std::size_t i) { return read(*round[i]); });
    P2P_TRY(outcome);
  }
  // A server that finds none of its objects says nothing about any of them.
  std::vector<const origin::Object*> others;
  for (const auto& [path, one] : all)
    if (one.now != nullptr && one.now->bytes() > 0) left += others.emplace_back(one.now)->bytes();
  for (std::size_t i = 0; !missing && i < others.size(); i += 1 + others.size() / kMaxProbes)
    if (spool.find(*others[i])) missing = {};
  P2P_TRY(missing);
  if ((skipped > 0 && lost > left) ||
      skipped > std::max(kMaxSkippedObjects, (skipped + others.size()) * kMaxSkippedPercent / 100))
    return corrupt_error(skipped, " of the listed objects cannot be found, such as ",
                         attempts.missing.front(), "; try again once they can be read");
  // Each listing has had other short-lived objects, so the next run would have them too. They must
  // not block --delete for ever, unless they are large enough to have replaced much of the data.
  if (skipped == 0 && attempts.count >= kMaxObjectAttempts &&
      lost < left * kMaxSkippedPercent / 100)
    attempts.missing.clear();
  for (const auto& [path, one] : all)
    if (listing.checksums && one.now != nullptr && !one.has_changed())
      listing.checksums->inherit(*attempts.last->checksums, *one.now);
  const std::string warning = warning_of(all);
  std::erase_if(listing.objects, [](const origin::Object& each) { return !each.state.bytes; });
  if (listing.is_folder || warning.empty()) return warning;
  return listing.name + " changed while it was read; fetching its new version";
}

}  // namespace p2p::engine
