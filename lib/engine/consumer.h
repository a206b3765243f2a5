// Consumer: one request inside a LocalEngine. Its events are posted to the loop, so no handler runs
// while the engine is in the middle of a change.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>

#include "engine/cache/entry_record.h"
#include "engine/engine.h"
#include "engine/reader.h"
#include "engine/remote_target.h"
#include "net/loop.h"

namespace p2p::engine {

struct ListedObject;

// If all hosts fetched a blob in order, they would have little to exchange. So the mirrors' reads
// get priority only when their clients need to see progress.
inline constexpr Duration kMirrorPriorityDelay = std::chrono::seconds(3);

class Consumer : public std::enable_shared_from_this<Consumer> {
 public:
  Consumer(net::Loop& loop, Request its_request, Events events);

  // Without a handle, a consumer lasts until it is complete and its reader is released.
  std::unique_ptr<Handle> make_handle();
  bool has_handle() const { return has_handle_; }

  bool is_waiting() const { return state_ == State::kWaiting && !pending_failure; }
  bool is_complete() const { return state_ == State::kComplete; }
  // It waits for whole files, and not only for reads or the manifest.
  bool wants_files() const {
    return is_waiting() && (demand == Demand::kNow || demand == Demand::kBackground);
  }
  // It needs no more space than the cache has reserved.
  bool is_admitted() const {
    return is_complete() || (is_waiting() && (has_space || !wants_files()));
  }
  bool is_whole() const { return request.part.empty() && notes.chunk_ranges.empty(); }
  bool is_open() const { return swarm_.has_value(); }
  // A replica's handle stays open only to keep the content.
  bool needs_list() const { return !(request.is_replica && is_complete()) || reader_; }
  void forget_list();
  // It keeps the content from being evicted.
  bool is_active() const;
  // It reads what others fetch, as a client of the agent's HTTP server does.
  bool is_passive() const { return !has_handle_ && demand == Demand::kOnRead; }
  // For a URL; see on_demand/mounted_listing.h.
  bool mounts_listing() const { return demand == Demand::kOnRead && !listed; }
  // See BlobSource::access.
  bool awaits_access() const;
  // It reads the unchanged objects of a prefix even after others have changed.
  bool outlasts_changes() const;
  bool offers_older() const { return is_waiting() && request.older; }
  bool wants_only_copy() const {
    return is_waiting() && notes.remote_target && notes.remote_target->is_only_copy();
  }
  // Whether its target takes the place of the store for this content. If only the agent's lack of
  // access is in the way, it tells the user.
  bool offers_target_for(const Manifest& manifest, bool is_restricted);
  // Its target must be on offer.
  void make_only_copy();
  // It has presented the link or the login of the content, or needs neither.
  bool may_read(const EntryRecord& record) const;
  const std::shared_ptr<Reader>& reader() const { return reader_; }
  const std::shared_ptr<const Manifest>& manifest() const { return manifest_; }

  void open(const SwarmId& swarm, std::shared_ptr<const Manifest> manifest,
            std::function<void()> on_need);
  // Has no effect once it is complete or has failed.
  void set_demand(Demand next);
  void report_checked();
  void report(FetchProgress progress);
  void report(const FetchWait& wait);
  FetchProgress with_earlier(FetchProgress now) const;
  void warn(const std::string& text);
  // `path` is empty unless one file or folder has the whole content.
  void complete(const std::filesystem::path& path);
  void fail(const Error& why);

  // The request's own, or what its URL is resolved to. Read it here, and not in the request.
  std::optional<BlobSource> blob;
  const Request request;
  AttemptNotes notes;
  Demand demand = request.demand;       // see set_demand()
  bool pins = request.pin;              // or it has inherited the pin of an earlier entry
  bool must_verify = request.verifies;  // until a check begins
  ContentId content;
  FetchProgress earlier;  // of the attempts that have failed
  // Set while it belongs to a transfer, or its URL is resolved.
  std::function<void()> on_close, on_interrupt, on_demand_changed;
  std::function<void(const Error&)> on_abandon;
  std::function<void(Error&)> on_source_changed;  // before such a failure, which it may reword
  // Logs and counts a failure of this request. Null if that is done, or is not wanted.
  std::function<void(const Error&)> report_failure;
  std::uint64_t number = 0;  // in order of arrival
  Time since;                // of the arrival
  std::optional<Part> part;  // the selected files, once the manifest is known
  // The chunks of that part in a cache. Nothing: the consumer waits for the whole download.
  std::optional<Bitfield> chunks;
  bool has_space = false;   // its selection is reserved in the cache
  bool has_pinned = false;  // the operator had no pin before this request
  // It needs no secret: the engine has a cluster key, or has checked its name or its URL.
  bool is_authorised = false;
  // The data of the entries that have the other objects, if it fetches only the changed ones.
  std::set<std::filesystem::path> lenders;
  // Delivered when the download, which was cancelled for this consumer, has stopped writing.
  std::optional<Error> pending_failure;

  // For the on-demand mount of a bucket: takes the place of the reader.
  std::shared_ptr<ByteSource> object_reads;
  // For a request of such a mount: takes the place of the URL's lookup.
  std::shared_ptr<const ListedObject> listed;
  // An event: the blob's download needs no further check, but is not synced yet. May be null.
  std::function<void()> on_checked;

 private:
  class LocalHandle;
  enum class State { kWaiting, kComplete, kFailed, kClosed };
  void post(std::function<void(const Events&)> deliver);

  net::Loop& loop_;
  const Events events_;
  State state_ = State::kWaiting;
  bool has_handle_ = false;
  std::optional<SwarmId> swarm_;
  std::shared_ptr<const Manifest> manifest_;
  std::shared_ptr<Reader> reader_;
  FetchProgress progress_;
};

}  // namespace p2p::engine
