#include "agent/requests.h"

#include "agent/fetch_json.h"
#include "agent/private_service.h"
#include "agent/running_images_request.h"
#include "base/json.h"
#include "base/too_old.h"
#include "base/version.h"
#include "crypto/digest.h"

namespace p2p::agent {
namespace {

// The first part of a request that is not among these: its op, or a key. Empty: all is.
std::string first_unknown(const nlohmann::json& request, const Requests& requests) {
  const std::string op = request.at("op").get<std::string>();
  const auto known = requests.find(op);
  if (known == requests.end()) return op;
  for (const auto& [key, value] : request.items())
    if (key != "op" && !known->second.contains(key)) return key;
  return "";
}

std::set<std::string> keys_of(auto request) {
  JsonKeys keys;
  json_fields(keys, request);
  return keys.keys;
}

template <typename... Kinds>
Requests requests_of() {
  return {{Kinds::kOp, keys_of(Kinds())}...};
}

}  // namespace

Status check_command_version(const nlohmann::json& request) {
  // Every supported command sends these keys, and 0.8.0 lacks the first. The status is not enough:
  // the first release asks for none.
  for (const auto& [op, key] : {std::pair("status", "version"),
                                {"fetch", "tell_open"},
                                {"seed", "tell_refused"},
                                {"pin", "owner"},
                                {"unpin", "owner"}})
    if (request.at("op") == op && !request.contains(key))
      return too_old_error("this command", ErrorCode::kUsage);
  return {};
}

Requests own_requests() {
  Requests requests =
      requests_of<StatusRequest, FetchRequest, ReadRequest, SupplyRequest, TargetRequest,
                  SeedPathsRequest, ListRequest, FindRequest, LinkRequest, PinRequest, UnpinRequest,
                  RemoveRequest, GcRequest, CopyInRequest, VerifyRequest, SuspectsRequest,
                  GrantRequest, RevokeRequest, RevocationsRequest, NameRequest, ReplicateRequest,
                  ReplicasRequest, HostsRequest, DrainRequest, HolderStatusRequest, DoctorRequest,
                  MirrorStatusRequest, StoredImagesRequest, UploadRequest, StopRequest,
                  UpdatedRequest, PlacedRequest, PrivateTransferRequest, PrivateTargetRequest,
                  RunningImagesRequest>();
  for (const char* op : kQueryOps) requests[op] = keys_of(QueryRequest{op});
  for (const char* op : {kImagesFetchOp, kImagesHoldOp}) requests[op] = keys_of(ImageRequest{op});
  // It has no effect, but a command of 0.9.0 seeds only through an agent that lists it.
  requests["seed"].insert("tell_uploads");
  return requests;
}

const std::string& own_requests_tag() {
  static const std::string tag =
      chunk_digest(bytes_of(json_line(own_requests()) + kProgramVersion)).hex();
  return tag;
}

Status check_understood(const nlohmann::json& request, const Requests& known) {
  const std::string unknown = first_unknown(request, known);
  if (unknown.empty()) return {};
  return usage_error(Cause::kUnsupported,
                     "the agent on this host runs an older version of p2p that does not support '",
                     unknown, "'; restart it with this version");
}

}  // namespace p2p::agent
