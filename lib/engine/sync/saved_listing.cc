#include "engine/sync/saved_listing.h"

#include <utility>

#include "base/fields.h"
#include "base/hex_id.h"
#include "content/checked_record.h"
#include "content/object_list.h"
#include "crypto/digest.h"
#include "engine/cache/cache.h"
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

void listed_checksum_fields(auto& fields, auto& checksum) {
  fields.number(checksum.kind, Checksum::Kind::kCrc64Nvme, "kind");
  fields.bytes(checksum.value, Sha256::kSize, "checksum");
  fields.check(checksum.has_valid_length(), "checksum", "wrong length");
  fields.number(checksum.parts, UINT16_MAX, "parts");
}

void listed_objects_fields(auto& fields, auto& objects) {
  fields.list(objects, kMaxEntries, "objects", [&](auto& object) {
    if constexpr (requires { object.state.bytes.emplace(); }) object.state.bytes.emplace();
    fields.tuple("object", [&] {
      fields.bytes(object.path, SIZE_MAX, "path");
      fields.bytes(object.state.etag, SIZE_MAX, "etag");
      fields.numbers("size or time", *object.state.bytes, object.modified, object.updated);
      fields.flag(object.is_archived, "archived");
      listed_checksum_fields(fields, object.checksum);
      listed_checksum_fields(fields, object.md5);
    });
  });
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

Bytes encode_listed_objects(const std::vector<origin::Object>& objects) {
  return FieldWriter::encode([&](FieldWriter& fields) { listed_objects_fields(fields, objects); });
}

Result<std::vector<origin::Object>> decode_listed_objects(ByteView bytes) {
  std::vector<origin::Object> objects;
  P2P_TRY(FieldReader::decode(bytes, kListingRecord.name, [&](FieldReader& fields) {
    listed_objects_fields(fields, objects);
    fields.check(!objects.empty(), "objects", "there are none");
  }));
  return objects;
}

}  // namespace p2p::engine
