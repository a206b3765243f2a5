#include "release/release_seeder.h"

#include <utility>

#include "base/hex_id.h"
#include "base/units.h"
#include "net/log.h"
#include "os/private_file.h"
#include "release/installed_files.h"

namespace p2p::release {

ReleaseSeeder::ReleaseSeeder(net::Loop& loop, net::JobThreads& thread, ReleasesFolder folder,
                             Backend backend, NameLink link)
    : loop_(loop),
      thread_(thread),
      folder_(std::move(folder)),
      backend_(std::move(backend)),
      link_(std::move(link)) {}

void ReleaseSeeder::update(const VerifiedRecord& newest) {
  const auto kept = folder_.kept();
  if (!kept) return net::log_warn(kept.error().message);
  forget_removed();
  // Newest first: other hosts are most likely to need that one.
  for (auto id = kept->rbegin(); id != kept->rend(); ++id) serve(*id, newest);
}

void ReleaseSeeder::adopt(std::unique_ptr<engine::Handle> fetch, const VerifiedRecord& newest) {
  const ContentId id = fetch->content();
  if (!folder_.has(id)) return;  // a part, which only an agent serves
  entries_[id].fetch = std::move(fetch);
  serve(id, newest);
}

void ReleaseSeeder::reopen(const ContentId& id) {
  const auto found = entries_.find(id);
  if (found == entries_.end() || !found->second.release) return;

  Entry& entry = found->second;
  entry.fetch.reset();
  entry.durable.reset();
  // The engine forgets the old path in a task that the last handle posts as it closes.
  loop_.post(lifetime_.guard([this, id] {
    if (entries_.contains(id) && entries_[id].release) open(entries_[id]);
  }));
}

void ReleaseSeeder::save_manifest(const engine::Handle& handle) {
  thread_.post([folder = folder_, id = handle.content(), manifest = handle.manifest()] {
    if (manifest) save_release_manifest(folder, id, *manifest);
  });
}

std::optional<Release> ReleaseSeeder::remember(const ContentId& id, const VerifiedRecord& newest) {
  const std::filesystem::path file = folder_.records() / id.hex();
  const auto record = load_record(file, link_);
  if (!record) net::log_warn(record.error().message);
  const Release* const listed = newest.releases.find_content(id);
  const Release* const stored =
      record && record->verified ? record->verified->releases.find_content(id) : nullptr;
  if (stored != nullptr && (listed == nullptr || stored->secret == listed->secret)) return *stored;
  if (listed == nullptr) return std::nullopt;
  if (!record) return *listed;
  thread_.post([file, listing = newest.record] {
    const Status made = make_folder(file.parent_path(), 0700);
    made ? save_record(file, listing) : net::log_warn(made.error().message);
  });
  return *listed;
}

void ReleaseSeeder::forget_removed() {
  std::erase_if(entries_, [&](const auto& entry) { return !folder_.has(entry.first); });

  // A release that is set aside comes back if its repair fails, and must be verified again.
  const auto present = folder_.obsolete();
  if (!present) return;
  const auto is_gone = [&](const ContentId& id) {
    return !folder_.has(id) && !present->contains(id);
  };
  std::error_code failure, ignored;
  for (std::filesystem::directory_iterator file(folder_.records(), failure), end;
       !failure && file != end; file.increment(failure))
    if (const auto id = id_of_hex<ContentId>(file->path().stem().string()); id && is_gone(*id))
      std::filesystem::remove(file->path(), ignored);
}

void ReleaseSeeder::serve(const ContentId& id, const VerifiedRecord& newest) {
  auto release = remember(id, newest);
  if (!release) return net::log_debug(id.short_hex() + " is not served: no record lists it");
  Entry& entry = entries_[id];
  if (entry.release && entry.release->secret == release->secret) return;
  // The same content was published again under another secret.
  if (entry.release) entry = {};
  entry.release = std::move(release);
  entry.retry_timer = std::make_unique<net::Timer>(loop_, [this, &entry] { open(entry); });
  open(entry);
}

void ReleaseSeeder::open(Entry& entry) {
  const Release& release = *entry.release;
  client::Job job = backend_.job_for(release.link(link_));
  job.request.link()->local_copy = {folder_.served_path(release.content), release.content_name,
                                    folder_.manifest_of(release.content)};
  engine::Events events;
  events.on_complete = [this, &entry](const engine::FetchProgress&) {
    entry.fetch.reset();
    save_manifest(*entry.durable);
    net::log_info("serving release ", entry.release->number, " of ", link_.name);
  };
  events.on_failed = [this, &entry](const Error& why) { on_failed(entry, why); };
  entry.durable = hold(std::move(job), std::move(events));
}

std::unique_ptr<engine::Handle> ReleaseSeeder::hold(client::Job job, engine::Events events) {
  job.bypass = engine::Bypass::kNever;
  engine::Routes routes = job.routes(loop_, backend_.own_engine);
  routes.fallbacks.reconnect = engine::Reconnect::kHandle;
  return job.open(loop_, std::move(routes), std::move(events));
}

void ReleaseSeeder::on_failed(Entry& entry, const Error& why) {
  const Duration delay = entry.retry.next();
  entry.retry_timer->arm(net::Loop::now() + delay);
  net::log_warn("cannot serve release ", entry.release->number, " of ", link_.name, ": ",
                why.message, ". Retrying in ", format_duration(delay));
  entry.durable.reset();
  // The folder may lack the manifest that the retry needs, and peers may have it.
  std::error_code ignored;
  if (std::filesystem::exists(folder_.manifest_of(entry.release->content), ignored)) return;
  client::Job job = backend_.job_for(entry.release->link(link_));
  job.request.demand = engine::Demand::kManifest;
  entry.durable = hold(std::move(job), {[this, &entry] { save_manifest(*entry.durable); }});
}

}  // namespace p2p::release
