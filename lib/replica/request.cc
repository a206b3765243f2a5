#include "replica/request.h"

#include <tuple>
#include <utility>

#include "base/fields.h"
#include "base/limits.h"
#include "content/link.h"
#include "crypto/digest.h"
#include "replica/version_stamp.h"

namespace p2p::replica {
namespace {

constexpr std::size_t kMinIdDigits = 4;
constexpr std::uint64_t kMaxItemBytes = std::uint64_t{kMaxChunks} * kMaxChunkBytes;
// Leaves space to increment a version, and to compute with a time.
constexpr std::uint64_t kMaxVersion = std::uint64_t{1} << 62;
constexpr std::uint64_t kMaxExpiry = std::uint64_t{1} << 40;

// [content, bytes], or [digest, bytes, kind, is_folder, file_name, fingerprint or empty].
template <typename Fields>
void item_fields(Fields& fields, auto& item) {
  const bool is_blob = fields.has_more(3, item.blob.has_value());
  is_blob ? fields.id(fields.present(item.blob).digest, "digest")
          : fields.id(item.content, "content");
  fields.number(item.bytes, kMaxItemBytes, "bytes");
  if (!is_blob) return;
  auto& blob = *item.blob;
  fields.number(blob.kind, BlobKind::kListing, "kind");
  fields.flag(blob.is_folder, "is_folder");
  fields.text(blob.file_name, kMaxFileNameBytes, "file_name");
  optional_id_field(fields, blob.fingerprint, "fingerprint");
  const bool is_sha256 = blob.kind == BlobKind::kOpen || blob.kind == BlobKind::kClosed;
  fields.check(is_sha256 ? !blob.fingerprint && !blob.is_folder : blob.fingerprint.has_value(),
               "fingerprint", "does not fit the kind of blob");
  if constexpr (Fields::kReads) item.content = blob_id(blob.digest, blob.kind);
}

void request_fields(auto& fields, auto& request) {
  fields.id(request.id, "id");
  fields.number(request.version, kMaxVersion, "version");
  fields.number(request.copies, kAllHosts, "copies");
  fields.check(request.copies <= kMaxCopies || request.is_for_all(), "copies", "too many");
  zone_field(fields, request.zone);
  fields.number(request.expires, kMaxExpiry, "expires");
  fields.flag(request.purges, "purges");
  fields.text(request.name, kMaxRequestNameBytes, "name");
  fields.text(request.link, kMaxLinkBytes, "link");
  fields.list(request.items, kMaxItems, "items",
              [&](auto& item) { fields.record("item", [&] { item_fields(fields, item); }); });
  fields.flag(request.is_image, "is_image");
  fields.number(request.resolved, kMaxExpiry, "resolved");
  if (fields.has_more(1, !request.owner.empty() || request.seal))
    fields.text(request.owner, kMaxOwnerBytes, "owner");
  if (!fields.has_more(1, request.seal.has_value())) return;
  fields.record("seal", [&] {
    auto& seal = fields.present(request.seal);
    fields.id(seal.base, "base");
    fields.id(seal.signer, "signer");
    fields.id(seal.signature, "signature");
  });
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
  if (!owner.empty()) return std::string(without_stamp(owner));
  return content() && id != request_id(*content()) ? "a name" : "operator";
}

bool Request::matches(const std::string& text) const {
  if (name == text) return true;
  if (text.size() < kMinIdDigits) return false;
  return id.hex().starts_with(text) || base().hex().starts_with(text) ||
         (content() && content()->hex().starts_with(text));
}

bool Request::operator==(const Request& other) const {
  const auto fields = [](const Request& each) {
    return std::tie(each.id, each.version, each.copies, each.zone, each.expires, each.purges,
                    each.name, each.link, each.items, each.is_image, each.resolved);
  };
  return fields(*this) == fields(other);
}

bool Request::supersedes(const Request& other) const {
  if (rank() != other.rank()) return rank() > other.rank();
  const auto without_owner = [](Request request) {
    request.owner.clear();
    request.seal.reset();
    return request.encode();
  };
  return *this != other && without_owner(*this) > without_owner(other);
}

Request Request::withdrawn() const {
  return {.id = id,
          .version = rank() + 1,
          .name = name,
          .items = items,
          .is_image = is_image,
          .owner = owner};
}

Bytes Request::encode() const {
  return FieldWriter::encode(
      [&](FieldWriter& fields) { fields.record("", [&] { request_fields(fields, *this); }); });
}

Result<Request> Request::decode(ByteView bytes) {
  if (bytes.size() > kMaxRequestBytes)
    return limit_error("a replica request has at most ", kMaxRequestBytes, " bytes");
  Request request;
  P2P_TRY(FieldReader::decode(bytes, "replica request", [&](FieldReader& fields) {
    fields.record("request", [&] { request_fields(fields, request); });
    fields.check(request.is_withdrawn() || (!request.purges && can_be_fetched(request)), "items",
                 "do not fit the request");
  }));
  return request;
}

void request_field(FieldWriter& fields, const RequestPtr& request) {
  fields.bytes(request->encode(), kMaxRequestBytes, "request");
}

void request_field(FieldReader& fields, RequestPtr& request) {
  ByteView bytes;
  fields.bytes(bytes, kMaxRequestBytes, "request");
  auto decoded = Request::decode(bytes);
  if (!decoded) return fields.check(false, "request", decoded.error().message);
  request = std::make_shared<const Request>(*std::move(decoded));
}

RequestId request_id(const ContentId& content) { return {content.bytes}; }

RequestId request_id(const ContentId& content, std::string_view owner_key) {
  return {Hasher::derive("p2p 1 replica reference")
              .update(content.view())
              .update(bytes_of(owner_key))
              .finish()
              .bytes};
}

RequestId request_id(std::string_view name) {
  return {Hasher::derive("p2p 1 replica request").update(bytes_of(name)).finish().bytes};
}

}  // namespace p2p::replica
