#include "images/waiting.h"

#include <algorithm>
#include <condition_variable>
#include <utility>

#include "images/buffer.h"

namespace p2p::images {

// What the loop's thread gives, and another one waits for.
template <typename T>
struct Waiting::Answer {
  void give(T value) {
    const std::lock_guard lock(mutex);
    given = std::move(value);
    changed.notify_all();
  }
  std::optional<T> wait(Time until, std::stop_token stop) {
    // Nobody waits for longer, and later times may not be there on the steady clock.
    constexpr Duration kLongest = std::chrono::hours(24);
    std::unique_lock lock(mutex);
    changed.wait_for(lock, std::move(stop), std::min(until - net::Loop::now(), kLongest),
                     [this] { return given.has_value(); });
    return std::move(given);
  }

  std::mutex mutex;
  std::condition_variable_any changed;
  std::optional<T> given;
};

void Waiting::end() {
  {
    const std::lock_guard lock(mutex_);
    loop_ = nullptr;
  }
  blobs_ = nullptr;
  ended_.request_stop();
}

void Waiting::post(std::function<void()> task) {
  const std::lock_guard lock(mutex_);
  if (loop_ == nullptr) return;
  loop_->post([self = shared_from_this(), task = std::move(task)] {
    if (self->blobs_ != nullptr) task();
  });
}

Result<std::shared_ptr<engine::Reader>> Waiting::open(engine::BlobSource order, Time until,
                                                      std::function<void()> on_found,
                                                      const std::stop_token& stop) {
  using Opened = Result<std::shared_ptr<engine::Reader>>;
  const auto answer = std::make_shared<Answer<Opened>>();
  post([this, answer, order = std::move(order), on_found = std::move(on_found)]() mutable {
    // A blob without an origin was just found, and another search would cost two announces.
    if (on_found && order.origin.url.empty())
      on_found();
    else if (on_found && !order.is_closed)
      blobs_->find(order.digest, BlobKind::kOpen,
                   [on_found = std::move(on_found)](const auto& bytes) {
                     if (bytes) on_found();
                   });
    blobs_->open(std::move(order), [answer](Opened opened) { answer->give(std::move(opened)); });
  });
  std::stop_source either;
  const auto end = [&either] { either.request_stop(); };
  const std::stop_callback on_end(ended_.get_token(), end), on_stop(stop, end);
  auto opened = answer->wait(until, either.get_token());
  if (!opened) return unreachable_error(Cause::kTimeout, "timed out before any data arrived");
  return *std::move(opened);
}

void Waiting::find_private(const WantedBlob& blob, const agent::Blobs::OnFound& done) {
  if (blob.private_name.empty()) return done(std::nullopt);
  blobs_->look_up(blob.private_name, [self = shared_from_this(), blob, done](const auto& record) {
    if (self->blobs_ == nullptr || !record || record->digest != blob.digest)
      return done(std::nullopt);
    self->blobs_->find(blob.digest, BlobKind::kClosed, done);
  });
}

// Both kinds are searched at once: a miss takes seconds, and a private image may have public
// layers.
Waiting::Copies Waiting::find(const std::vector<WantedBlob>& blobs, Time until) {
  struct Search {
    Copies found;
    std::vector<int> misses;
    std::size_t left;
  };
  if (blobs.empty()) return {};
  const auto answer = std::make_shared<Answer<Copies>>();
  const auto search = std::make_shared<Search>(
      Search{Copies(blobs.size()), std::vector<int>(blobs.size()), blobs.size()});
  const auto on_result = [answer, search](std::size_t i, const Sha256& digest, bool is_closed,
                                          std::optional<std::uint64_t> bytes) {
    if (search->found[i] || (!bytes && ++search->misses[i] < 2)) return;
    if (bytes) search->found[i] = engine::BlobSource{digest, *bytes, {}, "", is_closed};
    if (--search->left == 0) answer->give(search->found);
  };
  post([this, on_result, blobs] {
    for (std::size_t i = 0; i < blobs.size(); ++i) {
      const Sha256& digest = blobs[i].digest;
      blobs_->find(digest, BlobKind::kOpen, std::bind_front(on_result, i, digest, false));
      find_private(blobs[i], std::bind_front(on_result, i, digest, true));
    }
  });
  return answer->wait(until, ended_.get_token()).value_or(Copies(blobs.size()));
}

void Waiting::remember(std::string name, agent::NameRecord record) {
  post([this, name = std::move(name), record] { blobs_->remember(name, record); });
}

std::optional<agent::NameRecord> Waiting::look_up(const std::string& name, Time until) {
  using Record = std::optional<agent::NameRecord>;
  const auto answer = std::make_shared<Answer<Record>>();
  post([this, answer, name] {
    blobs_->look_up(name, [answer](const Record& record) { answer->give(record); });
  });
  return answer->wait(until, ended_.get_token()).value_or(std::nullopt);
}

template <typename T, typename Lookup>
Result<T> Waiting::ask_planners(const Lookup& lookup, const std::string& name) {
  constexpr Duration kTimeout = std::chrono::seconds(30);  // above those of the resolver
  if (!lookup) return usage_error("only a mirror resolves the tag of an imported image");
  const auto answer = std::make_shared<Answer<Result<T>>>();
  post([lookup, answer, name] {
    lookup(name, [answer](const Result<T>& result) { answer->give(result); });
  });
  return answer->wait(net::Loop::now() + kTimeout, ended_.get_token())
      .value_or(unreachable_error(Cause::kTimeout, "timed out resolving ", name));
}

Result<agent::ImportedTag> Waiting::resolve_import(const std::string& name) {
  return ask_planners<agent::ImportedTag>(imports_.resolve, name);
}

Result<agent::ImportedRepository> Waiting::list_imports(const std::string& repository) {
  return ask_planners<agent::ImportedRepository>(imports_.list, repository);
}

void Waiting::keep(engine::BlobSource blob, std::shared_ptr<const std::string> file) {
  if (file) blob.bytes = file->size();
  if (file) blob.origin = memory_request(file);
  post([this, blob = std::move(blob)] { blobs_->open(blob, [](const auto&) {}); });
}

std::optional<std::uint64_t> Waiting::stored_bytes(const ContentId& blob, Time until) {
  const auto answer = std::make_shared<Answer<std::uint64_t>>();
  post([this, answer, blob] { answer->give(blobs_->stored_bytes(blob)); });
  return answer->wait(until, ended_.get_token());
}

}  // namespace p2p::images
