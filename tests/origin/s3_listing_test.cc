#include "origin/s3_listing.h"

#include <atomic>
#include <catch2/catch.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/limits.h"
#include "base/random.h"
#include "origin/aws_providers.h"
#include "origin/aws_signature.h"
#include "origin/bucket.h"
#include "origin/document.h"
#include "origin/listing.h"
#include "tests/origin/results.h"
#include "tests/origin/scripted_server.h"

using namespace p2p;
using namespace p2p::origin;
using Catch::Contains;
using p2p::test::answer;
using p2p::test::Asked;
using p2p::test::check_error;
using p2p::test::Reply;
using p2p::test::ScriptedServer;
using p2p::test::value_of;
using namespace std::chrono_literals;

namespace {

// Gives the session token "SECRET-token-1" first, and counts up to `last` with each renewal.
Caller signing_caller(const std::string& endpoint, int last = 1, const char* secret = "SECRET") {
  auto provider = [number = 0, last, secret](const std::stop_token&) mutable {
    number = std::min(number + 1, last);
    return IssuedCredentials{{"key", secret, absl::StrCat("SECRET-token-", number)}};
  };
  const IssuedCredentials first = provider({});
  return {.endpoint = endpoint, .credentials = renewing_credentials(first, provider)};
}

Result<Listing> list(const std::string& url, const ScriptedServer& server,
                     const ListOptions& options = {}) {
  Client client;
  return list_bucket(client, url, signing_caller(server.url()), options);
}

Reply first_byte() {
  return {answer("x", "Content-Range: bytes 0-0/10\r\nETag: \"e\"\r\n", "206 Part")};
}

Reply s3_error(const std::string& status, const std::string& code, const std::string& more = "",
               const std::string& headers = "") {
  return {answer(absl::StrCat("<Error><Code>", code, "</Code>", more, "</Error>"), headers,
                 status + " Error")};
}

std::string page(const std::vector<std::string>& keys, const std::string& more = "") {
  std::string xml =
      "<?xml version='1.0'?><ListBucketResult xmlns='http://s3.amazonaws.com/doc/2006-03-01/'>";
  for (const std::string& key : keys)
    absl::StrAppend(&xml, "<Contents><Key>", key,
                    "</Key><ETag>&quot;e&quot;</ETag><Size>10</Size></Contents>");
  return xml + more + "</ListBucketResult>";
}

bool is_listing(const Asked& asked) { return asked.target().find('?') != std::string::npos; }

std::vector<std::string> paths_of(const Listing& listing) {
  std::vector<std::string> paths;
  paths.reserve(listing.objects.size());
  for (const Object& object : listing.objects) paths.push_back(object.path);
  return paths;
}

}  // namespace

