#include "origin/bucket.h"

#include <algorithm>
#include <atomic>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "origin/credentials.h"
#include "origin/document.h"
#include "origin/headers.h"
#include "origin/object_checksums.h"
#include "origin/retry.h"
#include "os/on_threads.h"

namespace p2p::origin {
namespace {

// The keys "a//b" and "a/./b" also become the path "a/b". Returns the prefixes of all such keys
// that the stems would miss.
std::vector<std::string> aliases_of(const std::vector<std::string>& stems) {
  std::set<std::string> aliases;
  for (const std::string& stem : stems)
    for (std::size_t at = 0; at < stem.size(); ++at)
      if (at == 0 || stem[at - 1] == '/')
        aliases.insert({stem.substr(0, at) + "/", stem.substr(0, at) + "./"});
  return {aliases.begin(), aliases.end()};
}

class Lister {
 public:
  Lister(Client& client, const Listing& listing, const BucketUrl& url, const ListOptions& options)
      : client_(client),
        listing_(listing),
        bucket_(*listing.bucket),
        url_(url),
        options_(options) {}

  Result<std::vector<Object>> list_object() {
    const Error is_prefix{ErrorCode::kUsage,
                          absl::StrCat(url_.text(), " is a prefix, not an object; write ",
                                       url_.text(), "/ to fetch the objects under it")};
    const auto probed = get(bucket_.request(url_.key));
    if (!probed && probed.error().code == ErrorCode::kUsage) {
      const auto page = get_page(url_.key + "/", "", true);
      if (page && !page->objects.empty()) return is_prefix;
    }
    if (!probed) return probed.error();
    Object object = object_of(listing_, "", probed->answer);
    if (!object.path.empty()) return is_prefix;
    if (!object.state.bytes)
      return malformed_error("the server does not state the size of " + url_.text());
    // The response to a range may lack the checksum. ObjectChecksums requests that of S3 later.
    if (url_.store != Store::kS3 && object.checksum == Checksum() && object.bytes() > 0) {
      Request head = listing_.request_for(object);
      head.head = true;
      if (const auto whole = get_document(client_, head, options_.timeout, options_.stop)) {
        const Object stated = object_of(listing_, "", whole->answer);
        object.checksum = stated.checksum;
        object.md5 = stated.md5;
      }
    }
    return std::vector{std::move(object)};
  }

  Result<std::vector<Object>> list_prefix() {
    std::vector<Object> objects;
    P2P_ASSIGN(Page first, get_page(url_.key, "", false));
    P2P_ASSIGN(const bool exists, add_pages(url_.key, std::move(first), objects));
    if (!exists) return usage_error(Cause::kNotFound, "there are no objects under " + url_.text());
    P2P_TRY(check_objects(objects));
    return objects;
  }

  // Empty if the whole prefix must be listed.
  Result<std::vector<Object>> list_stems(const std::vector<std::string>& stems) {
    P2P_ASSIGN(std::vector<Page> pages, get_first_pages(stems));
    if (pages.empty() || may_have_aliases(stems)) return std::vector<Object>();

    std::vector<Object> objects;
    for (std::size_t i = 0; i < pages.size(); ++i) {
      const std::size_t before = objects.size();
      const auto added = add_pages(url_.key + stems[i], std::move(pages[i]), objects);
      if (!added && added.error().code != ErrorCode::kMalformed) return added.error();
      // Azure lists the marker of an empty folder only in the folder above.
      if (!added || objects.size() == before) return std::vector<Object>();
    }

    P2P_TRY(check_objects(objects));
    return objects;
  }

 private:
  // One for each stem, or none if the server rejects a stem.
  Result<std::vector<Page>> get_first_pages(const std::vector<std::string>& stems) {
    std::vector<Result<Page>> responses(stems.size(), Page());
    for_each_index(kObjectStoreConnections, stems.size(), [&](std::size_t i) {
      responses[i] = get_page(url_.key + stems[i], "", false);
      return responses[i].has_value();
    });

    std::vector<Page> pages;
    for (Result<Page>& each : responses) {
      if (!each && each.error().code == ErrorCode::kUnreachable) return each.error();
      if (!each) return std::vector<Page>();
      pages.push_back(*std::move(each));
    }
    return pages;
  }

  // Call it after a listing has succeeded, so that a rejection can only be about the alias.
  bool may_have_aliases(const std::vector<std::string>& stems) {
    const std::vector<std::string> aliases = aliases_of(stems);
    std::atomic<bool> is_possible = false;
    for_each_index(kObjectStoreConnections, aliases.size(), [&](std::size_t i) {
      if (may_have_keys(url_.key + aliases[i])) is_possible = true;
      return !is_possible;
    });
    return is_possible;
  }

