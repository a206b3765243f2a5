// Request: one owner's reference to some data, of which the cluster keeps copies. Planners and
// agents pass requests on to each other, and the highest version of an id wins. A request names no
// URL, and no credentials of an origin.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/blob.h"
#include "crypto/signature.h"

namespace p2p {
class FieldReader;
class FieldWriter;
}  // namespace p2p

namespace p2p::replica {

using RequestId = Id<struct RequestIdTag>;

inline constexpr std::uint32_t kAllHosts = UINT32_MAX;
inline constexpr std::uint32_t kMaxCopies = 1000;
// Container runtimes accept about 127 layers.
inline constexpr std::size_t kMaxItems = 512;
inline constexpr std::size_t kMaxRequestNameBytes = 1024;
inline constexpr std::size_t kMaxOwnerBytes = 400;
inline constexpr std::size_t kMaxFileNameBytes = 255;
inline constexpr std::size_t kMaxRequestBytes = 48 * 1024;
inline constexpr std::size_t kMaxRequests = 20'000;
// Ends the errors for a limit on the number of requests.
inline constexpr char kHowToWithdraw[] =
    "find unneeded ones in `p2p replicas`, and withdraw each with `p2p replicate ID --copies 0`";
// A withdrawal is a request for no copies. It keeps a host that was off from reviving the request,
// until this many later withdrawals have replaced it.
inline constexpr std::size_t kMaxWithdrawals = 10'000;

// One entry of an agent's store.
struct Item {
  struct Blob {
    Sha256 digest;
    BlobKind kind = BlobKind::kOpen;
    bool is_folder = false;
    std::string file_name = {};
    // Identifies the files and their bytes where `digest` is not the SHA-256 of the data.
    std::optional<ContentId> fingerprint = std::nullopt;
    bool operator==(const Blob&) const = default;
  };

  ContentId content;  // the blob_id() of a blob
  std::uint64_t bytes = 0;
  std::optional<Blob> blob = std::nullopt;
  bool operator==(const Item&) const = default;
};

struct Request {
  RequestId id;
  std::uint64_t version = 0;  // at least the planner's Unix time in milliseconds
  std::uint32_t copies = 0;   // or kAllHosts
  std::string zone = {};      // empty: any
  std::int64_t expires = 0;   // Unix time; 0: never
  bool purges = false;        // a withdrawal that also evicts the data
  std::string name = {};
  std::string link = {};  // of the only item, unless that is a blob; it may have a secret
  // Every holder keeps all of them. The first item of an image is the manifest that its name
  // stands for.
  std::vector<Item> items = {};
  bool is_image = false;
  // The Unix time at which an image's name resolved to these items. A stored request for a
  // content may have 1 here, which is signed but has no effect.
  std::int64_t resolved = 0;
  // For display. Empty if an earlier version made the request: for the operator, or before 0.3.0
  // for a name. Comparisons ignore it.
  std::string owner = {};
  // In a cluster with operators; see replica/authority.h. Comparisons ignore it too.
  struct Seal {
    RequestId base;  // the id that the request would have if an operator had made it
    SignerId signer;
    Signature signature;
    bool operator==(const Seal&) const = default;
  };
  std::optional<Seal> seal = std::nullopt;

  const RequestId& base() const { return seal ? seal->base : id; }
  bool is_withdrawn() const { return copies == 0; }
  bool is_for_all() const { return copies == kAllHosts; }
  std::uint64_t bytes() const;
  // Set if the data is the content of a link, which may have a request of each owner.
  std::optional<ContentId> content() const;
  std::string owner_text() const;
  // For the log: "build (5be1c07a)".
  std::string title() const { return name + " (" + id.short_hex() + ")"; }
  // Whether `text` is its name, or a prefix of its id, its base or its content's id.
  bool matches(const std::string& text) const;
  // Hardly any version could follow a higher one, so those rank lowest.
  static constexpr std::uint64_t kMaxRank = (std::uint64_t{1} << 62) - (std::uint64_t{1} << 32);
  std::uint64_t rank() const { return version > kMaxRank ? 0 : version; }
  // A total order on the requests of one id.
  bool supersedes(const Request& other) const;
  // The withdrawal that directly follows this version.
  Request withdrawn() const;

  Bytes encode() const;
  static Result<Request> decode(ByteView bytes);  // errors: kMalformed, kLimit
  bool operator==(const Request& other) const;
};
using RequestPtr = std::shared_ptr<const Request>;

// A request inside a message or a file.
void request_field(FieldWriter& fields, const RequestPtr& request);
void request_field(FieldReader& fields, RequestPtr& request);

// The operator's request for a link has the id of its content.
RequestId request_id(const ContentId& content);
// `owner_key` identifies any other owner.
RequestId request_id(const ContentId& content, std::string_view owner_key);
// A URL or an image keeps its id when its data changes, so a new request replaces the old one.
RequestId request_id(std::string_view name);

}  // namespace p2p::replica
