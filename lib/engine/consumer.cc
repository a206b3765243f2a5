#include "engine/consumer.h"

#include <algorithm>
#include <utility>

#include "engine/url/sync/access_check.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

// The consumer drops its larger parts early, so the request must keep no copy.
std::optional<BlobSource> take_blob(Source& source) {
  auto* const blob = std::get_if<BlobSource>(&source);
  return blob != nullptr ? std::optional(std::exchange(*blob, {})) : std::nullopt;
}

}  // namespace

class Consumer::LocalHandle : public Handle {
 public:
  explicit LocalHandle(std::shared_ptr<Consumer> consumer) : consumer_(std::move(consumer)) {}
  ~LocalHandle() override {
    consumer_->state_ = State::kClosed;
    if (consumer_->reader_) consumer_->reader_->close(interrupted_error("interrupted"));
    if (const auto notify = consumer_->on_close) notify();
  }

  ContentId content() const override { return consumer_->content; }
  std::optional<SwarmId> swarm() const override { return consumer_->swarm_; }
  std::shared_ptr<const Manifest> manifest() const override { return consumer_->manifest_; }
  const Part* part() const override { return consumer_->part ? &*consumer_->part : nullptr; }
  std::vector<std::int64_t> object_times() const override {
    const auto& blob = consumer_->blob;
    if (!consumer_->request.reads || !blob) return {};
    if (!blob->listing || !blob->listing->bucket) return {};

    std::vector<std::int64_t> times;
    for (const origin::Object& object : blob->listing->objects)
      times.push_back(std::max(object.modified, object.updated));
    return times;
  }
  std::shared_ptr<ByteSource> bytes() override {
    return consumer_->object_reads ? consumer_->object_reads : consumer_->reader_;
  }

  void interrupt() override {
    if (const auto notify = consumer_->on_interrupt) return notify();
    consumer_->fail(interrupted_error("interrupted"));
  }

  void abandon(const Error& why) override {
    if (consumer_->is_waiting() && consumer_->on_abandon)
      return std::function(consumer_->on_abandon)(why);
    if (const auto report = std::exchange(consumer_->report_failure, nullptr)) report(why);
  }

 private:
  const std::shared_ptr<Consumer> consumer_;
};

Consumer::Consumer(net::Loop& loop, Request its_request, Events events)
    : blob(take_blob(its_request.source)),
      request(std::move(its_request)),
      since(net::Loop::now()),
      loop_(loop),
      events_(std::move(events)) {}

std::unique_ptr<Handle> Consumer::make_handle() {
  has_handle_ = true;
  return std::make_unique<LocalHandle>(shared_from_this());
}

bool Consumer::is_active() const {
  if (state_ == State::kFailed || state_ == State::kClosed) return false;
  if (demand == Demand::kManifest) return !is_complete();
  if (has_handle_ || reader_.use_count() > 1) return true;
  return !is_complete() && !(is_passive() && is_open());
}

bool Consumer::awaits_access() const { return blob && blob->access && !blob->access->has_passed(); }

bool Consumer::outlasts_changes() const { return listed || (blob && blob->read_directly); }

bool Consumer::offers_target_for(const Manifest& content_manifest, bool is_restricted) {
  const auto& offer = notes.offer;
  if (!offer || !notes.remote_target || !is_waiting() || is_open()) return false;
  if (wants_only_copy() || !is_large(content_manifest)) return false;
  // The folder of a restricted entry is closed.
  if (offer->may_clone && !(is_restricted && request.user)) return false;
  if (can_read_at(*offer, content_manifest)) return true;

  notes.offer.reset();
  warn("the agent cannot read the target, so its store gets a copy of " + content_manifest.name +
       " for other hosts; --copy none would save that space");
  return false;
}

// The command's update finds the chunks that its target has, as any resumed download does.
void Consumer::make_only_copy() {
  notes.remote_target->become_only_copy();
  if (std::exchange(notes.chunk_ranges, {}).empty()) return;
  part.reset();
  chunks.reset();
}

bool Consumer::may_read(const EntryRecord& record) const {
  const LinkSource* const link = request.link();
  return is_authorised || record.admits(request.user) ||
         (link != nullptr && link->secret == record.psk);
}

void Consumer::post(std::function<void(const Events&)> deliver) {
  loop_.post([self = shared_from_this(), deliver = std::move(deliver)] {
    if (self->state_ != State::kClosed) deliver(self->events_);
  });
}

