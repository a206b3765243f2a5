#include "engine/url/on_demand/mounted_listing.h"

#include <algorithm>
#include <deque>
#include <set>
#include <stop_token>
#include <utility>

#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/network.h"
#include "engine/url/sync/saved_listing.h"
#include "engine/url/sync/url_blob.h"
#include "node/node.h"
#include "origin/bucket.h"
#include "origin/object_checksums.h"

namespace p2p::engine {
namespace {

constexpr Duration kQueuePoll = std::chrono::milliseconds(10);

// Equals the listing of the object's own URL in all that names its blob.
origin::Listing listing_of_one(const origin::Listing& all, std::size_t index) {
  origin::Object object = all.objects[index];
  const origin::Request request = all.request_for(object);
  object.path.clear();
  return {.request = request,
          .location = all.bucket->location(request.key),
          .name = origin::last_segment(request.key),
          .needs_credentials = all.needs_credentials,
          .objects = {std::move(object)},
          .checksums = std::make_shared<origin::ObjectChecksums>(all.bucket),
          .bucket = all.bucket};
}

// Takes the calls of any thread to the loop.
struct PostedReads final : ByteSource {
  void read(Read number, std::uint64_t offset, std::size_t bytes, Done done) override {
    on_read(std::shared_ptr<ObjectRead>(new ObjectRead{number, offset, bytes, std::move(done)}));
  }
  void cancel(Read number) override { on_cancel(number); }

  std::function<void(const std::shared_ptr<ObjectRead>&)> on_read;
  std::function<void(const Read&)> on_cancel;
};

class MountedListing {
 public:
  MountedListing(Context& context, Consumer& consumer, std::shared_ptr<const Fd> served,
                 Submit submit)
      : mount_{context, consumer, std::move(submit)},
        served_(std::move(served)),
        on_engine_stop_(context.stop.get_token(),
                        [&] { consumer.fail(context.stopping_error()); }) {
    for (std::uint64_t end = 0; const origin::Object& object : blob_.listing->objects)
      ends_.push_back(end += object.bytes());
    histories_.resize(ends_.size());

    const auto reads = std::make_shared<PostedReads>();
    reads->on_read =
        inbox_.sender<std::shared_ptr<ObjectRead>>(std::bind_front(&MountedListing::read, this));
    reads->on_cancel =
        inbox_.sender<ByteSource::Read>(std::bind_front(&MountedListing::cancel, this));
    consumer.object_reads = reads;
    consumer.content = blob_id(blob_.digest, blob_.blob_kind());

    // The mount appears only when it would survive a crash of the engine.
    save();
    context.cache->change(nullptr, lifetime_.guard([this](const Status&) {
      if (mount_.consumer.is_waiting()) mount_.consumer.open({}, manifest_of(blob_), nullptr);
    }));
    context.evictor->measure(0, lifetime_.guard([this] { warn_of_large_objects(); }));
  }

 private:
  void warn_of_large_objects() const {
    const origin::Listing& listing = *blob_.listing;
    const std::uint64_t capacity = mount_.context.evictor->space().capacity;
    const auto count = std::ranges::count_if(
        listing.objects, [&](const origin::Object& each) { return each.bytes() > capacity; });
    if (count == 0) return;

    const auto largest = std::ranges::max_element(listing.objects, {}, &origin::Object::bytes);
    mount_.consumer.warn(
        absl::StrCat(count, count == 1 ? " object does" : " objects do",
                     " not fit into the store, and cannot be read in full. The largest is ",
                     listing.bucket->url().text_for(listing.request_for(*largest).key), ": ",
                     mount_.too_large_text(largest->bytes())));
  }

  void save() {
    save_listing(*mount_.context.cache, mount_.consumer.content, blob_.listing);
    save_timer_.arm(net::Loop::now() + kSavedListingTime / 4);
  }

  void read(const std::shared_ptr<ObjectRead>& read) {
    const auto end = std::ranges::upper_bound(ends_, read->offset);
    if (end == ends_.end() || read->bytes == 0 || read->bytes > *end - read->offset)
      return mount_.fail(read, usage_error("read past the end of an object"));

    const auto index = static_cast<std::size_t>(end - ends_.begin());
    if (!open_.contains(index) && !try_to_open(index)) {
      if (queued_.empty()) queue_timer_.arm(net::Loop::now() + kQueuePoll);
      return queued_.push_back(read);
    }

    read->offset -= *end - blob_.listing->objects[index].bytes();
    open_.at(index).read(read);
  }

  bool try_to_open(std::size_t index) {
    if (!queued_.empty()) return false;
    if (open_.size() == kMaxOpenObjects)
      std::erase_if(open_, [](const auto& each) { return each.second.is_idle(); });
    if (open_.size() == kMaxOpenObjects) return false;

    warn_of_trackers();
    const std::uint64_t bytes = blob_.listing->objects[index].bytes();
    open_.try_emplace(index, mount_, listing_of_one(*blob_.listing, index), histories_[index],
                      ServedChunks(served_, index, ends_[index] - bytes, bytes),
                      [this, index] { open_.erase(index); });
    return true;
  }

  // Without an agent, the monitor writes to the mount's log itself.
  void warn_of_trackers() {
    node::TrackerMonitor* const monitor = mount_.context.network.node().tracker_monitor();
    if (!mount_.context.is_daemon || monitor == nullptr) return;

    for (const auto& [address, health] : monitor->check().services())
      if (health.is_down() && failed_trackers_.insert(address).second)
        mount_.consumer.warn(health.warning() +
                             "; objects that other hosts have may come from the bucket meanwhile");
  }

  void read_queued() {
    for (const auto& each : std::exchange(queued_, {})) read(each);
  }

  void cancel(ByteSource::Read number) {
    std::erase_if(queued_, [number](const auto& each) { return each->number == number; });
    for (auto& [index, object] : open_) object.cancel(number);
  }

  OpenObject::Mount mount_;
  const std::shared_ptr<const Fd> served_;
  const BlobSource& blob_ = *mount_.consumer.blob;
  std::vector<std::uint64_t> ends_;  // of the objects, within the content
  std::vector<OpenObject::History> histories_;

  std::map<std::size_t, OpenObject> open_;
  std::deque<std::shared_ptr<ObjectRead>> queued_;
  std::set<std::string> failed_trackers_;  // each gets one warning

  const std::stop_callback<std::function<void()>> on_engine_stop_;
  net::Timer queue_timer_{mount_.context.loop, [this] { read_queued(); }};
  net::Timer save_timer_{mount_.context.loop, [this] { save(); }};
  net::Inbox inbox_{mount_.context.loop};
  net::Lifetime lifetime_;
};

}  // namespace

void mount_listing(Context& context, Consumer& consumer, std::shared_ptr<const Fd> served,
                   Submit submit) {
  P2P_CHECK(context.cache != nullptr);
  auto file = served ? std::move(served) : create_served_file();
  if (!file) return consumer.fail(file.error());

  const auto mounted =
      std::make_shared<MountedListing>(context, consumer, *std::move(file), std::move(submit));
  consumer.on_close = [mounted, &consumer] { consumer.on_close = nullptr; };
}

}  // namespace p2p::engine
