#include "origin/object_checksums.h"

#include <algorithm>
#include <numeric>
#include <set>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "origin/bucket.h"
#include "origin/document.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

// Fewer than one MD5 in 10^12 has less variety.
constexpr std::size_t kMinDistinctDigits = 6;

// Removes "-N" from `text`. False if N is no number of parts.
bool take_part_count(std::string& text, std::uint32_t& parts) {
  const std::size_t dash = text.find('-');
  if (dash == text.npos) return true;
  const bool is_valid = absl::SimpleAtoi(text.substr(dash + 1), &parts);
  text.resize(dash);
  return is_valid && parts > 0 && parts <= kMaxUploadParts;
}

// The N of an ETag that ends in "-N", or 0.
std::uint32_t part_count_of_etag(const Answer& answer) {
  std::string etag = normalize_etag(answer.header("etag"));
  if (!etag.empty()) etag.pop_back();
  std::uint32_t parts = 0;
  return take_part_count(etag, parts) ? parts : 0;
}

Error object_changed(const Object& object) {
  return corrupt_error(Cause::kSourceChanged, object.path.empty() ? "the object" : object.path,
                       " changed while it was read. Fetch or mount it again");
}

// A status of 0 stands for a server or a policy that does not allow the request.
Result<Answer> head_object(Client& client, Request request, const Object& object,
                           const ListOptions& options) {
  request.head = true;
  auto document = get_document(client, request, options.timeout, options.stop);
  if (!document) {
    const Error& why = document.error();
    if (why.cause == Cause::kNotFound) return object_changed(object);
    if (why.code == ErrorCode::kRefused || why.code == ErrorCode::kUsage ||
        why.code == ErrorCode::kMalformed)
      return Answer();
    return why;
  }
  const int status = document->answer.status;
  if (status != 501 && error_code_for_status(status) == ErrorCode::kUnreachable)
    return unreachable_error(Cause::kServerBusy, "cannot read the checksum of ",
                             shown_url(request.url), ": status ", status, "; ",
                             advice_on_busy(document->answer));
  return status / 100 == 2 ? std::move(document->answer) : Answer();
}

// Empty if the server does not tell. Most uploads have parts of one size but for the last, which
// takes two requests to confirm. So `is_guess` allows that result, and tells whether it is one.
Result<std::vector<std::uint64_t>> part_sizes(Client& client, const Request& request,
                                              const Object& object, std::uint32_t parts,
                                              bool& is_guess, const ListOptions& options) {
  const bool may_guess = std::exchange(is_guess, false);
  if (parts == 1) return std::vector{object.bytes()};
  std::vector<std::uint64_t> sizes(parts);
  const auto is_whole = [&] {
    return std::accumulate(sizes.begin(), sizes.end(), std::uint64_t{0}) == object.bytes();
  };
  for (std::uint32_t asked = 0; asked < parts && !is_guess; ++asked) {
    const std::uint32_t part = (asked + parts - 1) % parts;  // the last one first
    Request one = request;
    absl::StrAppend(&one.url, "?partNumber=", part + 1);
    P2P_ASSIGN(const Answer answer, head_object(client, one, object, options));
    if (!absl::SimpleAtoi(std::string(answer.header("content-length")), &sizes[part]) ||
        sizes[part] >= object.bytes())
      return std::vector<std::uint64_t>();
    if (part > 0 || !may_guess) continue;
    std::fill(sizes.begin(), sizes.end() - 1, sizes.front());
    is_guess = is_whole();
  }
  if (!is_whole()) sizes.clear();
  return sizes;
}

// Whether nothing protects the data on its way.
// MD5 is slow, so the ETag of a multipart object, or of an SSE-S3 object outside Amazon, is
// compared only for an exposed download.
bool is_exposed(const std::string& url) {
  return url.starts_with("http://") && !split_url(url).value_or(UrlParts()).is_loopback();
}

