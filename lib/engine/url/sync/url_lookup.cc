#include "engine/url/sync/url_lookup.h"

#include <utility>

#include "base/units.h"
#include "engine/cache/evictor.h"
#include "engine/contents.h"
#include "engine/notes.h"
#include "engine/url/sync/stored_trees.h"
#include "engine/url/sync/url_blob.h"
#include "net/log.h"
#include "origin/document.h"
#include "origin/hub_listing.h"
#include "origin/url.h"
#include "origin/web.h"
#include "os/disk_space.h"

namespace p2p::engine {
namespace {

// A firewall may drop all but a proxy's traffic. This still outlasts one dead name server.
constexpr Duration kDoubtfulConnectTime = std::chrono::seconds(6);

// The copy into chunks needs the same space again. `limit`: that of the cache, or 0.
bool has_spool_space(const std::filesystem::path& folder, std::uint64_t before, std::uint64_t bytes,
                     std::uint64_t limit) {
  if (bytes > (limit > 0 ? limit : kMaxBlobBytes)) return false;
  const auto disk = bytes / kMiB > before / kMiB ? disk_space_at(folder) : std::nullopt;
  return !disk || bytes <= disk->free_bytes;
}

}  // namespace

UrlLookup::UrlLookup(SyncScope& scope, Notes& notes, std::shared_ptr<AllowedReads> allowed,
                     bool is_repeat, std::function<void(Outcome)> done)
    : scope_(scope),
      source_(scope.source),
      notes_(notes),
      allowed_(std::move(allowed)),
      is_repeat_(is_repeat),
      done_(std::move(done)),
      retries_(origin::while_server_restarts(scope.options().timeout)),
      retry_timer_(scope.context.loop, [this] { list(true); }) {}

bool UrlLookup::has_digest_on_web() const {
  return source_.sha256 && !origin::scheme_traits(source_.url).lists_files;
}

bool UrlLookup::has_other_route() const {
  return scope_.context.is_daemon && !is_repeat_ && source_.caller &&
         source_.caller->has_other_route;
}

void UrlLookup::start() {
  // Credentials must not fill a public entry until the server has said that the file is public.
  const origin::Caller caller = source_.caller ? *source_.caller : origin::Caller();
  if (has_digest_on_web() && !may_have_credentials(source_.url, caller))
    if (const auto bytes = scope_.contents.bytes_of_file(*source_.sha256))
      return end(public_blob(source_, source_.url, *bytes));

  if (scope_.context.cache && origin::names_hub_commit(source_.url)) return recall();
  // Peers are asked before a busy server is waited for.
  const bool may_ask_peers = has_digest_on_web() && scope_.can_find_peers();
  list(!may_ask_peers && !has_other_route());
}

FetchWait UrlLookup::status() const {
  const std::string name = display_name(source_.url);
  const std::uint64_t bytes = *spooled_bytes_;
  if (bytes == 0) return {"looking up " + name, failure_};
  return {"downloading " + name,
          format_bytes(bytes) + " so far; the server sent no Content-Length"};
}

// The hub is still asked, since the repository may have become private.
void UrlLookup::recall() {
  scope_.run(
      [client = scope_.context.origins, source = source_, part = scope_.request.part,
       entries =
           PublicEntries(*scope_.context.cache, scope_.contents)]() -> std::optional<UrlListing> {
        auto found = list_url(*client, source, part,
                              {.stored_tree = std::bind_front(&PublicEntries::tree, &entries)});
        if (!found || !entries.have_files(found->listing)) return std::nullopt;
        return *std::move(found);
      },
      [this](std::optional<UrlListing> found) {
        recalled_ = std::move(found);
        list(!recalled_ && !has_other_route());
      });
}

void UrlLookup::list(bool may_wait) {
  origin::ListOptions options = scope_.options();
  if (!may_wait) options.timeout = {};
  const bool needs_all_objects = !source_.compare && !scope_.consumer.mounts_listing();
  options.checks_access = needs_all_objects && origin::scheme_traits(source_.url).is_object_store;
  options.on_refused = std::bind_front(&AllowedReads::forget, allowed_);

  auto client = scope_.context.origins;
  if (!may_wait && has_other_route())
    client = std::make_shared<origin::Client>(
        origin::ClientOptions{.connect_time = kDoubtfulConnectTime});

  scope_.run([client, source = source_, part = scope_.request.part,
              options] { return list_url(*client, source, part, options); },
             [this, may_wait](Result<UrlListing> found) {
               found ? on_listed(*std::move(found)) : on_server_failed(found.error(), may_wait);
             });
}

void UrlLookup::ask_peers(std::function<void(std::optional<std::uint64_t>)> then) {
  notes_.find_blob(blob_id(*source_.sha256, BlobKind::kOpen), scope_.guard(std::move(then)),
                   scope_.request.trackers);
}

// An agent fails at once, since the command may have another way to the server, unless it is
// repeating a listing that has worked.
bool UrlLookup::may_reconnect(const Error& why) const {
  if (scope_.context.is_daemon && !is_repeat_) return false;
  return origin::scheme_traits(source_.url).lists_files && origin::is_connection_failure(why);
}

void UrlLookup::on_server_failed(const Error& why, bool has_waited) {
  if (why.code != ErrorCode::kUnreachable) return end(why);
  if (recalled_) {
    scope_.consumer.warn(why.message + ". Using the stored list of this commit's files");
    return end(*std::move(recalled_));
  }

  if (const auto pause = may_reconnect(why) ? retries_.next_pause() : std::nullopt) {
    failure_ = why.message;
    return retry_timer_.arm(net::Loop::now() + *pause);
  }

  const bool is_silent = why.cause == Cause::kTimeout || why.cause == Cause::kDns;
  const bool is_final = has_waited || (is_silent && has_other_route());
  if (!has_digest_on_web()) return is_final ? end(why) : list(true);
  ask_peers([this, why, is_final](std::optional<std::uint64_t> bytes) {
    if (!bytes) return is_final ? end(why) : list(true);
    net::log_warn(why.message + "; fetching the file from peers");
    end(public_blob(source_, origin::shown_url(source_.url), *bytes));
  });
}

void UrlLookup::on_listed(UrlListing found) {
  const origin::Listing& listing = found.listing;
  if (listing.is_folder || listing.objects.front().state.bytes) return end(std::move(found));
  if (!source_.sha256 || listing.needs_credentials) return spool(std::move(found));

  ask_peers([this, found](std::optional<std::uint64_t> bytes) mutable {
    found.listing.objects.front().state.bytes = bytes;
    bytes ? end(std::move(found)) : spool(std::move(found));
  });
}

// Chunks need the length, and only the end of the body tells it.
void UrlLookup::spool(UrlListing found) {
  const std::filesystem::path folder = scope_.spool_folder();
  const Evictor* const evictor = scope_.context.evictor;
  const auto on_received = [folder, limit = evictor != nullptr ? evictor->limits().max_bytes : 0,
                            spooled = spooled_bytes_, name = display_name(source_.url),
                            wait = scope_.throttle()](std::size_t bytes) {
    const std::uint64_t total = *spooled += bytes;
    if (has_spool_space(folder, total - bytes, total, limit)) return wait(bytes);
    return Status(disk_full_error("no space for ", name,
                                  ": the server sent no Content-Length, and it has at least ",
                                  format_bytes(total)));
  };

  scope_.run(
      [client = scope_.context.origins, found = std::move(found), folder, on_received,
       stop = scope_.options().stop]() mutable -> Outcome {
        P2P_TRY(origin::spool_file(*client, found.listing, folder, on_received, stop));
        return std::move(found);
      },
      [this](Outcome outcome) { end(std::move(outcome)); });
}

void UrlLookup::end(Outcome outcome) {
  const auto done = done_;
  done(std::move(outcome));
}

}  // namespace p2p::engine
