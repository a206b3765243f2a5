#include "replica/authority.h"

#include "base/fields.h"
#include "crypto/digest.h"
#include "replica/imports.h"

namespace p2p::replica {
namespace {

Digest signed_digest(Request request, const RequestId& base) {
  request.owner.clear();
  request.seal.reset();
  return Hasher::derive("p2p 1 replica signature")
      .update(base.view())
      .update(request.encode())
      .finish();
}

Digest signed_digest(const Query& query, std::int64_t unix_time) {
  Hasher hasher = Hasher::derive("p2p 1 retire signature");
  hasher.update(FieldWriter::encode([&](FieldWriter& fields) {
    fields.text(query.text, 0, "");
    fields.text(query.address, 0, "");
    fields.numbers("", unix_time);
  }));
  return hasher.finish();
}

}  // namespace

RequestId request_id(const RequestId& base, const SignerId& maker) {
  return {Hasher::derive("p2p 1 replica maker")
              .update(base.view())
              .update(maker.view())
              .finish()
              .bytes};
}

Request sign_request(Request request, const RequestId& base, const Signer& signer) {
  request.seal = {base, signer.id(), signer.sign(signed_digest(request, base).view())};
  return request;
}

void sign_retire_order(Query& query, const Signer& signer, std::int64_t unix_time) {
  query.seal = {unix_time, signer.id(), signer.sign(signed_digest(query, unix_time).view())};
}

bool expires_earlier(const Request& next, const Request& before) {
  return next.expires != 0 && (before.expires == 0 || next.expires < before.expires);
}

bool weakens(const Request& next, const Request& before) {
  if (before.is_withdrawn()) return false;
  return next.copies < before.copies || next.zone != before.zone || next.items != before.items ||
         expires_earlier(next, before);
}

bool Authority::is_authorized(const Request& request) const {
  if (operators_.empty()) return true;
  const auto& seal = request.seal;
  if (!seal) return false;

  // A purge evicts everybody's copies.
  const bool may_sign = is_operator(seal->signer) ||
                        (!request.purges && request.id == request_id(seal->base, seal->signer));
  return may_sign &&
         is_signed_by(seal->signer, signed_digest(request, seal->base).view(), seal->signature);
}

bool Authority::admits(const Request& request, std::int64_t unix_time) const {
  if (!request.purges &&
      request.rank() <= kMaxOpenRank + 1000 * static_cast<std::uint64_t>(unix_time))
    return true;
  return is_authorized(request) && (operators_.empty() || is_operator(request.seal->signer));
}

bool Authority::may_follow(const Request& later, const Request& earlier,
                           std::int64_t unix_time) const {
  const bool has_expired = earlier.expires != 0 && earlier.expires <= unix_time;
  // Any unsigned version would keep the tag of an import from resolving.
  const bool needs_signature =
      weakens(later, earlier) || (is_import(earlier) && !earlier.is_withdrawn());
  return admits(later, unix_time) && (has_expired || !needs_signature || is_authorized(later));
}

bool Authority::replaces(const Request& next, const Request& known, std::int64_t unix_time) const {
  if (next.supersedes(known)) return may_follow(next, known, unix_time);
  return next != known && !next.purges && !weakens(next, known) &&
         !may_follow(known, next, unix_time);
}

bool Authority::completes(const Request& next, const Request& known) const {
  if (next != known) return false;
  if (next.seal == known.seal) return known.owner.empty();
  return next.seal && is_authorized(next);
}

bool Authority::may_retire(const Query& query, std::int64_t unix_time) const {
  if (operators_.empty()) return true;
  const auto& seal = query.seal;
  if (!seal || !is_operator(seal->signer)) return false;

  const bool is_fresh = std::abs(seal->unix_time - unix_time) <= kRetireOrderSeconds;
  return is_fresh &&
         is_signed_by(seal->signer, signed_digest(query, seal->unix_time).view(), seal->signature);
}

std::string Authority::signer_text(const Request& request) const {
  if (operators_.empty() || !request.seal || !is_authorized(request)) return "";
  return (is_operator(request.seal->signer) ? ", signed by operator " : ", signed by its maker ") +
         request.seal->signer.short_hex();
}

}  // namespace p2p::replica