  // A server that cannot store such keys rejects the alias as invalid, or lists its normal form.
  // There is no retry, since another server may always fail on it.
  bool may_have_keys(const std::string& alias) {
    const auto document = get_document(
        client_, bucket_.request(alias, bucket_.page_query(alias, true)), {}, options_.stop);
    if (!document)
      return document.error().code != ErrorCode::kUsage ||
             document.error().cause != Cause::kUnknown;

    const auto page = bucket_.parse_page(document->body);
    if (document->answer.status != 200 || !page) return true;
    return page->objects.empty() ? page->next.has_value()
                                 : page->objects.front().path.starts_with(alias);
  }

  // Adds this page and all that follow. Returns whether they have any key.
  Result<bool> add_pages(const std::string& prefix, Page page, std::vector<Object>& objects) {
    std::set<std::string> positions;
    for (bool exists = false;;) {
      exists = exists || !page.objects.empty();
      for (Object& object : page.objects) P2P_TRY(add(prefix, std::move(object), objects));
      if (!page.next) return exists;

      const std::string position = *page.next;
      if (position.empty() || !positions.insert(position).second)
        return malformed("the listing does not advance to its next page");
      P2P_ASSIGN(page, get_page(prefix, position, false));
    }
  }

  Status check_objects(std::vector<Object>& objects) {
    // The right to list does not include the right to read.
    const auto file = std::find_if(objects.begin(), objects.end(),
                                   [](const Object& each) { return !each.path.ends_with('/'); });
    if (options_.checks_access && file != objects.end())
      if (const auto read = get(bucket_.request(url_.key + file->path));
          !read && read.error().cause != Cause::kNotFound)
        return read.error();
    correct_empty_objects(objects);
    return {};
  }

  Result<Document> get(const Request& request) {
    const auto send = [&] {
      return request.is_listing ? get_document(client_, request, options_.timeout, options_.stop)
                                : get_first_byte(client_, request, options_.timeout, options_.stop);
    };
    P2P_ASSIGN(Document document, send());
    if (url_.store == Store::kS3 &&
        (document.answer.status / 100 == 3 || document.answer.status == 400)) {
      // Not every redirect names the region, but the response to HeadBucket does.
      Request head = bucket_.request("");
      head.head = true;
      (void)client_.perform(head, {}, options_.stop);
      P2P_ASSIGN(document, send());
    }
    if (document.answer.status == 200 || document.answer.status == 206) return document;
    return bucket_.error_for(request, document.answer, document.body);
  }

  Result<Page> get_page(const std::string& prefix, const std::string& position, bool is_probe,
                        bool is_retry = false) {
    P2P_ASSIGN(const Document document,
               get(bucket_.request(prefix, bucket_.page_query(prefix, is_probe) + position)));
    auto page = bucket_.parse_page(document.body);
    if (page) return page;
    if (!is_retry) return get_page(prefix, position, is_probe, true);  // it may be truncated
    return malformed(page.error().message + "; check " +
                     (url_.store == Store::kS3 ? "AWS_ENDPOINT_URL" : "the endpoint"));
  }

  // An empty object is never read, so no later check would notice that its listed size is wrong.
  // Only those are requested whose ETag looks like the MD5 of some data. One that is not
  // confirmed keeps a size of 1, so that the download reads it, and handles its failure.
  void correct_empty_objects(std::vector<Object>& objects) {
    std::vector<Object*> doubtful;
    for (Object& each : objects)
      if (each.bytes() == 0 && !each.path.ends_with('/') && !each.is_archived &&
          md5_of_etag(each.state.etag) != Checksum())
        doubtful.emplace_back(&each)->state.bytes = 1;
    for_each_index(kObjectStoreConnections, doubtful.size(), [&](std::size_t i) {
      const auto read = get(bucket_.request(url_.key + doubtful[i]->path));
      if (read) doubtful[i]->state.bytes = read->answer.file_bytes.value_or(1);
      return read || read.error().cause == Cause::kNotFound;
    });
  }

  Status add(const std::string& prefix, Object object, std::vector<Object>& objects) const {
    if (!object.path.starts_with(prefix))
      return malformed("the listing has a key outside the prefix");
    object.path.erase(0, url_.key.size());
    if (object.path.empty()) return {};  // the marker of the folder itself
    P2P_ASSIGN(const bool is_kept, options_.keeps ? options_.keeps(object) : true);
    if (is_kept) objects.push_back(std::move(object));
    return {};
  }

  Error malformed(const std::string& problem) const {
    return malformed_error("cannot list ", url_.text(), ": ", problem);
  }