void Consumer::open(const SwarmId& swarm, std::shared_ptr<const Manifest> manifest,
                    std::function<void()> on_need) {
  swarm_ = swarm;
  manifest_ = std::move(manifest);
  // The same bytes may have been cached under another name.
  if (blob && !blob->file_name.empty() && blob->file_name != manifest_->name) {
    auto renamed = std::make_shared<Manifest>(*manifest_);
    renamed->name = blob->file_name;
    manifest_ = std::move(renamed);
  }
  if (request.reads && demand != Demand::kManifest && !object_reads)
    reader_ = std::make_shared<Reader>(
        Reader::Config{manifest_->layout(), net::Loop::now, std::move(on_need),
                       blob && !has_handle_ ? kMirrorPriorityDelay : Duration::zero(), !has_handle_,
                       chunks.value_or(Bitfield()), blob ? blob->read_directly : nullptr});
  // The copy of the reader keeps is_active() true until the event is delivered.
  post([reader = reader_](const Events& events) {
    if (events.on_open) events.on_open();
  });
}

void Consumer::set_demand(Demand next) {
  if (!is_waiting() || std::exchange(demand, next) == next) return;
  if (const auto notify = on_demand_changed) notify();
}

void Consumer::report_checked() {
  if (on_checked) post([then = std::exchange(on_checked, nullptr)](const Events&) { then(); });
}

FetchProgress Consumer::with_earlier(FetchProgress now) const {
  now.bytes_origin += earlier.bytes_origin;
  now.bytes_fetched += earlier.bytes_fetched;
  if (now.bytes_wire) *now.bytes_wire += earlier.bytes_wire.value_or(0);
  now.peers_met = std::max(now.peers_met, earlier.peers_met);
  // This attempt has found the data of the earlier ones on the disk.
  now.bytes_reused -=
      std::min(earlier.bytes_origin + earlier.bytes_fetched, now.bytes_reused - now.bytes_older);
  return now;
}

void Consumer::report(FetchProgress progress) {
  progress_ = with_earlier(std::move(progress));
  if (manifest_) progress_.name = manifest_->name;
  if (events_.on_progress)
    post([now = progress_](const Events& events) { events.on_progress(now); });
}

void Consumer::report(const FetchWait& wait) {
  if (events_.on_waiting) post([wait](const Events& events) { events.on_waiting(wait); });
}

void Consumer::forget_list() {
  manifest_ = nullptr;
  if (blob) blob->folder = nullptr;
}

void Consumer::warn(const std::string& text) {
  post([text](const Events& events) {
    events.on_warning ? events.on_warning(text) : net::log_warn(text);
  });
}

void Consumer::complete(const std::filesystem::path& path) {
  if (state_ != State::kWaiting) return;
  state_ = State::kComplete;
  // These keep the spool open, and the consumer of an only copy lasts as long as that is served.
  on_source_changed = nullptr;
  if (blob) blob->spooled = nullptr;
  if (manifest_ && progress_.name.empty()) {  // nothing was downloaded
    const Layout layout = manifest_->layout();
    progress_.name = manifest_->name;
    progress_.is_folder = manifest_->root == Manifest::Root::kFolder;
    progress_.bytes_total = chunks ? bytes_of_chunks(layout, *chunks) : layout.total_bytes;
    progress_.bytes_reused = progress_.bytes_total;
    if (part && !request.is_content_selected())
      progress_.part = {part->entries, part->chosen.size(), part->bytes};
  }
  progress_.bytes_verified = progress_.bytes_total;
  progress_.path = path;
  if (events_.on_complete)
    post([done = progress_](const Events& events) { events.on_complete(done); });
}

void Consumer::fail(const Error& why) {
  if (state_ == State::kFailed || state_ == State::kClosed) return;
  const bool was_complete = std::exchange(state_, State::kFailed) == State::kComplete;
  Error told = why;
  if (why.cause == Cause::kSourceChanged && on_source_changed) on_source_changed(told);
  if (const auto report = std::exchange(report_failure, nullptr); report && !was_complete)
    report(told);
  if (events_.on_failed) post([told](const Events& events) { events.on_failed(told); });
  if (reader_) reader_->close(why);
}

}  // namespace p2p::engine
