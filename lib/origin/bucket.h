// Bucket: the requests to one bucket of an object store. A subclass has all that differs between
// the stores: how requests are addressed and signed, and how responses are read. Thread-safe.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "origin/listing.h"
#include "origin/url.h"

namespace p2p::origin {

// One response to a listing request.
struct Page {
  std::vector<Object> objects;  // `path` is the whole key
  // Unless this is the last page: the parameter that requests the next one, as "&marker=...".
  std::optional<std::string> next = std::nullopt;
};

// Strong and in quotes, which some servers omit. Empty if it cannot be used in a condition.
std::string normalize_etag(std::string_view etag);

// The checksum with this value in base64; kNone if that is invalid.
Checksum decode_checksum(Checksum::Kind kind, std::string_view base64);

class Bucket : public Authorizer, public std::enable_shared_from_this<Bucket> {
 public:
  // For an object, or with a `query` for the listing of a prefix. Its URL has no credentials, and
  // becomes that of the store's API when the request is sent.
  Request request(const std::string& key, const std::string& query = {});
  // For a response to `request` with an unwanted status.
  Error error_for(const Request& request, const Answer& answer, std::string_view body) const;

  Status authorize(Request& request, const std::stop_token& stop) final;
  // Redirects and transient statuses are left to the caller.
  Result<bool> on_rejected(const Request& sent, const Answer& answer, std::string_view body) final;

  const BucketUrl& url() const { return url_; }
  // See identity_of(). It has the credentials of the latest request.
  Digest identity() const { return identity_of(caller_, last_used()); }
  // See ListOptions. Set it before the first request.
  std::function<void(const Digest&)> on_refused;

  // See Listing::location.
  virtual std::string location(std::string_view key) const { return root_ + encode_path(key); }
  // The query for a prefix's first page; with `is_probe`, for its first object only.
  virtual std::string page_query(const std::string& prefix, bool is_probe) const = 0;
  virtual Result<Page> parse_page(std::string_view body) const = 0;
  // Adds to `object`, which has its size and ETag, what else a listing would state.
  virtual void describe(const Answer& answer, Object& object) const = 0;

 protected:
  // `root` is the URL of the bucket, with a final '/'.
  Bucket(BucketUrl url, Caller caller, std::string root);

  struct Refusal {
    std::string code, message, advice;
    bool is_about_credentials = false;  // although the status is neither 401 nor 403
  };
  // Completes the request's URL and headers. An anonymous caller has empty credentials.
  virtual Status sign(Request& request, const Credentials& credentials) = 0;
  // `credentials` are those of the latest request.
  virtual Refusal refusal_of(const Answer& answer, std::string_view body,
                             const Credentials& credentials) const = 0;
  // Learns from a rejection, and returns whether to repeat the request. Nothing: it is as usual.
  virtual std::optional<bool> adapt(const Request&, const Answer&, std::string_view) { return {}; }

  // For a caller without `credentials`. Returns `if_anonymous` unless a header stands in for them.
  std::string advice_on_login(const char* if_anonymous) const;

  const BucketUrl url_;
  const Caller caller_;
  const std::string root_;
  mutable std::mutex mutex_;

 private:
  // A refused request is repeated once, if the reloaded credentials differ.
  struct Attempt {
    std::string key;
    Credentials credentials;
    bool is_repeat = false;
    std::optional<Error> refusal = std::nullopt;  // set while the repeat is due
  };

  Credentials last_used() const;
  Attempt last_attempt();
  Result<Attempt> next_attempt(const std::string& key, const std::stop_token& stop);

  Credentials last_used_;
  // The latest of each thread, since a client makes all attempts of a request on one thread.
  std::map<std::thread::id, Attempt> attempts_;
};

// Checks the caller's settings.
Result<std::shared_ptr<Bucket>> open_bucket(const BucketUrl& url, Caller caller);

// As list_bucket() for a prefix, but requests only the paths that begin with one of the `stems`.
// Those are sorted, and none begins with another. Returns nothing if a whole listing might have
// another outcome, which includes a stem without a kept object. Blocks.
Result<std::optional<Listing>> list_stems(Client& client, const std::string& url,
                                          const Caller& caller,
                                          const std::vector<std::string>& stems,
                                          const ListOptions& options);

inline constexpr Duration kBucketProbeTime = std::chrono::seconds(5);
// Reads one byte of the object, or one entry of the prefix. A busy server is retried for
// `retry_time`, and a silent one is given up after kBucketProbeTime. Blocks.
Status probe_bucket(const BucketUrl& url, const Caller& caller, Duration retry_time = {});

}  // namespace p2p::origin