  Client& client_;
  const Listing& listing_;
  Bucket& bucket_;
  const BucketUrl& url_;
  const ListOptions& options_;
};

Result<Listing> empty_listing(const BucketUrl& url, const Caller& caller,
                              const ListOptions& options) {
  P2P_ASSIGN(const auto bucket, open_bucket(url, caller));
  bucket->on_refused = options.on_refused;
  Listing listing{.request = bucket->request(url.key),
                  .location = bucket->location(url.key),
                  .name = last_segment(url.text()),
                  .is_folder = url.is_prefix(),
                  .needs_credentials = caller.credentials != nullptr || !caller.headers.empty(),
                  .has_access_by_object = url.is_prefix(),
                  .checksums = std::make_shared<ObjectChecksums>(bucket),
                  .bucket = bucket};
  static constexpr char kChecksumMode[] = "x-amz-checksum-mode";
  if (url.store == Store::kS3 && !has_header_named(caller.headers, kChecksumMode))
    listing.request.headers.emplace_back(kChecksumMode, "ENABLED");
  return listing;
}

}  // namespace

std::string normalize_etag(std::string_view etag) {
  if (etag.starts_with("W/")) return {};
  if (etag.size() >= 2 && etag.starts_with('"') && etag.ends_with('"'))
    etag = etag.substr(1, etag.size() - 2);
  const auto is_allowed = [](unsigned char each) {
    return absl::ascii_isgraph(each) && each != '"';
  };
  if (etag.empty() || !std::all_of(etag.begin(), etag.end(), is_allowed)) return {};
  return '"' + std::string(etag) + '"';
}

Checksum decode_checksum(Checksum::Kind kind, std::string_view base64) {
  Checksum checksum{kind};
  const bool is_base64 = absl::Base64Unescape(std::string(base64), &checksum.value);
  return is_base64 && checksum.has_valid_length() ? checksum : Checksum();
}

Bucket::Bucket(BucketUrl url, Caller caller, std::string root)
    : url_(std::move(url)), caller_(std::move(caller)), root_(std::move(root)) {}

Request Bucket::request(const std::string& key, const std::string& query) {
  return {.url = root_ + (query.empty() ? encode_path(key) : "?" + query),
          .headers = caller_.headers,
          // A redirect of AWS needs a new signature. Other S3 services redirect to presigned URLs.
          .follows_redirects = !caller_.endpoint.empty(),
          .keeps_dot_segments = true,
          .authorizer = shared_from_this(),
          .certificates = caller_.certificates,
          .wants_stored_bytes = query.empty(),
          .key = key,
          .is_listing = !query.empty()};
}

Credentials Bucket::last_used() const {
  const std::lock_guard lock(mutex_);
  return last_used_;
}

Bucket::Attempt Bucket::last_attempt() {
  const std::lock_guard lock(mutex_);
  return attempts_[std::this_thread::get_id()];
}

Result<Bucket::Attempt> Bucket::next_attempt(const std::string& key, const std::stop_token& stop) {
  if (!caller_.credentials) return Attempt{key, {}};
  std::unique_lock lock(mutex_);
  const Attempt last = std::exchange(attempts_[std::this_thread::get_id()], Attempt());
  lock.unlock();

  const auto current = caller_.credentials->get(stop);
  if (!current && stop.stop_requested()) return current.error();

  if (last.refusal && last.key == key) {
    if (!current)
      return current.error().reworded(last.refusal->message, "; ", current.error().message);
    if (*current == last.credentials) return *last.refusal;
    return Attempt{key, *current, true};
  }

  if (current) return Attempt{key, *current};
  // A failed reload stops no other request, since the refusal may have been about one object.
  if (const Credentials used = last_used(); used != Credentials()) return Attempt{key, used};
  return current.error();
}

Status Bucket::authorize(Request& request, const std::stop_token& stop) {
  P2P_ASSIGN(const Attempt attempt, next_attempt(request.key, stop));
  {
    const std::lock_guard lock(mutex_);
    last_used_ = attempt.credentials;
    attempts_[std::this_thread::get_id()] = attempt;
  }

  // A URL that an earlier response has redirected to is presigned.
  return request.url.starts_with(root_) ? sign(request, attempt.credentials) : Status();
}

Result<bool> Bucket::on_rejected(const Request& sent, const Answer& answer, std::string_view body) {
  if (const auto repeats = adapt(sent, answer, body)) return *repeats;
  const int status = answer.status;
  if (status == 412)
    return corrupt_error(Cause::kSourceChanged, url_.text_for(sent.key),
                         " changed while it was read. Fetch or mount it again");
  if (!may_refuse_credentials(status) && status != 404 && status != 409) return false;

  const Attempt attempt = last_attempt();
  Error error = error_for(sent, answer, body);
  if (error.code == ErrorCode::kRefused && on_refused)
    on_refused(identity_of(caller_, attempt.credentials));
  if (!caller_.credentials || !answer.redirected_to.empty() || !may_refuse_credentials(status))
    return error;
  // Some sources issue another token each time, so a denied object would be repeated in vain.
  if (attempt.is_repeat) return error;

  caller_.credentials->on_expired(attempt.credentials);
  const std::lock_guard lock(mutex_);
  attempts_[std::this_thread::get_id()].refusal = std::move(error);
  return true;
}

std::string Bucket::advice_on_login(const char* if_anonymous) const {
  return has_header_named(caller_.headers, "Authorization")
             ? "check that the Authorization header is valid, has not expired and gives access"
             : if_anonymous;
}

Error Bucket::error_for(const Request& request, const Answer& answer, std::string_view body) const {
  const Credentials used = last_used();
  Refusal refusal = refusal_of(answer, body, used);
  std::vector<std::string> secrets = {used.session_token, used.sas};
  for (const auto& [name, value] : request.headers)
    if (name != "Host") secrets.push_back(value);
  std::string message = absl::StrCat(
      request.is_listing ? "cannot list " : "cannot read ", url_.text_for(request.key), " at ",
      split_url(request.url).value_or(UrlParts()).authority(), ": status ", answer.status);
  if (!refusal.code.empty()) absl::StrAppend(&message, " ", quote_server(refusal.code, secrets));
  if (!refusal.message.empty())
    absl::StrAppend(&message, " (", quote_server(refusal.message, secrets), ")");
  if (is_transient(answer.status)) refusal.advice = advice_on_busy(answer);
  if (answer.status == 404 && refusal.advice.empty() && absl::StrContains(request.key, '*'))
    refusal.advice = "for a wildcard, fetch the prefix with --only PATTERN";
  if (!refusal.advice.empty()) absl::StrAppend(&message, "; ", refusal.advice);

  const bool is_object_of_prefix = !request.is_listing && request.key != url_.key;
  // These say nothing about one object of a prefix. Google states no error code.
  const bool is_page = refusal.code.empty() && !request.head;
  const bool is_about_bucket =
      url_.store != Store::kGoogle && (is_page || refusal.code == "NoSuchBucket");
  if (cause_of_status(answer.status) == Cause::kNotFound && is_object_of_prefix && is_about_bucket)
    return malformed_error(Cause::kNotFound, message);
  // S3 refuses a token with status 400, and Azure an anonymous or archived read with 409.
  const bool is_refused = refusal.is_about_credentials || answer.status == 409;
  const ErrorCode code = is_refused ? ErrorCode::kRefused : error_code_for_status(answer.status);
  if (code == ErrorCode::kRefused || answer.status == 400)
    message += sent_credentials(caller_, answer);
  return {code, message, cause_of_status(answer.status)};
}

Object object_of(const Listing& listing, std::string path, const Answer& answer) {
  Object object{std::move(path), {answer.file_bytes, normalize_etag(answer.header("etag"))}};
  if (object.state.etag.empty()) object.state.last_modified = answer.header("last-modified");
  object.state.lacks_digest = true;
  if (listing.bucket) listing.bucket->describe(answer, object);
  return object;
}

Status probe_bucket(const BucketUrl& url, const Caller& caller, Duration retry_time) {
  P2P_ASSIGN(const auto bucket, open_bucket(url, caller));
  Client client({.connect_time = kBucketProbeTime, .stall_time = kBucketProbeTime});
  const Request request =
      bucket->request(url.key, url.is_prefix() ? bucket->page_query(url.key, true) : "");

  P2P_ASSIGN(const Document document, url.is_prefix()
                                          ? get_document(client, request, retry_time, {})
                                          : get_first_byte(client, request, retry_time, {}));
  if (document.answer.status / 100 == 2) return {};
  return bucket->error_for(request, document.answer, document.body);
}

Result<Listing> list_bucket(Client& client, const std::string& url, const Caller& caller,
                            const ListOptions& options) {
  P2P_ASSIGN(const BucketUrl parsed, parse_bucket_url(url));
  P2P_ASSIGN(Listing listing, empty_listing(parsed, caller, options));
  Lister lister(client, listing, parsed, options);
  P2P_ASSIGN(listing.objects, parsed.is_prefix() ? lister.list_prefix() : lister.list_object());
  return listing;
}

Result<std::optional<Listing>> list_stems(Client& client, const std::string& url,
                                          const Caller& caller,
                                          const std::vector<std::string>& stems,
                                          const ListOptions& options) {
  P2P_ASSIGN(const BucketUrl parsed, parse_bucket_url(url));
  if (!parsed.is_prefix()) return {std::nullopt};

  P2P_ASSIGN(Listing listing, empty_listing(parsed, caller, options));
  Lister lister(client, listing, parsed, options);
  P2P_ASSIGN(listing.objects, lister.list_stems(stems));
  if (listing.objects.empty()) return {std::nullopt};
  return {std::move(listing)};
}

}  // namespace p2p::origin
