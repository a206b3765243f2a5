#include "engine/url/sync/checksum_comparison.h"

#include <fcntl.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <utility>

#include "engine/url/sync/url_blob.h"
#include "engine/url/sync/url_listing.h"
#include "origin/object_checksums.h"
#include "origin/url.h"
#include "os/on_threads.h"
#include "storage/records/file_index.h"

namespace p2p::engine {
namespace {

// The smallest files of the target that are hashed to learn whether ETags are MD5s.
constexpr std::size_t kMaxEtagSamples = 16;

Result<origin::Expected> best_checksum(origin::Client& client, const origin::Listing& listing,
                                       const origin::Object& object) {
  if (object.has_digest() || object.md5 != Checksum() || !listing.checksums)
    return origin::Expected{object.has_digest() ? digest_of(object) : object.md5};
  return listing.checksums->find(client, listing.request_for(object), object, {});
}

// Whether either a match or a mismatch would prove something, so that the file is worth reading.
bool may_decide(const origin::Expected& expected) {
  return judge_existing_file(expected, expected.checksum.value) !=
         judge_existing_file(expected, "");
}

// A server that p2p does not know has shown that its ETags are MD5s once a file matches one.
bool has_md5_etags(const origin::Listing& listing, const UpdatePlan& plan) {
  std::vector<const origin::Object*> objects;
  for (const origin::Object& object : listing.objects)
    if (listing.is_folder && object.bytes() > 0) objects.push_back(&object);
  std::ranges::sort(objects, {}, &origin::Object::bytes);
  std::size_t tried = 0;
  for (const origin::Object* const object : objects) {
    const Opened file = try_open_beneath(plan.root().get(), local_path(object->path), O_RDONLY, 0);
    if (!file.fd || static_cast<std::uint64_t>(file.status.st_size) != object->bytes()) continue;
    if (has_checksum(file, {.checksum = origin::md5_of_etag(object->state.etag)}, {})) return true;
    if (++tried == kMaxEtagSamples) break;
  }
  return false;
}

}  // namespace

ObjectList with_weak_checksums(ObjectList objects, const origin::Listing& listing) {
  std::shared_ptr<std::vector<FileId>> ids;  // copied at the first change
  for (std::size_t i = 0; i < objects.ids->size(); ++i) {
    const origin::Object& object = listing.objects[i];
    if (object.checksum == Checksum() || (*objects.ids)[i].checksum != Checksum()) continue;

    if (!ids) ids = std::make_shared<std::vector<FileId>>(*objects.ids);
    (*ids)[i].checksum = object.checksum;
    (*ids)[i].modified = std::max(object.modified, object.updated);
  }

  if (ids) objects.ids = ids;
  return objects;
}

FileIds with_stated_checksums(origin::Client& client, const origin::Listing& listing,
                              std::vector<FileId> ids, const Bitfield& which,
                              const origin::ListOptions& options, bool& are_certain) {
  std::atomic<bool> has_guess = false;
  for_each_index(
      origin::kObjectStoreConnections, listing.checksums ? which.size() : 0, [&](std::size_t i) {
        const origin::Object& object = listing.objects[i];
        if (!which.test(static_cast<ChunkIndex>(i)) || object.has_digest() ||
            object.md5 != Checksum())
          return true;
        const auto stated =
            listing.checksums->find(client, listing.request_for(object), object, options);
        const bool is_stated = stated && stated->checksum != Checksum();
        const bool is_whole = ids[i].checksum.parts == 0;
        // An encrypted object loses its ETag here.
        if (is_stated || (is_whole && stated)) ids[i].checksum = stated->checksum;
        if (is_stated ? !detects_damage(*stated) : is_whole) has_guess = true;
        return ids[i].checksum != Checksum() &&
               (stated || stated.error().cause == Cause::kSourceChanged);
      });
  are_certain = !has_guess;
  return std::make_shared<const std::vector<FileId>>(std::move(ids));
}

bool is_verifiable(const UrlSource& source, const PartPatterns& part) {
  origin::Client client;
  const auto listed = list_url(client, source, part, {.checks_access = false});
  if (!listed) return false;
  const origin::Listing& listing = listed->listing;
  std::atomic<bool> has_all = true;
  for_each_index(origin::kObjectStoreConnections, listing.objects.size(), [&](std::size_t i) {
    if (listing.objects[i].bytes() == 0) return true;
    const auto best = best_checksum(client, listing, listing.objects[i]);
    if (!best || !detects_damage(*best)) has_all = false;
    return has_all.load();
  });
  return has_all;
}

void compare_checksums(const UrlSource& source, const PartPatterns& part, UpdatePlan& plan) {
  origin::Client client;
  const auto listed = list_url(client, source, part, {.checks_access = false});
  if (!listed) return;
  std::map<std::string, const origin::Object*> objects;
  for (const origin::Object& object : listed->listing.objects)
    objects[local_path(object.path)] = &object;
  const std::vector<Entry>& entries = plan.manifest().entries;
  const bool trusts_etags = has_md5_etags(listed->listing, plan);
  for_each_index(origin::kObjectStoreConnections, entries.size(), [&](std::size_t i) {
    const auto object = objects.find(entries[i].path);
    if (plan.change_of(i) != Change::kUndecided || object == objects.end()) return true;
    auto stated = best_checksum(client, listed->listing, *object->second);
    if (!stated && stated.error().code == ErrorCode::kUnreachable) return false;
    if (stated && trusts_etags && stated->etag_md5 != Checksum()) *stated = {stated->etag_md5};
    if (!stated || !may_decide(*stated)) return true;

    const auto found =
        checksum_of(try_open_beneath(plan.root().get(), plan.path_of(i), O_RDONLY, 0),
                    {stated->checksum.kind, entries[i].size_bytes, stated->part_bytes}, {});
    const auto verdict =
        found ? judge_existing_file(*stated, *found) : origin::Verdict::kUnverified;
    if (verdict != origin::Verdict::kUnverified)
      plan.decide_file(i, verdict == origin::Verdict::kMatch);
    return true;
  });
}

void compare_versions(UpdatePlan& plan) {
  const auto& copy = plan.placement().url_copy;
  if (!copy) return;

  const std::vector<Entry>& entries = plan.manifest().entries;
  const FileIds ids = copy->ids_in(plan.manifest());
  for_each_index(0, entries.size(), [&](std::size_t i) {
    if (plan.change_of(i) != Change::kUndecided || !copy->has_other_version(entries[i]))
      return true;

    const Opened file = try_open_beneath(plan.root().get(), plan.path_of(i), O_RDONLY, 0);
    plan.decide_file(i, has_checksum(file, {.checksum = (*ids)[i].checksum}, {}));
    return true;
  });
}

}  // namespace p2p::engine
