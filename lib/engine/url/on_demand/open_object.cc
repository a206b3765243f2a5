#include "engine/url/on_demand/open_object.h"

#include <algorithm>
#include <utility>

#include "base/units.h"
#include "engine/cache/evictor.h"
#include "engine/url/on_demand/listed_object.h"
#include "origin/bucket.h"

namespace p2p::engine {
namespace {

// Each request for space announces the object's swarm, which a tracker allows about once a second.
constexpr Duration kFirstSpacePause = std::chrono::milliseconds(20);
constexpr Duration kLongestSpacePause = std::chrono::seconds(2);

ServedChunks::DigestOf digests_of(const Reader& reader) {
  return std::bind_front(&Reader::digest_of, &reader);
}

}  // namespace

std::string OpenObject::Mount::too_large_text(std::uint64_t bytes) const {
  return absl::StrCat("its ", format_bytes(bytes), " exceed the ",
                      format_bytes(context.evictor->space().capacity), " that the store can hold; ",
                      context.is_daemon ? "raise the agent's --max-size, " : "",
                      "free disk space, or mount with --cache on a larger disk");
}

OpenObject::OpenObject(Mount& mount, origin::Listing listing, History& history, ServedChunks served,
                       std::function<void()> on_release)
    : mount_(mount),
      listing_(std::move(listing)),
      url_(listing_.bucket->url().text_for(listing_.request.key)),
      history_(history),
      on_release_(std::move(on_release)),
      served_(std::move(served)),
      demand_(served_.demand()) {
  request();
}

OpenObject::~OpenObject() { end_request(); }

// ---- the request ----

Demand OpenObject::demand() const {
  const Demand wanted = demand_.demand();
  return wanted == Demand::kOnRead && history_.was_too_large ? Demand::kBackground : wanted;
}

void OpenObject::request() {
  const Request& mounted = mount_.consumer.request;
  Request own{.source = UrlSource{url_},
              .trackers = mounted.trackers,
              .demand = demand(),
              .reads = true,
              .timeout = mounted.timeout,
              .limits = mounted.limits};
  Events events{.on_open = [this] { forward_reads(); },
                .on_complete = [this](const FetchProgress&) { on_checked(); },
                .on_failed = [this](const Error& why) { on_failed(why); },
                .on_warning = [this](const std::string& text) { mount_.consumer.warn(text); }};

  ListedObject listed{listing_, demand_.is_checked_first()};
  listed.listing.has_access_by_object = !history_.is_allowed;

  net::Loop& loop = mount_.context.loop;
  const auto consumer = std::make_shared<Consumer>(loop, std::move(own), std::move(events));
  consumer->notes.expects_full_store = true;
  consumer->listed = std::make_shared<const ListedObject>(std::move(listed));
  consumer->on_checked = [this] { on_checked(); };
  state_.emplace<Requested>(loop, consumer);
  mount_.submit(consumer);
}

// The demand ends first, so that an unfinished download does not count as a failed fetch.
void OpenObject::end_request() {
  if (const auto* const requested = std::get_if<Requested>(&state_))
    requested->consumer->set_demand(Demand::kOnRead);
  state_.emplace<AwaitingSpace>();
  for (auto& [number, each] : pending_) each.is_forwarded = false;
}

void OpenObject::on_checked() {
  auto& requested = std::get<Requested>(state_);
  // After a crash, the store may have had all data, so that no download has checked the access.
  if (requested.consumer->awaits_access()) {
    end_request();
    return request();
  }

  // Without a reader, on_complete follows.
  const auto& reader = requested.consumer->reader();
  if (!reader) return;
  if (const Status same = served_.on_checked(digests_of(*reader)); !same)
    return on_record_failed(same.error());

  requested.is_checked = true;
  forward_reads();
  schedule_release();
}

// ---- reads ----

void OpenObject::read(const std::shared_ptr<ObjectRead>& read) {
  if (const auto* const why = std::get_if<Error>(&state_)) return mount_.fail(read, *why);
  pending_[read->number] = {read, demand_.on_read(read->offset, read->bytes)};

  if (const auto* const requested = std::get_if<Requested>(&state_)) {
    requested->consumer->set_demand(demand());
    forward_reads();
  }
}

void OpenObject::cancel(ByteSource::Read number) {
  if (pending_.erase(number) == 0) return;
  const auto* const requested = std::get_if<Requested>(&state_);
  if (requested == nullptr) return;

  if (const auto& reader = requested->consumer->reader()) reader->cancel(number);
  schedule_release();
}

void OpenObject::forward_reads() {
  const Requested& requested = std::get<Requested>(state_);
  const auto& reader = requested.consumer->reader();
  if (!reader || requested.consumer->awaits_access()) return;
  history_.is_allowed = true;

  for (auto& [number, each] : pending_) {
    if (each.is_forwarded || (each.awaits_check && !requested.is_checked)) continue;
    each.is_forwarded = true;

    const auto report =
        requested.inbox.sender<Status>(std::bind_front(&OpenObject::on_answered, this, number));
    const auto report_record =
        requested.inbox.sender<Error>(std::bind_front(&OpenObject::on_record_failed, this));
    // Only the reader itself calls this, so the reference in `digests` is valid.
    const auto on_read = [read = each.read, served = served_, digests = digests_of(*reader), report,
                          report_record](const Result<ByteView>& got) {
      if (!got) return report(got.error());
      if (const Status same = served.on_read(read->offset, read->bytes, digests); !same)
        return report_record(same.error());
      read->answer(got);
      report(Status());
    };
    reader->read_in_background(number, each.read->offset, each.read->bytes, on_read);
  }
}

void OpenObject::on_answered(ByteSource::Read number, const Status& outcome) {
  if (!outcome) return on_failed(outcome.error());
  pending_.erase(number);
  schedule_release();
}

// ---- failures ----

// If two copies differ, the kernel may have cached the wrong one.
void OpenObject::on_record_failed(const Error& why) {
  on_failed(why);
  if (why.code == ErrorCode::kCorrupt) mount_.consumer.fail(why.prefixed(url_ + ": "));
}

// The objects that fill the store become evictable as their readers move on.
bool OpenObject::may_wait_for_space() {
  history_.was_too_large =
      listing_.objects.front().bytes() > mount_.context.evictor->space().capacity;
  if (history_.was_too_large) return false;

  const Time now = net::Loop::now();
  if (!lacks_space_since_) lacks_space_since_ = now;
  const Duration waited = now - *lacks_space_since_, timeout = mount_.consumer.request.timeout;
  if (timeout > Duration::zero() && waited > timeout + kObjectIdleTime) return false;

  if (waited > kObjectIdleTime / 2 && !std::exchange(mount_.has_warned_of_space, true))
    mount_.consumer.warn(
        "the files that programs read at one time exceed the store, so reads wait and objects may "
        "be downloaded repeatedly; raise --max-size, free disk space, or open fewer files");
  timer_.arm(now + std::clamp(waited, kFirstSpacePause, kLongestSpacePause));
  return true;
}

void OpenObject::on_failed(const Error& why) {
  // The command repeats the reads at the next engine.
  if (mount_.context.is_stopping()) return;

  const ContentId content = std::get<Requested>(state_).consumer->content;
  end_request();
  if (is_store_full(with_side(why)) && may_wait_for_space()) return;

  // The command would take kInterrupted for the loss of its engine, and keep the read waiting.
  Error told = why.prefixed(url_ + ": ");
  if (told.code == ErrorCode::kInterrupted) told.code = ErrorCode::kIo;
  if (is_store_full(with_side(why)) && history_.was_too_large)
    told = why.reworded(url_, ": ", mount_.too_large_text(listing_.objects.front().bytes()));
  for (const auto& [number, each] : std::exchange(pending_, {})) mount_.fail(each.read, told);
  state_.emplace<Error>(told);
  timer_.arm(net::Loop::now() + kRepeatedReadTime);

  // The kernel would go on serving the wrong bytes from its cache.
  const bool is_mismatch = why.code == ErrorCode::kCorrupt && why.cause != Cause::kSourceChanged &&
                           mount_.context.mismatches.count(content) > 0;
  if (is_mismatch && served_.has_unchecked_reads()) mount_.consumer.fail(told);
}

// ---- the release ----

bool OpenObject::is_idle() const {
  const auto* const requested = std::get_if<Requested>(&state_);
  return pending_.empty() && (requested == nullptr || !requested->consumer->wants_files());
}

void OpenObject::schedule_release() {
  if (!pending_.empty()) return;
  const Time now = net::Loop::now();
  if (!is_idle()) return timer_.arm(now + kDownloadIdleTime);

  // The kernel has cached all that was read.
  timer_.arm(demand_.was_read_whole() ? now : now + kObjectIdleTime);
}

void OpenObject::on_timer() {
  if (pending_.empty()) return std::function(on_release_)();
  if (std::holds_alternative<AwaitingSpace>(state_)) request();
}

}  // namespace p2p::engine
