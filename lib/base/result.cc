#include "base/result.h"

#include <cerrno>

namespace p2p {
namespace {

constexpr std::pair<Cause, std::string_view> kCauseNames[] = {
    {Cause::kNotFound, "not_found"},
    {Cause::kInUse, "in_use"},
    {Cause::kPermissionDenied, "permission_denied"},
    {Cause::kReadOnly, "read_only"},
    {Cause::kOutOfResources, "out_of_resources"},
    {Cause::kUnsupported, "unsupported"},
    {Cause::kNoAgent, "no_agent"},
    {Cause::kTimeout, "timeout"},
    {Cause::kDns, "dns"},
    {Cause::kConnectionRefused, "connection_refused"},
    {Cause::kConnectionLost, "connection_lost"},
    {Cause::kProxy, "proxy"},
    {Cause::kCertificate, "certificate"},
    {Cause::kServerBusy, "server_busy"},
    {Cause::kSourceChanged, "source_changed"},
    {Cause::kListingOutdated, "listing_outdated"},
};

constexpr std::pair<Side, std::string_view> kSideNames[] = {
    {Side::kSource, "source"},
    {Side::kStore, "store"},
    {Side::kTarget, "target"},
    {Side::kAgent, "agent"},
};

std::string_view name_in_table(const auto& table, auto value) {
  for (const auto& [known, name] : table)
    if (known == value) return name;
  return {};
}

template <typename Enum>
Enum value_in_table(const auto& table, std::string_view name) {
  for (const auto& [value, known] : table)
    if (known == name) return value;
  return Enum::kUnknown;
}

}  // namespace

std::string_view cause_name(Cause cause) { return name_in_table(kCauseNames, cause); }
Cause parse_cause(std::string_view name) { return value_in_table<Cause>(kCauseNames, name); }

std::string_view side_name(Side side) { return name_in_table(kSideNames, side); }
Side parse_side(std::string_view name) { return value_in_table<Side>(kSideNames, name); }

Error Error::on(Side where) const {
  return {code, message, cause, side == Side::kUnknown ? where : side};
}

Status::Result(const Error& error) : failed_(true), error_(error) {}
Status::Result(Error&& error) noexcept : failed_(true), error_(std::move(error)) {}

Status::Result(const Result& other) : failed_(other.failed_) {
  if (failed_) new (&error_) Error(other.error_);
}

Status::Result(Result&& other) noexcept : failed_(other.failed_) {
  if (failed_) new (&error_) Error(std::move(other.error_));
}

Status& Status::operator=(Result other) noexcept {
  if (failed_) clear();
  failed_ = other.failed_;
  if (failed_) new (&error_) Error(std::move(other.error_));
  return *this;
}

const Error& Status::error() const& { return P2P_CHECK(failed_), error_; }
Error&& Status::error() && { return P2P_CHECK(failed_), std::move(error_); }

void Status::clear() noexcept {
  error_.~Error();
  failed_ = false;
}

Cause cause_of_errno(int number) {
  switch (number) {
    case ENOENT:
      return Cause::kNotFound;
    case EBUSY:
    case ETXTBSY:
    case EADDRINUSE:
      return Cause::kInUse;
    case EACCES:
    case EPERM:
      return Cause::kPermissionDenied;
    case EROFS:
      return Cause::kReadOnly;
    case EMFILE:
    case ENFILE:
    case ENOMEM:
      return Cause::kOutOfResources;
    case ENOSYS:
    case EOPNOTSUPP:
      return Cause::kUnsupported;
    case ETIMEDOUT:
      return Cause::kTimeout;
    case ECONNREFUSED:
      return Cause::kConnectionRefused;
    case ECONNRESET:
    case EPIPE:
      return Cause::kConnectionLost;
    default:
      return Cause::kUnknown;
  }
}

}  // namespace p2p
