// Result<T>: a value or an Error, with the names of C++23's std::expected. The one error type of
// p2p: it carries what failed, on which path or address, and what to do, up to the person who ran
// the command.
#pragma once

#include <new>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/check.h"

namespace p2p {

// What kind of failure it is; the command line maps each kind to its exit code
// (base/exit_code.h).
enum class ErrorCode {
  kUsage,        // the person asked for something that makes no sense
  kMalformed,    // bytes or text from outside that do not follow the format
  kLimit,        // a named limit was passed
  kUnreachable,  // no peer answered
  kRefused,      // the other side does not accept our secret
  kDiskFull,
  kExists,   // the target is already there, or another fetch is writing it
  kCorrupt,  // content that does not match its hashes, or a source that changed
  kInterrupted,
  kIo,  // a disk or socket said no
};

// Why it failed, where callers need more than the code. Set where the failure is first seen, and
// kept when its message is reworded.
enum class Cause {
  kUnknown,
  kNotFound,
  kInUse,
  kPermissionDenied,
  kReadOnly,
  kOutOfResources,  // file descriptors or memory
  kUnsupported,     // the other side is too old, or lacks the feature
  kNoAgent,
  kTimeout,
  kDns,
  kConnectionRefused,
  kConnectionLost,
  kProxy,
  kCertificate,
  kServerBusy,
  kSourceChanged,
  kListingOutdated,  // the same, but the engine expects a retry; see AttemptNotes
};

// The name in JSON (docs/json.md). It is empty for kUnknown, and an unknown name parses as that.
std::string_view cause_name(Cause cause);
Cause parse_cause(std::string_view name);
// A libuv status is a negated errno.
Cause cause_of_errno(int number);

// The side on which a request has failed. It decides whether another route can succeed.
enum class Side {
  kUnknown,
  kSource,  // the peers, the origin, or the content itself
  kStore,   // the agent's store
  kTarget,  // the path that the user has named
  kAgent,   // the agent's process, or the connection to it
};

// The name in the agent's responses, with the rules of a cause's name.
std::string_view side_name(Side side);
Side parse_side(std::string_view name);

struct [[nodiscard]] Error {
  ErrorCode code = ErrorCode::kIo;
  std::string message;  // for people; code never branches on it
  Cause cause = Cause::kUnknown;
  Side side = Side::kUnknown;

  // The same failure with another message, or with `context` before its message.
  Error reworded(const auto&... parts) const { return {code, absl::StrCat(parts...), cause, side}; }
  Error prefixed(const std::string& context) const { return reworded(context, message); }
  // The same failure on this side, unless it names a side already.
  Error on(Side where) const;
};

// The parts of the message are joined as by absl::StrCat(). A Cause may precede them.
Error make_error(ErrorCode code, Cause cause, const auto&... parts) {
  return {code, absl::StrCat(parts...), cause};
}
Error make_error(ErrorCode code, const auto&... parts) { return {code, absl::StrCat(parts...)}; }
Error usage_error(const auto&... parts) { return make_error(ErrorCode::kUsage, parts...); }
Error malformed_error(const auto&... parts) { return make_error(ErrorCode::kMalformed, parts...); }
Error limit_error(const auto&... parts) { return make_error(ErrorCode::kLimit, parts...); }
Error unreachable_error(const auto&... parts) {
  return make_error(ErrorCode::kUnreachable, parts...);
}
Error refused_error(const auto&... parts) { return make_error(ErrorCode::kRefused, parts...); }
Error exists_error(const auto&... parts) { return make_error(ErrorCode::kExists, parts...); }
Error corrupt_error(const auto&... parts) { return make_error(ErrorCode::kCorrupt, parts...); }
Error disk_full_error(const auto&... parts) { return make_error(ErrorCode::kDiskFull, parts...); }
Error interrupted_error(const auto&... parts) {
  return make_error(ErrorCode::kInterrupted, parts...);
}
Error io_error(const auto&... parts) { return make_error(ErrorCode::kIo, parts...); }

template <typename T>
class Result;

// Only success is handled inline. Thousands of callers would each compile the code for an Error.
template <>
class [[nodiscard]] Result<void> {
 public:
  Result() {}
  Result(const Error& error);
  Result(Error&& error) noexcept;
  Result(const Result& other);
  // A failure stays one after it was moved from.
  Result(Result&& other) noexcept;
  Result& operator=(Result other) noexcept;
  ~Result() {
    if (failed_) clear();
  }

  bool has_value() const { return !failed_; }
  explicit operator bool() const { return has_value(); }
  const Error& error() const&;
  Error&& error() &&;

 private:
  void clear() noexcept;

  bool failed_ = false;
  union {
    Error error_;  // exists while failed_
  };
};

using Status = Result<void>;

// Not a std::variant, because an instance of that for each T is slow to compile.
template <typename T>
class [[nodiscard]] Result {
 public:
  Result(T value) : value_(std::move(value)) {}
  Result(const Error& error) : status_(error) {}
  Result(Error&& error) : status_(std::move(error)) {}
  Result(const Result& other) requires std::is_copy_constructible_v<T> : status_(other.status_) {
    if (has_value()) new (&value_) T(other.value_);
  }
  Result(Result&& other) noexcept : status_(std::move(other.status_)) {
    if (has_value()) new (&value_) T(std::move(other.value_));
  }
  Result& operator=(Result other) noexcept {
    if (has_value()) value_.~T();
    status_ = std::move(other.status_);
    if (has_value()) new (&value_) T(std::move(other.value_));
    return *this;
  }
  ~Result() {
    if (has_value()) value_.~T();
  }

  bool has_value() const { return status_.has_value(); }
  explicit operator bool() const { return has_value(); }

  T& value() & { return check(), value_; }
  const T& value() const& { return check(), value_; }
  T&& value() && { return check(), std::move(value_); }
  T value_or(T other) && { return has_value() ? std::move(value_) : std::move(other); }
  T& operator*() & { return check(), value_; }
  const T& operator*() const& { return check(), value_; }
  T&& operator*() && { return check(), std::move(value_); }
  T* operator->() { return check(), &value_; }
  const T* operator->() const { return check(), &value_; }

  const Error& error() const& { return status_.error(); }
  Error&& error() && { return std::move(status_).error(); }

 private:
  void check() const { P2P_CHECK(has_value()); }

  Status status_;
  union {
    T value_;  // exists while status_ is a success
  };
};

}  // namespace p2p

#define P2P_CONCAT_INNER(a, b) a##b
#define P2P_CONCAT(a, b) P2P_CONCAT_INNER(a, b)

// P2P_TRY(expression): returns the error of a Status or Result from the function around it.
#define P2P_TRY(expression)                                      \
  do {                                                           \
    if (auto p2p_status = (expression); !p2p_status.has_value()) \
      return std::move(p2p_status).error();                      \
  } while (false)

// P2P_ASSIGN(declaration, expression): the same, and binds the value.
#define P2P_ASSIGN(declaration, expression) \
  P2P_ASSIGN_INNER(P2P_CONCAT(p2p_result_, __LINE__), declaration, expression)
#define P2P_ASSIGN_INNER(name, declaration, expression)  \
  auto name = (expression);                              \
  if (!name.has_value()) return std::move(name).error(); \
  declaration = *std::move(name)

// P2P_SET(variable, expression): the same for an existing variable, and as a single statement.
#define P2P_SET(variable, expression) \
  do {                                \
    P2P_ASSIGN(variable, expression); \
  } while (false)
