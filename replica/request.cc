#include "replica/request.h"

#include <tuple>

#include "absl/strings/str_cat.h"
#include "base/field_codec.h"
#include "base/limits.h"
#include "base/zone.h"
#include "content/link.h"
#include "crypto/digest.h"

namespace p2p::replica {
namespace {

constexpr std::uint32_t kRequestElements = 11;
constexpr std::uint32_t kContentItemElements = 2;
constexpr std::uint32_t kBlobItemElements = 6;
constexpr std::size_t kMinIdDigits = 4;
constexpr std::size_t kUsualRequestBytes = 256;
constexpr std::uint64_t kMaxItemBytes = std::uint64_t{kMaxChunks} * kMaxChunkBytes;
// Leaves space to increment a version, and to compute with a time.
constexpr std::uint64_t kMaxVersion = std::uint64_t{1} << 62;
constexpr std::uint64_t kMaxExpiry = std::uint64_t{1} << 40;

void write_item(CanonicalWriter& writer, const Item& item) {
  writer.array(item.blob ? kBlobItemElements : kContentItemElements);
  writer.bin(item.blob ? item.blob->digest.view() : item.content.view());
  writer.uint(item.bytes);
  if (!item.blob) return;
  writer.uint(static_cast<std::uint8_t>(item.blob->kind));
  writer.boolean(item.blob->is_folder);
  writer.str(item.blob->file_name);
  writer.bin(item.blob->fingerprint ? item.blob->fingerprint->view() : ByteView());
}

Item read_item(CanonicalReader& reader) {
  const std::uint32_t elements = reader.array(kMaxMessageElements, "item");
  Item item;
  item.content = read_id<ContentId>(reader, "content");
  item.bytes = reader.uint(kMaxItemBytes, "bytes");
  if (elements == kContentItemElements) return item;
  if (elements < kBlobItemElements) reader.fail("item", "too few elements");
  Item::Blob& blob = item.blob.emplace(Item::Blob());
  blob.digest = Sha256{item.content.bytes};
  blob.kind =
      static_cast<BlobKind>(reader.uint(static_cast<std::uint8_t>(BlobKind::kListing), "kind"));
  blob.is_folder = reader.boolean("is_folder");
  blob.file_name = reader.str(kMaxFileNameBytes, "file_name");
  const ByteView fingerprint = reader.bin(ContentId::kSize, "fingerprint");
  blob.fingerprint = ContentId::from_bytes(fingerprint);
  const bool is_sha256 = blob.kind == BlobKind::kOpen || blob.kind == BlobKind::kClosed;
  if (is_sha256 ? !fingerprint.empty() || blob.is_folder : !blob.fingerprint)
    reader.fail("fingerprint", "does not fit the kind of blob");
  if (elements > kBlobItemElements) reader.skip(elements - kBlobItemElements, "item");
  item.content = blob_id(blob.digest, blob.kind);
  return item;
}

bool can_be_fetched(const Request& request) {
  if (request.items.empty()) return false;
  if (request.link.empty())
    return std::ranges::all_of(request.items,
                               [](const Item& item) { return item.blob.has_value(); });
  const auto link = Link::parse(request.link);
  const Item& item = request.items.front();
  return link && request.items.size() == 1 && !item.blob && link->content == item.content;
}

}  // namespace

std::uint64_t Request::bytes() const {
  std::uint64_t sum = 0;
  for (const Item& item : items) sum += item.bytes;
  return sum;
}

std::optional<ContentId> Request::content() const {
  if (items.size() != 1 || items.front().blob) return std::nullopt;
  return items.front().content;
}

std::string Request::owner_text() const {
  if (!owner.empty()) return owner;
  return content() && id != request_id(*content()) ? "a name" : "operator";
}

bool Request::matches(const std::string& text) const {
  return name == text ||
         (text.size() >= kMinIdDigits &&
          (id.hex().starts_with(text) || (content() && content()->hex().starts_with(text))));
}

bool Request::operator==(const Request& other) const {
  const auto fields = [](const Request& each) {
    return std::tie(each.id, each.version, each.copies, each.zone, each.expires, each.purges,
                    each.name, each.link, each.items, each.is_image, each.resolved);
  };
  return fields(*this) == fields(other);
}

bool Request::supersedes(const Request& other) const {
  if (version != other.version) return version > other.version;
  const auto without_owner = [](Request request) {
    request.owner.clear();
    return request.encode();
  };
  return *this != other && without_owner(*this) > without_owner(other);
}

Request Request::withdrawn() const {
  return {.id = id,
          .version = version + 1,
          .name = name,
          .items = items,
          .is_image = is_image,
          .owner = owner};
}

// Canonical msgpack: [id, version, copies, zone, expires, purges, name, link, [item...], is_image,
// resolved, owner unless it is empty]. An item is [content, bytes] or [digest, bytes, kind,
// is_folder, file_name, fingerprint or empty].
Bytes Request::encode() const {
  Bytes encoded;
  CanonicalWriter writer(encoded, kUsualRequestBytes);
  writer.array(kRequestElements + !owner.empty());
  writer.bin(id.view());
  writer.uint(version);
  writer.uint(copies);
  writer.str(zone);
  writer.uint(static_cast<std::uint64_t>(expires));
  writer.boolean(purges);
  writer.str(name);
  writer.str(link);
  writer.array(static_cast<std::uint32_t>(items.size()));
  for (const Item& item : items) write_item(writer, item);
  writer.boolean(is_image);
  writer.uint(static_cast<std::uint64_t>(resolved));
  if (!owner.empty()) writer.str(owner);
  writer.finish();
  return encoded;
}

Result<Request> Request::decode(ByteView bytes) {
  if (bytes.size() > kMaxRequestBytes)
    return Error{ErrorCode::kLimit,
                 absl::StrCat("a replica request has at most ", kMaxRequestBytes, " bytes")};
  CanonicalReader reader(bytes);
  Request request;
  const std::uint32_t elements = reader.array(kMaxMessageElements, "request");
  if (elements < kRequestElements) reader.fail("request", "too few elements");
  request.id = read_id<RequestId>(reader, "id");
  request.version = reader.uint(kMaxVersion, "version");
  request.copies = static_cast<std::uint32_t>(reader.uint(kAllHosts, "copies"));
  if (request.copies > kMaxCopies && !request.is_for_all()) reader.fail("copies", "too many");
  request.zone = reader.str(kMaxZoneBytes, "zone");
  if (!is_zone(request.zone)) reader.fail("zone", "not printable ASCII without spaces");
  request.expires = static_cast<std::int64_t>(reader.uint(kMaxExpiry, "expires"));
  request.purges = reader.boolean("purges");
  request.name = reader.str(kMaxRequestNameBytes, "name");
  request.link = reader.str(kMaxLinkBytes, "link");
  const std::uint32_t count = reader.array(kMaxItems, "items");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i)
    request.items.push_back(read_item(reader));
  request.is_image = reader.boolean("is_image");
  request.resolved = static_cast<std::int64_t>(reader.uint(kMaxExpiry, "resolved"));
  if (elements > kRequestElements) {
    request.owner = reader.str(kMaxOwnerBytes, "owner");
    reader.skip(elements - kRequestElements - 1, "request");
  }
  if (!request.is_withdrawn() && (request.purges || !can_be_fetched(request)))
    reader.fail("items", "do not fit the request");
  P2P_TRY(reader.finish("replica request"));
  return request;
}

RequestId request_id(const ContentId& content) { return {content.bytes}; }

RequestId request_id(const ContentId& content, std::string_view owner_key) {
  Hasher hasher = Hasher::derive("p2p 1 replica reference");
  hasher.update(content.view());
  hasher.update(bytes_of(owner_key));
  return {hasher.finish().bytes};
}

RequestId request_id(std::string_view name) {
  Hasher hasher = Hasher::derive("p2p 1 replica request");
  hasher.update(bytes_of(name));
  return {hasher.finish().bytes};
}

}  // namespace p2p::replica