bool may_have_md5_etag(const Answer& answer) {
  const std::string_view encryption = answer.header("x-amz-server-side-encryption");
  return answer.header("x-amz-server-side-encryption-customer-algorithm").empty() &&
         (encryption.empty() || (encryption == "AES256" && traits_of(answer).has_md5_under_sse_s3));
}

Checksum unproven_md5(const Answer& answer) {
  const Checksum md5 = md5_of_etag(normalize_etag(answer.header("etag")));
  return md5.parts == 0 && may_have_md5_etag(answer) ? md5 : Checksum();
}

Expected expected_by(const Answer& answer, Checksum stated) {
  Expected expected{std::move(stated)};
  Checksum& checksum = expected.checksum;
  if (!checksum.is_hash()) expected.etag_md5 = unproven_md5(answer);
  if (checksum.kind == Checksum::Kind::kNone) {
    if (std::ranges::any_of(answer.headers, [](const auto& header) {
          return header.first.starts_with("x-amz-checksum-") && !header.second.empty() &&
                 header.first != "x-amz-checksum-type" && header.first != "x-amz-checksum-mode";
        }))
      expected.obstacle = Obstacle::kUnsupported;
    return expected;
  }
  // Garage states a composite checksum with neither "-N" nor a type. CRC64NVME is never composite.
  const std::string_view type = answer.header("x-amz-checksum-type");
  if (checksum.parts > 0 || type == "FULL_OBJECT" ||
      (type.empty() && checksum.kind == Checksum::Kind::kCrc64Nvme))
    return expected;
  checksum.parts = part_count_of_etag(answer);
  if (checksum.parts > 0 && type != "COMPOSITE") expected.doubts = {Doubt::kMaybeWhole};
  if (checksum.parts == 0 && type == "COMPOSITE") expected.obstacle = Obstacle::kUnknownPartCount;
  return expected;
}

bool is_plausible_md5(std::string_view digits) {
  constexpr std::string_view kMd5OfNoBytes = "d41d8cd98f00b204e9800998ecf8427e";
  if (digits.size() != 32 || digits.find_first_not_of("0123456789abcdefABCDEF") != digits.npos)
    return false;
  return std::set(digits.begin(), digits.end()).size() >= kMinDistinctDigits &&
         digits != kMd5OfNoBytes;
}

}  // namespace

Checksum md5_of_etag(std::string_view etag) {
  if (etag.size() < 2) return {};
  std::string digits(etag.substr(1, etag.size() - 2));
  std::uint32_t parts = 0;
  if (!take_part_count(digits, parts) || !is_plausible_md5(digits)) return {};
  return {Checksum::Kind::kMd5, absl::HexStringToBytes(digits), parts};
}

Checksum stated_checksum(const Answer& answer) {
  using enum Checksum::Kind;
  for (const auto& [name, kind] : {std::pair("crc64nvme", kCrc64Nvme),
                                   {"crc32c", kCrc32c},
                                   {"crc32", kCrc32},
                                   {"sha256", kSha256},
                                   {"sha1", kSha1}}) {
    std::string text(answer.header(absl::StrCat("x-amz-checksum-", name)));
    Checksum checksum{kind};
    // With a range, a server may state the checksum of a part.
    if (answer.status != 200 || !take_part_count(text, checksum.parts) ||
        !absl::Base64Unescape(text, &checksum.value) || !checksum.has_valid_length())
      continue;
    return checksum;
  }
  return traits_of(answer).has_md5_etags ? unproven_md5(answer) : Checksum();
}

