#include "engine/url/sync/saved_listing.h"

#include <utility>

#include "base/hex_id.h"
#include "content/checked_record.h"
#include "content/object_list.h"
#include "crypto/digest.h"
#include "engine/cache/cache.h"
#include "engine/url/sync/listed_objects.h"
#include "os/private_file.h"
#include "os/state_file.h"

namespace p2p::engine {
namespace {

constexpr RecordKind kListingRecord{
    "listing of a mount", {'p', '2', 'p', 'l'}, 1, "of another location"};

std::filesystem::path listing_path(const Catalog& catalog, const ContentId& content) {
  return catalog.folder() / "listings" / content.hex();
}

// An entry without data is removed when the engine stops, so its listing must outlast it.
void remove_orphaned_listings(const Catalog& catalog) {
  const auto oldest = std::filesystem::file_time_type::clock::now() - kSavedListingTime;
  std::error_code failure, ignored;
  for (std::filesystem::directory_iterator each(listing_path(catalog, {}).parent_path(), failure),
       end;
       !failure && each != end; each.increment(failure)) {
    const auto id = id_of_hex<ContentId>(each->path().filename().string());
    const bool has_entry = id && may_exist(catalog.manifest_path(*id).parent_path());
    if (!has_entry && each->last_write_time(ignored) < oldest)
      std::filesystem::remove(each->path(), ignored);
  }
}

}  // namespace

void save_listing(Cache& cache, const ContentId& content,
                  std::shared_ptr<const origin::Listing> listing) {
  if (!listing || !listing->bucket) return;
  cache.change([content, listing = std::move(listing)](const Catalog& catalog) -> Status {
    const Bytes record =
        wrap_record(kListingRecord, chunk_digest(bytes_of(listing->location)).view(),
                    encode_listed_objects(listing->objects));
    remove_orphaned_listings(catalog);
    P2P_TRY(make_folder(listing_path(catalog, content).parent_path(), 0700));
    return write_private_file(listing_path(catalog, content), std::string(text_of(record)),
                              Replace::kYes);
  });
}

Status load_listing(const Catalog& catalog, const ContentId& content, origin::Listing& listing) {
  P2P_ASSIGN(const auto record,
             read_state_file(listing_path(catalog, content), kMaxObjectListBytes));
  if (!record) return {};

  P2P_ASSIGN(const ByteView body,
             unwrap_record(kListingRecord, chunk_digest(bytes_of(listing.location)).view(),
                           bytes_of(*record)));
  P2P_ASSIGN(listing.objects, decode_listed_objects(body));
  return {};
}

}  // namespace p2p::engine
