#include "origin/read_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "base/units.h"
#include "crypto/digest.h"
#include "origin/document.h"
#include "origin/headers.h"
#include "origin/listing.h"
#include "origin/retry.h"
#include "origin/url.h"
#include "os/rooted.h"
#include "os/unnamed_file.h"

namespace p2p::origin {
namespace {

// The body of an error is read, so that its connection can be used again, up to this.
constexpr std::uint64_t kMaxErrorBody = 64 * 1024;
// After a connection that brought so much, the next one is opened at once.
constexpr std::uint64_t kWorthwhile = kMiB;

constexpr int kPart = 206, kNoSuchRange = 416;

class Reading {
 public:
  Reading(const Request& request, FileState& state, std::uint64_t first,
          const std::function<Status(ByteView)>& on_bytes, ReadHooks& hooks)
      : request_(request),
        shown_(shown_url(request.url)),
        state_(state),
        position_(first),
        on_bytes_(on_bytes),
        hooks_(hooks) {}

  Status run(Client& client, const RetryLimits& limits, const std::stop_token& stop);

 private:
  // One request. An error ends the reading; what may be over next time is trouble_.
  Status try_once(Client& client, const std::stop_token& stop);
  bool is_done() const { return state_.bytes == position_ || request_.end_byte == position_; }
  Status on_answer(const Answer& answer);
  Status on_body(ByteView bytes);
  Status skip(ByteView bytes);
  Status pass(ByteView bytes);
  bool compares_bytes() const {
    return state_.lacks_digest && state_.etag.empty() && !has_strong_date_;
  }
  // Is it the file that it was?
  Status check(const Answer& answer);
  Status check_length(std::uint64_t bytes);
  Error changed(const std::string& how) const {
    return corrupt_error(Cause::kSourceChanged, shown_, " changed while it was read: ", how,
                         ". Fetch or mount it again");
  }

  const Request& request_;
  const std::string shown_;
  FileState& state_;
  std::uint64_t position_;  // of the next byte to pass on
  const std::function<Status(ByteView)>& on_bytes_;
  ReadHooks& hooks_;
  bool knows_ranges_ = true, needs_range_ = false;
  bool has_strong_date_ = false;
  Hasher passed_;  // all bytes before position_, if compares_bytes()