Status ObjectChecksums::on_response(const Object& object, const Answer& answer) {
  const std::string etag = normalize_etag(answer.header("etag"));
  if (!etag.empty() && !object.state.etag.empty() && etag != object.state.etag)
    return object_changed(object);
  if (is_listed(object)) return {};
  if (bucket_->url().store == Store::kGoogle) {
    Object stated;
    bucket_->describe(answer, stated);
    const std::lock_guard lock(mutex_);
    if (stated.checksum != Checksum())
      known_[object.path].expected = Expected{stated.checksum};
    else if (answer.status == 200 && !known_[object.path].expected)
      known_[object.path].expected = Expected{.obstacle = Obstacle::kNotStated};
    return {};
  }
  Checksum checksum = stated_checksum(answer);
  const bool has_checksum = checksum.kind != Checksum::Kind::kNone;
  const std::string_view modified = answer.header("last-modified");
  const std::lock_guard lock(mutex_);
  Known& known = known_[object.path];
  known.may_have_md5_etag |= answer.status != 0 && may_have_md5_etag(answer);
  known.is_sse_s3 |= answer.header("x-amz-server-side-encryption") == "AES256";
  if (const ServerTraits& traits = traits_of(answer); !traits.name.empty()) server = &traits;
  if (known.last_modified.empty()) known.last_modified = modified;
  if (!has_checksum && !modified.empty() && modified != known.last_modified)
    return object_changed(object);
  if (!known.expected &&
      (answer.status == 200 || (has_checksum && object.bytes() <= kMaxMd5OnlyBytes)))
    known.expected = expected_by(answer, std::move(checksum));
  return {};
}

// A blob of Azure without a listed MD5 has none.
bool ObjectChecksums::is_listed(const Object& object) const {
  return object.checksum != Checksum() || bucket_->url().store == Store::kAzure;
}

std::optional<Expected> ObjectChecksums::known(const Object& object) {
  const std::lock_guard lock(mutex_);
  const auto found = known_.find(object.path);
  return found != known_.end() ? found->second.expected : std::nullopt;
}

bool ObjectChecksums::is_stated(const Object& object) { return is_listed(object) || known(object); }

std::optional<Expected> ObjectChecksums::guess(const Object& object) {
  const Checksum md5 = md5_of_etag(object.state.etag);
  if (md5 == Checksum() || md5.parts > 0 || object.bytes() > kMaxMd5OnlyBytes) return std::nullopt;

  const std::lock_guard lock(mutex_);
  const auto seen = known_.find(object.path);
  if (seen != known_.end() && !seen->second.may_have_md5_etag) return std::nullopt;
  return Expected{.checksum = md5, .doubts = {Doubt::kListedEtag}};
}

// For an object without a checksum.
Expected ObjectChecksums::by_etag(const Object& object, const std::string& url) {
  const std::lock_guard lock(mutex_);
  const Known& seen = known_[object.path];
  Expected expected = *seen.expected;
  const Checksum etag = md5_of_etag(object.state.etag);

  // MD5 is slower than a fast link, so an upload in parts gets it only if nothing protects it.
  const bool is_worth_hashing = etag != Checksum() && (etag.parts == 0 || is_exposed(url));
  if (is_worth_hashing && seen.may_have_md5_etag) {
    expected.checksum = etag;
    if (!server.load()->has_md5_of_parts) expected.doubts = {Doubt::kMadeUpEtag};
    return expected;
  }

  const bool is_unprotected = etag.parts > 0 ? url.starts_with("http://") : is_exposed(url);
  if (!is_unprotected) return expected;
  expected.obstacle = Obstacle::kUnprotected;
  // MinIO keeps the MD5 under SSE-S3 too, but not every server does.
  if (is_worth_hashing && seen.is_sse_s3 && etag.parts == 0) {
    expected.checksum = etag;
    expected.doubts = {Doubt::kMadeUpEtag};
  }
  return expected;
}

void ObjectChecksums::choose_probes(const std::vector<Object>& objects) {
  const std::lock_guard lock(mutex_);
  probes_.clear();
  for (const Object& object : objects) {
    const auto place = std::ranges::upper_bound(probes_, object.bytes(), {}, &Object::bytes);
    const bool is_among_smallest = place != probes_.end() || probes_.size() < kMaxEtagProbes;
    if (!is_among_smallest || object.bytes() == 0 || object.bytes() > kMaxMd5OnlyBytes) continue;
    if (const Checksum md5 = md5_of_etag(object.state.etag); md5 == Checksum() || md5.parts > 0)
      continue;

    probes_.insert(place, object);
    if (probes_.size() > kMaxEtagProbes) probes_.pop_back();
  }
}