TEST_CASE("signatures match the examples in the S3 API reference") {
  const auto authorization = [](const std::string& target, Headers headers = {}) {
    Request request{.url = "https://examplebucket.s3.amazonaws.com" + target,
                    .headers = std::move(headers)};
    REQUIRE(sign_request(request,
                         {"AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"},
                         {"us-east-1", "s3", 1369353600}));
    return request.headers.back().second;
  };
  CHECK(authorization("/test.txt", {{"Range", "bytes=0-9"}}) ==
        "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, "
        "SignedHeaders=host;range;x-amz-content-sha256;x-amz-date, "
        "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
  CHECK(authorization("/?lifecycle")
            .ends_with("fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
  CHECK(authorization("/?prefix=J&max-keys=2")
            .ends_with("34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"));
}

TEST_CASE("a bucket is addressed by subdomain or by path") {
  CHECK(s3_bucket_url("data", "", "eu-west-1", "") == "https://data.s3.eu-west-1.amazonaws.com/");
  CHECK(s3_bucket_url("data", "", "cn-north-1", "path") ==
        "https://s3.cn-north-1.amazonaws.com.cn/data/");
  CHECK(s3_bucket_url("a.b.c", "", "us-east-1", "") == "https://s3.us-east-1.amazonaws.com/a.b.c/");
  CHECK(s3_bucket_url("Old_Name", "", "us-east-1", "") ==
        "https://s3.us-east-1.amazonaws.com/Old_Name/");
  CHECK(s3_bucket_url("data", "https://s.example/x", "r", "auto") == "https://s.example/x/data/");
  CHECK(s3_bucket_url("data", "https://s.example:1", "r", "virtual") ==
        "https://data.s.example:1/");
  CHECK(s3_bucket_url("data", "http://127.0.0.1:1", "r", "virtual") == "http://127.0.0.1:1/data/");
  for (const char* url :
       {"s3://", "s3:///key", "s3://../key", "s3://a b/key", "s3://id:SECRET@bucket/key", "s3:/a"})
    check_error(parse_bucket_url(url), ErrorCode::kUsage, "write s3://BUCKET/KEY");
}

TEST_CASE("an object's location does not depend on the caller's region or addressing style") {
  const auto location = [](const Caller& caller) {
    return value_of(open_bucket({Store::kS3, "data"}, caller))->location("a b");
  };
  CHECK(location({}) == location({.region = "eu-west-1", .addressing_style = "path"}));
  CHECK(location({}) != location({.region = "cn-north-1"}));
  CHECK(location({}) != location({.region = "us-gov-west-1"}));
  CHECK(location({.endpoint = "https://S.example:443/", .addressing_style = "virtual"}) ==
        "https://s.example/data/a%20b");
}

TEST_CASE("a redirect of AWS moves requests to the bucket's region") {
  const auto bucket = value_of(open_bucket({Store::kS3, "data"}, {}));
  const auto authorized = [&] {
    Request request = bucket->request("key");
    REQUIRE(bucket->authorize(request, {}));
    return request;
  };
  const Request first = authorized();
  const auto repeats = [&](const Request& sent, const std::string& region) {
    return value_of(bucket->on_rejected(
        sent, {.status = 301, .headers = {{"x-amz-bucket-region", region}}}, ""));
  };
  CHECK_FALSE(repeats(first, "other.example/"));
  CHECK(repeats(first, "eu-west-1"));
  CHECK(repeats(first, "eu-west-1"));  // a parallel request
  CHECK(authorized().url == "https://data.s3.eu-west-1.amazonaws.com/key");
  CHECK_FALSE(repeats(authorized(), "eu-west-1"));
}

TEST_CASE("an object is probed with one signed request for its literal key") {
  const ScriptedServer server([](const Asked&) { return first_byte(); });
  const Listing listing = value_of(list("s3://bucket/../a b+%41?#", server));
  REQUIRE(server.asked().size() == 1);
  CHECK(server.asked()[0].target() == "/bucket/../a%20b%2B%2541%3F%23");
  CHECK(server.asked()[0].header("x-amz-security-token") == "SECRET-token-1");
  CHECK(listing.name == "a b+%41?#");
  CHECK((listing.needs_credentials && !listing.is_folder));
  CHECK(paths_of(listing) == std::vector<std::string>{""});
  CHECK(listing.objects[0].bytes() == 10);
  CHECK(listing.objects[0].state.etag == "\"e\"");
}

TEST_CASE("an anonymous caller reads an empty object") {
  const ScriptedServer server([](const Asked& asked) {
    return asked.has("range") ? s3_error("416", "InvalidRange") : Reply{answer("")};
  });
  Client client;
  const Listing listing =
      value_of(list_bucket(client, "s3://bucket/empty", {.endpoint = server.url()}, {}));
  CHECK(listing.objects.at(0).bytes() == 0);
  CHECK_FALSE(listing.needs_credentials);
  CHECK_FALSE(server.asked().at(0).has("authorization"));
}

TEST_CASE("a prefix is listed page by page, through throttling and a broken connection") {
  std::atomic<int> attempts = 0;
  const ScriptedServer server([&](const Asked& asked) -> Reply {
    if (!is_listing(asked)) return first_byte();
    if (asked.target() == "/bucket/?list-type=2&encoding-type=url&prefix=p%20q%2F")
      return {answer(
          page({"p+q/", "p+q/d/", "p+q/d/a+b%2B%25", "p+q/skip"},
               "<IsTruncated>true</IsTruncated><NextContinuationToken>a+/=</NextContinuationToken>"
               "<EncodingType>url</EncodingType>"))};
    if (asked.target().ends_with("&continuation-token=a%2B%2F%3D"))
      return {answer(page({"p q/e+%41&amp;"}, "<IsTruncated>true</IsTruncated>"))};
    if (++attempts == 1) return s3_error("503", "SlowDown");
    if (attempts == 2) return {answer(page({})).substr(0, 60), Reply::kCut};
    return {answer(page({"p q/../x"}))};
  });
  const Listing listing = value_of(
      list("s3://bucket/p q/", server,
           {.timeout = 60s, .keeps = [](const Object& each) { return each.path != "skip"; }}));
  CHECK(paths_of(listing) == std::vector<std::string>{"d/", "d/a b+%", "e+%41&", "../x"});
  CHECK((listing.is_folder && listing.has_access_by_object));
  CHECK(listing.name == "p q");
  CHECK_THAT(server.asked().at(2).target(), Contains("&marker=p%20q%2Fe"));
  CHECK(server.url(server.asked().back().target()) == listing.request_for(listing.objects[1]).url);
}

TEST_CASE("a faulty listing is an error") {
  std::string deep;
  for (std::size_t level = 0; level <= kMaxNesting; ++level) deep += "<a>";
  const auto [body, part] = GENERATE_COPY(table<std::string, std::string>({
      {"<html></html>", "not a bucket listing"},
      {page({"p/a"}).substr(0, 120), "invalid XML"},
      {"<!DOCTYPE a [<!ENTITY b 'c'>]><ListBucketResult/>", "DOCTYPE"},
      {deep, "nested too deeply"},
      {page({"other"}), "outside the prefix"},
      {page({}, "<Contents><Key>p/a</Key><Size>-1</Size></Contents>"), "lacks its key or size"},
      {page({}, "<Error><Code>InternalError</Code></Error>"), "an error within the listing"},
      {page({}, "<IsTruncated>trud</IsTruncated>"), "does not advance"},
      {page({}, "<NextContinuationToken>a</NextContinuationToken>"), "does not advance"},
      {page({}, "<IsTruncated>true</IsTruncated>"), "does not advance"},
      {page({}, "<IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken>"),
       "does not advance"},
  }));
  const ScriptedServer server([text = body](const Asked&) { return Reply{answer(text)}; });
  check_error(list("s3://bucket/p/", server), ErrorCode::kMalformed, part);
}

TEST_CASE("an endless listing page ends at the limit") {
  const ScriptedServer server([](const Asked&) {
    return Reply{"HTTP/1.1 200 OK\r\n\r\n", Reply::kCut, std::string(1 << 16, ' ')};
  });
  check_error(list("s3://bucket", server), ErrorCode::kLimit, std::to_string(kMaxDocumentBytes));
  CHECK(quote_server(std::string(9999, 'a'), {}).size() == kMaxQuotedBytes + 3);
}

TEST_CASE("any key survives a listing") {
  Random random(3);
  for (int round = 0; round < 1000; ++round) {
    std::string key(1 + random.below(20), ' ');
    for (char& each : key)
      each = random.chance(0.5) ? " +%/&<"[random.below(6)] : static_cast<char>(random.below(256));
    const std::string encoded =
        absl::StrReplaceAll(encode_path(key), {{"%20", round % 2 == 0 ? "+" : "%20"}});
    REQUIRE(value_of(parse_s3_page(page({encoded}, "<EncodingType>url</EncodingType>")))
                .objects.at(0)
                .path == key);
  }
}

TEST_CASE("an object without a usable ETag is identified by its time") {
  CHECK(normalize_etag("abc-2") == "\"abc-2\"");
  for (const char* etag : {"", "\"\"", "W/\"a\"", "a\r\nb"}) CHECK(normalize_etag(etag).empty());
  const Page parsed = value_of(
      parse_s3_page(page({},
                         "<Contents><Key>a</Key><Size>1</"
                         "Size><LastModified>2013-05-24T00:00:00.5Z</LastModified></Contents>")));
  CHECK(parsed.objects.at(0).state.last_modified == "Fri, 24 May 2013 00:00:00 GMT");
}

TEST_CASE("S3 errors say what to do") {
  const ScriptedServer server([](const Asked& asked) -> Reply {
    const std::string target = asked.target();
    if (target.starts_with("/none/")) return s3_error("404", "NoSuchBucket");
    if (target.find("prefix=dir%2F") != std::string::npos) return {answer(page({"dir/denied"}))};
    if (is_listing(asked)) return {answer(page({}))};
    if (target.ends_with("denied"))
      return s3_error("403", "AccessDenied", "<Message>not SECRET-token-1</Message>");
    if (target.ends_with("cold")) return s3_error("403", "InvalidObjectState");
    if (target.ends_with("busy")) return s3_error("503", "SlowDown");
    if (target.ends_with("moved")) return s3_error("301", "PermanentRedirect");
    return s3_error("404", "NoSuchKey");
  });
  check_error(list("s3://none/a", server), ErrorCode::kUsage, "check the bucket's name");
  check_error(list("s3://bucket/a b", server), ErrorCode::kUsage,
              "cannot read s3://bucket/a b at 127.0.0.1");
  check_error(list("s3://none/a b/", server), ErrorCode::kUsage, "cannot list s3://none/a b/ at");
  check_error(list("s3://bucket/dir", server), ErrorCode::kUsage, "write s3://bucket/dir/");
  check_error(list("s3://bucket/a/", server), ErrorCode::kUsage, "no objects under s3://bucket/a/");
  check_error(list("s3://bucket/dir/", server), ErrorCode::kRefused, "s3:GetObject");
  check_error(list("s3://bucket/cold", server), ErrorCode::kRefused, "restore the object");
  check_error(list("s3://bucket/busy", server), ErrorCode::kUnreachable, "SlowDown");
  check_error(list("s3://bucket/moved", server), ErrorCode::kUsage, "set AWS_REGION");
  const auto refuses = [](const Object&) -> Result<bool> {
    return Error{ErrorCode::kLimit, "too many"};
  };
  check_error(list("s3://bucket/dir/", server, {.keeps = refuses}), ErrorCode::kLimit, "too many");
}

TEST_CASE("a request survives a wrong region, a wrong clock and an expired token at once") {
  const ScriptedServer server([](const Asked& asked) {
    if (asked.header("authorization").find("/eu-west-1/") == std::string::npos)
      return s3_error("400", "AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>");
    if (!asked.header("x-amz-date").starts_with("20130524"))
      return s3_error("403", "RequestTimeTooSkewed", "", "Date: Fri, 24 May 2013 12:00:00 GMT\r\n");
    return asked.header("x-amz-security-token").ends_with('1') ? s3_error("400", "ExpiredToken")
                                                               : first_byte();
  });
  Client client;
  const Listing listing =
      value_of(list_bucket(client, "s3://bucket/a", signing_caller(server.url(), 2), {}));
  CHECK(value_of(client.perform(listing.request, {})).status == 206);
  CHECK(server.asked().size() == 5);
  check_error(list("s3://bucket/a", server), ErrorCode::kRefused, "renew the AWS credentials");
}

TEST_CASE("any refusal loads the credentials again, whatever the store and the request") {
  const Store store = GENERATE(Store::kS3, Store::kGoogle, Store::kAzure);
  const std::string status = GENERATE("400", "401", "403");
  const std::string kind = GENERATE("GET", "HEAD", "listing");
  INFO(static_cast<int>(store) << " " << status << " " << kind);
  const ScriptedServer server([&](const Asked& asked) {
    if (asked.head.find("SECRET-token-1") == std::string::npos) return Reply{answer("")};
    return kind == "HEAD" ? Reply{answer("", "", status + " No")} : s3_error(status, "Unheard");
  });
  const auto send = [&](int tokens) {
    const Caller caller = signing_caller(server.url(), tokens, store == Store::kS3 ? "SECRET" : "");
    const auto bucket = value_of(open_bucket({store, "data"}, caller));
    Request request = bucket->request("a", kind == "listing" ? bucket->page_query("a", false) : "");
    request.head = kind == "HEAD";
    return Client().perform(request, {});
  };

  CHECK(value_of(send(2)).status == 200);
  CHECK(server.asked().size() == 2);

  check_error(send(1), status == "400" ? ErrorCode::kUsage : ErrorCode::kRefused,
              "status " + status);
  CHECK(server.asked().size() == 3);  // the same credentials are not sent again
}

TEST_CASE("a denied object is repeated once, and causes reloads at a bounded rate") {
  const ScriptedServer server([](const Asked&) { return s3_error("403", "AccessDenied"); });
  int reloads = 0;
  const auto provider = [&](const std::stop_token&) {
    return IssuedCredentials{{"key", "SECRET", absl::StrCat("token-", ++reloads)}};
  };
  const auto source =
      renewing_credentials({{"key", "SECRET", "first"}}, provider, [] { return WallTime(1000h); });
  const auto bucket = value_of(
      open_bucket({Store::kS3, "data"}, {.endpoint = server.url(), .credentials = source}));
  Client client;

  check_error(client.perform(bucket->request("a"), {}), ErrorCode::kRefused, "AccessDenied");
  CHECK(reloads == 1);
  CHECK(server.asked().size() == 2);

  for (int i = 0; i < 19; ++i)
    check_error(client.perform(bucket->request("a"), {}), ErrorCode::kRefused, "AccessDenied");
  CHECK(reloads == kRenewalBurst);
  CHECK(server.asked().size() == 20 + kRenewalBurst);
}

TEST_CASE("a denied object and a failed reload leave other objects readable") {
  const ScriptedServer server([](const Asked& asked) {
    return asked.target().ends_with("denied") ? s3_error("403", "AccessDenied") : first_byte();
  });
  const auto source = renewing_credentials({{"key", "SECRET", "token"}},
                                           [](const std::stop_token&) -> Result<IssuedCredentials> {
                                             return refused_error("no login");
                                           });
  const auto bucket = value_of(
      open_bucket({Store::kS3, "data"}, {.endpoint = server.url(), .credentials = source}));
  Client client;

  const auto denied = client.perform(bucket->request("denied"), {});
  check_error(denied, ErrorCode::kRefused, "AccessDenied");
  check_error(denied, ErrorCode::kRefused, "no login");
  CHECK(value_of(client.perform(bucket->request("other"), {})).status == 206);
}

TEST_CASE("a repeated request does not keep the next refusal from loading the credentials") {
  std::atomic<int> valid = 1;
  const ScriptedServer server([&](const Asked& asked) {
    const bool is_valid =
        asked.header("x-amz-security-token").ends_with(absl::StrCat(valid.load()));
    return is_valid ? first_byte() : s3_error("403", "AccessDenied");
  });
  const auto bucket = value_of(open_bucket({Store::kS3, "data"}, signing_caller(server.url(), 3)));
  Client client;

  for (valid = 2; valid <= 3; ++valid)
    CHECK(value_of(client.perform(bucket->request("a"), {})).status == 206);
}

TEST_CASE("the region is taken from HeadBucket if a redirect does not name it") {
  const ScriptedServer server([](const Asked& asked) -> Reply {
    if (asked.method() == "HEAD")
      return {answer("", "x-amz-bucket-region: eu-west-1\r\n", "403 No")};
    if (asked.header("authorization").find("/eu-west-1/") != std::string::npos) return first_byte();
    return s3_error("301", "PermanentRedirect");
  });
  CHECK(value_of(list("s3://bucket/a", server)).objects.size() == 1);
}

TEST_CASE("a redirect to another host carries no credentials") {
  const ScriptedServer storage([](const Asked&) { return first_byte(); });
  const ScriptedServer server(
      [&](const Asked&) { return test::redirect(storage.url("/presigned")); });
  CHECK(value_of(list("s3://bucket/a", server)).objects.size() == 1);
  CHECK_THAT(storage.asked().at(0).head, !Contains("SECRET") && !Contains("Signature"));
}

TEST_CASE("a part with status 200 is not taken for the whole object") {
  const ScriptedServer server(
      [](const Asked&) { return Reply{answer("x", "Content-Range: bytes 0-0/10\r\n")}; });
  CHECK(value_of(list("s3://bucket/a", server)).objects.at(0).bytes() == 10);
}
