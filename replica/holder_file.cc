#include "replica/holder_file.h"

#include "base/canonical_msgpack.h"
#include "content/checked_record.h"

namespace p2p::replica {
namespace {

constexpr RecordKind kHolderFile{"replica file", {'p', '2', 'p', 'r'}, 1, "not a replica file"};
constexpr Digest kNoSubject{};
constexpr std::size_t kUsualStoredBytes = 200;
constexpr std::uint32_t kStoredElements = 2;

}  // namespace

// A checked record around canonical msgpack: [[request, is_held]...].
Bytes encode_holder_file(const std::vector<StoredRequest>& stored) {
  Bytes body;
  CanonicalWriter writer(body, (1 + stored.size()) * kUsualStoredBytes);
  writer.array(static_cast<std::uint32_t>(stored.size()));
  for (const StoredRequest& each : stored) {
    writer.array(kStoredElements);
    writer.bin(each.request->encode());
    writer.boolean(each.is_held);
  }
  writer.finish();
  return wrap_record(kHolderFile, kNoSubject.view(), body);
}

Result<std::vector<StoredRequest>> decode_holder_file(ByteView bytes) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kHolderFile, kNoSubject.view(), bytes));
  CanonicalReader reader(body);
  std::vector<StoredRequest> stored;
  const std::uint32_t count = reader.array(UINT32_MAX, "requests");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i) {
    reader.tuple(kStoredElements, "request");
    P2P_ASSIGN(Request request, Request::decode(reader.bin(kMaxRequestBytes, "request")));
    stored.push_back(
        {std::make_shared<const Request>(std::move(request)), reader.boolean("is_held")});
  }
  P2P_TRY(reader.finish("replica file"));
  return stored;
}

}  // namespace p2p::replica