std::vector<Object> ObjectChecksums::take_probes() {
  const std::lock_guard lock(mutex_);
  return std::exchange(probes_, {});
}

// The caller holds the mutex.
ObjectChecksums::EtagKind ObjectChecksums::etag_kind(const Object& object) const {
  const auto seen = known_.find(object.path);
  return {md5_of_etag(object.state.etag).parts > 0, seen != known_.end() && seen->second.is_sse_s3};
}

void ObjectChecksums::on_etag_compared(const Object& object, bool matches) {
  const std::lock_guard lock(mutex_);
  std::erase_if(probes_, [&](const Object& probe) { return probe.path == object.path; });
  if (matches) md5_kinds_.insert(etag_kind(object));
}

bool ObjectChecksums::has_md5_etag(const Object& object) {
  const std::lock_guard lock(mutex_);
  return md5_kinds_.contains(etag_kind(object));
}

void ObjectChecksums::waive(const Object& object) {
  const std::lock_guard lock(mutex_);
  known_[object.path].expected = {.obstacle = Obstacle::kChangedTooSoon};
}

void ObjectChecksums::inherit(ObjectChecksums& earlier, const Object& object) {
  const std::scoped_lock lock(mutex_, earlier.mutex_);
  if (server == &kUnknownServer) server = earlier.server.load();
  if (const auto found = earlier.known_.find(object.path); found != earlier.known_.end())
    known_.insert(*found);
}

Result<Expected> ObjectChecksums::find(Client& client, const Request& request, const Object& object,
                                       const ListOptions& options) {
  if (object.checksum != Checksum())
    return Expected{.checksum = object.checksum,
                    .is_from_client = bucket_->url().store == Store::kAzure};
  if (is_listed(object))
    return Expected{.obstacle = is_exposed(request.url) ? Obstacle::kUnprotected : Obstacle::kNone};

  if (!known(object)) {
    P2P_ASSIGN(const Answer answer, head_object(client, request, object, options));
    P2P_TRY(on_response(object, answer));
  }
  Expected expected = known(object).value_or(Expected{.obstacle = Obstacle::kHeadRefused});
  if (expected.checksum == Checksum() && expected.obstacle == Obstacle::kNone)
    expected = by_etag(object, request.url);

  if (expected.checksum.parts == expected.part_bytes.size()) return expected;
  return add_parts(client, request, object, std::move(expected), true, options);
}

Result<Expected> ObjectChecksums::reconsider(Client& client, const Request& request,
                                             const Object& object, Expected tried,
                                             const ListOptions& options) {
  if (std::erase(tried.doubts, Doubt::kGuessedParts) > 0)
    return add_parts(client, request, object, std::move(tried), false, options);
  return Expected{{tried.checksum.kind, tried.checksum.value}};
}

Result<Expected> ObjectChecksums::add_parts(Client& client, const Request& request,
                                            const Object& object, Expected expected, bool may_guess,
                                            const ListOptions& options) {
  bool is_guess = may_guess;
  P2P_ASSIGN(auto sizes,
             part_sizes(client, request, object, expected.checksum.parts, is_guess, options));
  if (is_guess) expected.doubts.insert(expected.doubts.begin(), Doubt::kGuessedParts);

  // A server that no longer states the sizes does not excuse a mismatch.
  if (sizes.empty() && !expected.part_bytes.empty()) return expected;
  expected.part_bytes = std::move(sizes);
  if (expected.part_bytes.empty()) {
    P2P_ASSIGN(const Answer whole_object, head_object(client, request, object, options));
    P2P_TRY(on_response(object, whole_object));  // the parts may be those of a later version
    const Checksum whole{expected.checksum.kind, expected.checksum.value};
    expected = {.checksum = expected.has(Doubt::kMaybeWhole) ? whole : Checksum(),
                .obstacle = Obstacle::kUnknownPartSizes};
  }
  const std::lock_guard lock(mutex_);
  known_[object.path].expected = expected;
  return expected;
}

}  // namespace p2p::origin
