#include "tools/p2p/operator_keys.h"

#include <unistd.h>

#include <set>

#include "base/hex_id.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/state_folder.h"
#include "release/publisher_key.h"
#include "tools/p2p/host_setup.h"

namespace p2p::cli {
namespace {

Result<Secret> user_signer() {
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder());
  const std::filesystem::path path = folder / "request.key";
  if (std::error_code failure; !std::filesystem::exists(path, failure))
    if (const Status made = write_private_file(path, Secret::random().reveal(), Replace::kNo);
        !made && made.error().code != ErrorCode::kExists)
      return made.error();
  const auto text = read_whole_file(path, kMaxKeyFileBytes);
  auto key = text ? Secret::parse(*text) : text.error();
  if (!key) net::log_warn("cannot sign with " + path.string() + ": " + key.error().message);
  return key;
}

}  // namespace

void add_operators_option(CommandSpec& command, std::vector<std::string>& ids) {
  add_list_option(command, "--operators", ids,
                  "Only these keys may weaken the replica requests of others, purge, or retire a "
                  "host. `p2p keys list FILE` prints a key's id")
      ->transform([](const std::string& text) {
        return id_of_hex<SignerId>(text) ? "" : "an operator's id has 64 hexadecimal digits";
      })
      ->type_name("ID")
      ->group(FlagGroup::kReplicas);
}

Result<replica::Operators> operators_of(const std::vector<std::string>& ids, bool has_cluster_key) {
  std::set<SignerId> keys;
  for (const std::string& id : ids) keys.insert(id_of_hex<SignerId>(id).value_or(SignerId()));
  if (keys.size() > replica::kMaxOperators)
    return usage_error("--operators: at most ", replica::kMaxOperators, " are allowed");
  if (!keys.empty() && !has_cluster_key) return usage_error("--operators: needs a --cluster-key");
  return replica::Operators(keys.begin(), keys.end());
}

void add_operator_key_option(CommandSpec& command, NetworkOptions& options) {
  add_file_option(command, "--operator-key", options.operator_key,
                  "In a cluster with operators, sign with this key from `p2p keygen --publisher`; "
                  "by default that of `p2p init`, or else this user's own")
      ->group(FlagGroup::kReplicas);
}

Status set_signers(agent::ReplicateRequest& order, const NetworkOptions& options) {
  const auto set = [&](const Secret& signer, const std::optional<Secret>& own) {
    order.signer = signer.reveal();
    if (own) order.own_signer = own->reveal();
    return Status();
  };
  if (options.signer) return set(*options.signer, options.own_signer);
  std::filesystem::path path = options.operator_key;
  if (const auto folder = joined_folder();
      path.empty() && folder && access((*folder / kOperatorKeyName).c_str(), R_OK) == 0)
    path = *folder / kOperatorKeyName;
  if (!path.empty()) {
    P2P_ASSIGN(const auto key, release::PublisherKey::read(path));
    return set(key.replica_signer(), key.own_signer());
  }
  // Only a cluster with operators needs it, and that explains a refusal.
  const Result<Secret> own = user_signer();
  if (!own) net::log_debug("the request is not signed: " + own.error().message);
  return own ? set(*own, std::nullopt) : Status();
}

}  // namespace p2p::cli