  // Of the request that is running:
  bool has_file_ = false;         // its body is the file, or a part of it
  std::uint64_t at_ = 0;          // of the body's next byte in the file; never past position_
  std::uint64_t error_body_ = 0;  // so many bytes came of a body that is not the file's
  bool is_beyond_end_ = false;    // it was cut at the end of the requested range
  bool has_length_ = false;       // its headers state the file's length
  // Without a length, the last byte waits for the end of the body, which may be longer than
  // expected.
  std::optional<std::uint8_t> last_byte_;
  Hasher skipped_;
  std::string trouble_;
  Cause cause_ = Cause::kUnknown;  // of trouble_
  std::optional<Duration> retry_after_, quota_pause_;
};

Status Reading::run(Client& client, const RetryLimits& limits, const std::stop_token& stop) {
  std::optional<Retries> retries;  // since the last attempt that has brought a byte
  while (!is_done()) {
    const std::uint64_t before = position_;
    const std::pair form(needs_range_, knows_ranges_);
    P2P_TRY(try_once(client, stop));
    if (is_done()) break;
    if (form != std::pair(needs_range_, knows_ranges_)) continue;  // no failure of the server

    if (position_ > before) {
      retries.reset();
      // Some servers and proxies cut after so many bytes, and answer the next request well.
      if (position_ - before < kWorthwhile) Retries(limits).wait(stop);
      continue;
    }

    if (!retries) retries.emplace(limits);
    const auto pause = retries->next_pause();
    if (!pause)
      return unreachable_error(cause_, trouble_, " (", retries->failures(),
                               " consecutive attempts made no progress)");
    const Duration asked = retry_after_.value_or(Duration(0));
    if (asked > std::max(limits.longest_retry_after, quota_pause_.value_or(Duration(0))))
      return unreachable_error(Cause::kServerBusy, trouble_, ", and asks to retry after ",
                               format_duration(asked), "; try again then");

    if (quota_pause_ && hooks_.on_quota) hooks_.on_quota(asked);
    if (hooks_.on_retry) P2P_TRY(hooks_.on_retry(retry_after_));
    if (!quota_pause_ && hooks_.on_failed_attempt)
      hooks_.on_failed_attempt({ErrorCode::kUnreachable, trouble_, cause_});
    if (!pause_for(std::max(*pause, asked), stop)) return interrupted_error("interrupted");
  }
  return {};
}

Status Reading::try_once(Client& client, const std::stop_token& stop) {
  has_file_ = false;
  error_body_ = 0;
  trouble_.clear();
  cause_ = Cause::kUnknown;
  retry_after_.reset();
  quota_pause_.reset();
  last_byte_.reset();
  skipped_ = Hasher();

  Request request = request_;
  request.head = false;
  request.first_byte = knows_ranges_ && !compares_bytes() ? position_ : 0;
  if (needs_range_) request.end_byte = state_.bytes;
  if (!knows_ranges_) request.end_byte.reset();
  if ((request.first_byte > 0 || request.end_byte) && !state_.etag.empty())
    request.headers.emplace_back("If-Range", state_.etag);

  bool is_over = false;
  const auto ends_all = [&](Status status) {
    is_over = !status;
    return status;
  };
  const Receiver receiver{
      .on_answer = [&](const Answer& answer) { return ends_all(on_answer(answer)); },
      .on_body = [&](ByteView bytes) -> Status {
        if (has_file_) return ends_all(on_body(bytes));
        error_body_ += bytes.size();
        if (error_body_ <= kMaxErrorBody) return {};
        return unreachable_error("the read was stopped");  // trouble_ says what it is
      }};
  const auto started = std::move(hooks_.started);
  const Result<Answer> answer =
      started ? receive(*started, receiver, stop) : client.perform(request, receiver, stop);
  if (!answer) {
    if (is_beyond_end_) return {};
    if (is_over || answer.error().code != ErrorCode::kUnreachable) return answer.error();
    if (trouble_.empty()) {
      trouble_ = answer.error().message;
      cause_ = answer.error().cause;
    }
    if (has_file_ && compares_bytes())
      trouble_ +=
          "; the server sends no strong validator, so only a fetch with --sha256 can resume";
    return {};
  }
  if (!has_file_) return {};
  if (last_byte_) P2P_TRY(pass(ByteView(&*last_byte_, 1)));
  // Where no header said how long the file is, the end of its body does.
  if (!state_.bytes && is_whole_file(answer->status)) P2P_TRY(check_length(at_));
  if (!is_done())
    trouble_ = absl::StrCat("cannot read ", shown_, ": the response was truncated at byte ", at_);
  return {};
}

Status Reading::on_answer(const Answer& answer) {
  const std::string says =
      absl::StrCat("cannot read ", shown_, ": the server responded with status ", answer.status);
  if (is_whole_file(answer.status) || answer.status == kPart) {
    if (answer.first_byte > position_)
      return malformed_error(says, " from byte ", answer.first_byte,
                             ", but the request was for byte ", position_);
    if (compares_bytes() && answer.first_byte > 0)
      return malformed_error(says + " with a range that was not requested");
    has_file_ = true;
    has_length_ = answer.file_bytes.has_value();
    at_ = answer.first_byte;
    P2P_TRY(check(answer));
    return hooks_.on_answer ? hooks_.on_answer(answer) : Status();
  }
  if (answer.status == kNoSuchRange && knows_ranges_ && (position_ > 0 || request_.end_byte)) {
    if (answer.file_bytes) P2P_TRY(check_length(*answer.file_bytes));
    // A server that has these bytes, or does not say, is asked for the whole file.
    knows_ranges_ = false;
    trouble_ = says;
    return {};
  }
  // The hub's CDN serves a very large file only in ranges.
  if (answer.status == 400 && !request_.end_byte && state_.bytes &&
      !std::exchange(needs_range_, true)) {
    trouble_ = says;
    return {};
  }
  if (is_transient(answer.status)) {
    retry_after_ = origin::retry_after(answer);
    quota_pause_ = rate_limit_pause(answer);
    cause_ = Cause::kServerBusy;
    trouble_ = says;
    return {};
  }
  const char* const advice = netrc_advice(request_);
  if (answer.status == 401)
    return refused_error(says + " (credentials are missing or invalid)" + advice);
  if (answer.status == 403) return refused_error(says + " (access denied)" + advice);
  if (answer.status == 404 || answer.status == 410)
    return usage_error(Cause::kNotFound, says + " (not found)" + advice);
  return usage_error(says + advice);
}

Status Reading::on_body(ByteView bytes) {
  if (state_.bytes && at_ + bytes.size() > *state_.bytes)
    return changed(absl::StrCat("its size was ", *state_.bytes, " bytes, and is now larger"));
  const auto had = static_cast<std::size_t>(std::min<std::uint64_t>(position_ - at_, bytes.size()));
  at_ += bytes.size();
  if (had > 0) P2P_TRY(skip(bytes.first(had)));
  ByteView fresh = bytes.subspan(had);
  if (request_.end_byte && at_ > *request_.end_byte) {
    P2P_TRY(pass(fresh.first(*request_.end_byte - position_)));
    is_beyond_end_ = true;
    return interrupted_error("the server sent more than the requested range");
  }
  if (!fresh.empty() && !has_length_ && state_.bytes == at_) {
    last_byte_ = fresh.back();
    fresh = fresh.first(fresh.size() - 1);
  }
  return fresh.empty() ? Status() : pass(fresh);
}

Status Reading::skip(ByteView bytes) {
  if (compares_bytes()) {
    skipped_.update(bytes);
    if (at_ >= position_ && skipped_.finish() != passed_.finish())
      return changed(absl::StrCat("its first ", position_, " bytes are different now"));
  }
  return hooks_.on_skipped ? hooks_.on_skipped(bytes) : Status();
}

Status Reading::pass(ByteView bytes) {
  P2P_TRY(on_bytes_(bytes));
  if (compares_bytes()) passed_.update(bytes);
  position_ += bytes.size();
  return {};
}

Status Reading::check(const Answer& answer) {
  if (answer.file_bytes) P2P_TRY(check_length(*answer.file_bytes));
  const std::string_view time = answer.header("last-modified");
  // Some S3 servers leave out the quotes, which a listing always adds.
  const bool is_unquoted = state_.etag == '"' + std::string(answer.header("etag")) + '"';
  const std::string etag = is_unquoted ? state_.etag : std::string(strong_etag(answer));
  // A 206 needs no ETag, since it confirms the If-Range of the request.
  const bool needs_etag =
      state_.lacks_digest && (answer.status != kPart || !answer.header("etag").empty());
  if ((needs_etag || !etag.empty()) && !state_.etag.empty() && etag != state_.etag)
    return changed("its ETag changed");
  const bool validates_by_date = state_.etag.empty() && !state_.last_modified.empty();
  if (validates_by_date && (has_strong_date_ || !time.empty()) && time != state_.last_modified)
    return changed("its Last-Modified time changed");
  // A validator that first appears now says nothing about the bytes read earlier.
  if (state_.lacks_digest && position_ > 0) return {};
  if (!etag.empty()) state_.etag = etag;
  if (state_.last_modified.empty()) state_.last_modified = time;
  has_strong_date_ = state_.lacks_digest && has_strong_date(answer);
  return {};
}

Status Reading::check_length(std::uint64_t bytes) {
  if (state_.bytes && *state_.bytes != bytes)
    return changed(absl::StrCat("its size was ", *state_.bytes, " bytes, and is now ", bytes));
  if (bytes < position_)
    return changed(absl::StrCat("it has ", bytes, " bytes, and ", position_, " were read"));
  state_.bytes = bytes;
  return {};
}

}  // namespace

Status read_file(Client& client, const Request& request, FileState& state, std::uint64_t first,
                 const std::function<Status(ByteView)>& on_bytes, const std::stop_token& stop,
                 const RetryLimits& retries, ReadHooks hooks) {
  if (state.lacks_digest && state.etag.empty() && first > 0)
    return corrupt_error(
        Cause::kSourceChanged, "cannot resume ", shown_url(request.url),
        ": it has no strong ETag, and may have changed. Fetch it again, or pass --sha256");
  return Reading(request, state, first, on_bytes, hooks).run(client, retries, stop);
}

Status spool_file(Client& client, Listing& listing, const std::filesystem::path& folder,
                  const std::function<Status(std::size_t)>& on_received,
                  const std::stop_token& stop) {
  P2P_ASSIGN(Fd made, make_unnamed_file(folder));
  const auto file = std::make_shared<const Fd>(std::move(made));
  std::uint64_t size = 0;
  const auto append = [&](ByteView bytes) -> Status {
    P2P_TRY(on_received(bytes.size()));
    const auto offset = static_cast<off_t>(std::exchange(size, size + bytes.size()));
    return write_all(file->get(), bytes.data(), bytes.size(), offset, folder);
  };
  FileState& state = listing.objects.front().state;
  P2P_TRY(read_file(client, listing.request, state, 0, append, stop, {},
                    {listing.started ? listing.started->take() : nullptr}));
  // Hosts cannot agree on a version before they know its length.
  state = {size};
  const auto read = [file, folder](std::uint64_t offset, MutableBytes out) {
    return read_all(file->get(), out.data(), out.size(), static_cast<off_t>(offset), folder);
  };
  listing.request.local_file = std::make_shared<LocalFile>(LocalFile{size, read});
  return {};
}

}  // namespace p2p::origin
