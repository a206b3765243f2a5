// Authority: decides which version of a request counts. Planners and holders each apply it.
//
// Without operators, the higher version wins. With them, a version that weakens the one before must
// be signed by an operator, or by the key from which the request's id is derived. Each other maker
// thus has a request of its own, and a signature can be checked without any history.
#pragma once

#include <algorithm>

#include "replica/messages.h"

namespace p2p::replica {

// A signed order to retire a host is accepted for this long before and after its time.
inline constexpr std::int64_t kRetireOrderSeconds = 600;
// Only operators may exceed this rank plus the Unix time in milliseconds, so they can follow every
// version. The limit rises with time, so that a request's maker can too.
inline constexpr std::uint64_t kMaxOpenRank = Request::kMaxRank - (std::uint64_t{1} << 44);

// The id of a request that `maker`, who is no operator, makes in place of the request `base`.
RequestId request_id(const RequestId& base, const SignerId& maker);
Request sign_request(Request request, const RequestId& base, const Signer& signer);
void sign_retire_order(Query& query, const Signer& signer, std::int64_t unix_time);

// An expiry of 0 means never.
bool expires_earlier(const Request& next, const Request& before);
// Fewer copies, an earlier expiry, another zone or other data.
bool weakens(const Request& next, const Request& before);

class Authority {
 public:
  explicit Authority(Operators operators = {}) : operators_(std::move(operators)) {}

  const Operators& operators() const { return operators_; }
  bool is_operator(const SignerId& key) const { return std::ranges::count(operators_, key) > 0; }

  // Whether its signature lets it weaken any earlier version.
  bool is_authorized(const Request& request) const;
  // Whether it may stand without an earlier version.
  bool admits(const Request& request, std::int64_t unix_time) const;
  // An earlier version replaces one that had no right to follow it: a host that lacked the request
  // could not tell. At most one of two versions replaces the other.
  bool replaces(const Request& next, const Request& known, std::int64_t unix_time) const;
  // Whether `next` is the same version, with an owner or a signature that `known` has lost.
  bool completes(const Request& next, const Request& known) const;
  bool may_retire(const Query& query, std::int64_t unix_time) const;
  // For the log: ", signed by operator 5be1c07a", or empty.
  std::string signer_text(const Request& request) const;

 private:
  bool may_follow(const Request& later, const Request& earlier, std::int64_t unix_time) const;

  Operators operators_;
};

}  // namespace p2p::replica
