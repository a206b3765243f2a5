// Google Cloud Storage and Azure Blob Storage: URLs, listings, versions and credentials.
#include <atomic>
#include <catch2/catch.hpp>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "base/redact.h"
#include "origin/azure.h"
#include "origin/azure_credentials.h"
#include "origin/credentials.h"
#include "origin/document.h"
#include "origin/google.h"
#include "origin/google_credentials.h"
#include "origin/object_checksums.h"
#include "tests/origin/results.h"
#include "tests/origin/scripted_server.h"
#include "tests/origin/test_home.h"

namespace p2p::origin::cloud_stores_test {
namespace {

using Catch::Contains;
using test::answer;
using test::Asked;
using test::check_error;
using test::Reply;
using test::ScriptedServer;
using test::TestHome;
using test::value_of;
using namespace std::chrono_literals;

constexpr char kDate[] = "Fri, 24 May 2013 00:00:00 GMT";
constexpr char kMd5[] = "kAFQmDzST7DWlj99KOF/cg==", kCrc32c[] = "Nks/tw==";  // of "abc"

std::string azure_page(const std::string& name, const std::string& more = "",
                       const std::string& bytes = "3") {
  return absl::StrCat("\xef\xbb\xbf<EnumerationResults ContainerName='c'><Blobs><Blob>", name,
                      "<Properties><Last-Modified>", kDate,
                      "</Last-Modified><Etag>0x1</Etag><Content-Length>", bytes,
                      "</Content-Length><Content-MD5>", kMd5, "</Content-MD5></Properties>", more,
                      "</Blob></Blobs><NextMarker/></EnumerationResults>");
}

std::string google_page(const std::string& name) {
  return absl::StrCat(R"({"kind": "storage#objects", "items": [{"name": ")", name,
                      R"(", "size": "3", "generation": "1", "crc32c": ")", kCrc32c, R"("}]})");
}

// The object "p/a" in the three stores. It ignores conditions, as a cache may.
Reply serve_object(const Asked& asked, int version) {
  const std::string target = asked.target();
  if (target.find("comp=list") != target.npos) return {answer(azure_page("<Name>p/a</Name>"))};
  if (target.starts_with("/storage/v1/")) return {answer(google_page("p/a"))};
  if (target.find("list-type") != target.npos)
    return {
        answer("<ListBucketResult><Contents><Key>p/a</Key><ETag>0x1</ETag><Size>3</Size>"
               "<LastModified>2013-05-24T00:00:00Z</LastModified></Contents></ListBucketResult>")};
  if (version <= 0) return {answer("", "", version == 0 ? "404 Gone" : "412 Changed")};
  std::string reply =
      answer("abc", absl::StrCat("ETag: \"0x", version, "\"\r\nx-goog-generation: ", version,
                                 "\r\nLast-Modified: ", kDate, "\r\nContent-MD5: ", kMd5,
                                 "\r\nx-goog-hash: md5=", kMd5, ", crc32c=", kCrc32c, "\r\n"));
  if (asked.method() == "HEAD") reply.resize(reply.size() - 3);
  return {reply};
}

Result<std::string> read_object(Client& client, const Listing& listing) {
  std::string text;
  FileState state = listing.objects.at(0).state;
  P2P_TRY(read_file(client, listing.request_for(listing.objects[0]), state, 0, [&](ByteView bytes) {
    text += text_of(bytes);
    return Status();
  }));
  return text;
}

Credentials credentials_for(const std::string& url) {
  const Caller caller = value_of(caller_for(url, {}));
  return caller.credentials ? value_of(caller.credentials->get({})) : Credentials();
}

Reply token_reply(const std::string& token = "SECRET-token") {
  return {answer(absl::StrCat(R"({"access_token": ")", token, R"(", "expires_in": 3600})"))};
}

}  // namespace

TEST_CASE("the spellings of an Azure URL name one folder, and lose their SAS") {
  const std::string text = "az://acct.blob.core.windows.net/data/a b/";
  for (const std::string url :
       {"az://acct.blob.core.windows.net/data/a b/", "AZURE://Acct.dfs.core.windows.net/data/a b/",
        "abfss://data@acct.dfs.core.windows.net/a b/",
        "wasbs://data@acct.blob.core.windows.net/a b/",
        "https://acct.blob.core.windows.net/data/a%20b/",
        "https://acct.dfs.core.windows.net/data/a%20b/*"}) {
    INFO(url);
    CHECK(scheme_of(url) == Scheme::kBucket);
    CHECK(without_sas(url) == text);
    CHECK(without_sas(url + "?sv=1&sig=SECRET") == text);
    CHECK(value_of(parse_bucket_url(url + "?sv=1&sig=SECRET")).sas == "sv=1&sig=SECRET");
    CHECK(redact_secrets(url) == url);
  }
  CHECK(without_sas("https://acct.blob.core.windows.net/data?sr=c&sig=SECRET") ==
        "az://acct.blob.core.windows.net/data/");
  CHECK(value_of(parse_bucket_url("az://$web/what?#%41")).key == "what?#%41");
  CHECK(without_sas("gs://b/a?sig=1") == "gs://b/a?sig=1");
  for (const char* url :
       {"az://", "az://a.example/c/?sig=SECRET", "abfs://c@a.example/x",
        "az://acct.blob.core.windows.net/", "az://c/a?sig=1?sig=SECRET", "abfs://box?x"}) {
    INFO(url);
    check_error(parse_bucket_url(url), ErrorCode::kUsage, "write az://CONTAINER/PATH");
    CHECK_THAT(without_sas(url), !Contains("SECRET"));
    check_error(parse_bucket_url(without_sas(url)), ErrorCode::kUsage, "write az://CONTAINER/PATH");
  }
  check_error(parse_bucket_url("gs://" + std::string(256, 'a')), ErrorCode::kUsage, "write gs://");
}

TEST_CASE("the https URL of a blob, or of Azure's API, stays a web URL") {
  for (const char* url :
       {"https://acct.blob.core.windows.net/data/a?sr=c&sig=1",
        "https://acct.blob.core.windows.net/in-root",
        "https://acct.blob.core.windows.net/in.root?sr=c&sig=1",
        "https://acct.blob.core.windows.net/data/?restype=container&comp=list",
        "https://acct.blob.core.windows.net/", "https://acct.blob.core.windows.net.example/data/",
        "https://acct.z1.web.core.windows.net/data/"}) {
    CHECK(scheme_of(url) == Scheme::kWeb);
    CHECK(without_sas(url) == url);
  }
}

TEST_CASE("any bucket URL parses again from its text, without a SAS") {
  const std::vector<std::string> schemes = {"az://", "abfss://", "gs://", "https://"},
                                 words = {"/",
                                          "/",
                                          "c",
                                          "@",
                                          "?",
                                          "sig=",
                                          "%3F",
                                          "#",
                                          "*",
                                          "&sr=c",
                                          "a.blob.core.windows.net",
                                          "a.blob.core.windows.net/c/"};
  Random random(5);
  int valid = 0;
  for (int round = 0; round < 3000; ++round) {
    std::string text = schemes[random.below(schemes.size())];
    for (auto left = random.below(7); left > 0; --left) text += words[random.below(words.size())];
    const auto url = parse_bucket_url(text);
    if (!url) continue;
    ++valid;
    INFO(text);
    const BucketUrl again = value_of(parse_bucket_url(url->text()));
    REQUIRE((again.sas.empty() && again.key == url->key && again.bucket == url->bucket &&
             again.host == url->host));
  }
  CHECK(valid > 200);
}

TEST_CASE("any name survives a listing of Azure, and no damaged response is half read") {
  Random random(6);
  for (int round = 0; round < 500; ++round) {
    std::string key(1 + random.below(20), ' ');
    for (char& each : key) each = static_cast<char>(random.below(256));
    std::string xml = azure_page("<Name Encoded='true'>" + encode_path(key) + "</Name>");
    REQUIRE(value_of(parse_azure_page(xml)).objects.at(0).path == key);
    std::string json = google_page("a"), token = R"({"access_token": "abc", "expires_in": 60})";
    for (std::string* text : {&xml, &json, &token})
      (*text)[random.below(text->size())] = static_cast<char>(random.below(256));
    for (const auto& page : {parse_azure_page(xml), parse_google_page(json)})
      for (const Object& object : page ? page->objects : std::vector<Object>())
        REQUIRE((object.state.bytes && !object.path.empty() && !object.state.etag.empty()));
    if (const auto issued = parse_token(token, {}))
      REQUIRE(issued->expiry <= WallTime() + kMaxTokenLife);
    std::erase(key, ';');
    REQUIRE(parse_connection_string(" A = <" + key + ">;;B=1==")["a"] == "<" + key + ">");
  }
}

TEST_CASE("listings of Google and Azure mark folders, and reject other documents") {
  const std::string folder = "<Metadata><Hdi_isfolder>true</Hdi_isfolder></Metadata>";
  CHECK(value_of(parse_azure_page(azure_page("<Name>d</Name>", folder, "0"))).objects.at(0).path ==
        "d/");
  CHECK(value_of(parse_azure_page(azure_page("<Name> %41</Name>", folder))).objects.at(0).path ==
        " %41");
  CHECK(value_of(parse_google_page(R"({"kind": "storage#objects", "nextPageToken": "a="})")).next ==
        "&pageToken=a%3D");
  check_error(parse_azure_page("<html/>"), ErrorCode::kMalformed, "not a container listing");
  check_error(parse_azure_page(azure_page("<Name>a</Name>", "", "-1")), ErrorCode::kMalformed,
              "lacks");
  check_error(parse_google_page("{}"), ErrorCode::kMalformed, "not a bucket listing");
  check_error(parse_google_page(google_page("")), ErrorCode::kMalformed, "lacks");
  const std::string sizeless =
      R"({"kind": "storage#objects", "items": [{"name": "a", "generation": "1")";
  check_error(parse_google_page(sizeless + "}]}"), ErrorCode::kMalformed, "lacks");
  CHECK(parse_google_page(sizeless + R"(, "md5Hash": "1B2M2Y8AsgTpgAmY7PhCfg=="}]})"));
  CHECK(std::size_t{kAzurePageBlobs} * 12 * 1024 < kMaxDocumentBytes);
}

TEST_CASE("each store reads the listed version, and a response states what a listing does") {
  const std::string scheme = GENERATE("s3", "gs", "az");
  std::atomic<int> version = 1;
  const ScriptedServer server([&](const Asked& asked) { return serve_object(asked, version); });
  Client client;
  const Caller caller{.endpoint = server.url()};
  const Listing listing = value_of(list_bucket(client, scheme + "://data/p/", caller, {}));
  const Object& listed = listing.objects.at(0);
  CHECK(listing.location == server.url("/data/p/"));
  CHECK(value_of(read_object(client, listing)) == "abc");
  if (scheme == "gs")
    CHECK_THAT(server.asked().back().target(), Contains("/o/p%2Fa?alt=media&ifGenerationMatch=1"));
  if (scheme == "az") CHECK(server.asked().back().header("if-match") == "\"0x1\"");
  if (scheme != "s3") {
    const auto expected = value_of(listing.checksums->find(client, {}, listed, {}));
    ChecksumHasher hasher(expected.checksum.kind, 3);
    hasher.update(bytes_of("abc"));
    CHECK(hasher.finish() == expected.checksum.value);
  }

  const auto read_plainly = [&] {
    return object_of(listing, "a", value_of(client.perform(listing.request_for({"a"}), {})));
  };
  const Listing single = value_of(list_bucket(client, scheme + "://data/p/a", caller, {}));
  for (const Object& object : {read_plainly(), single.objects.at(0)}) {
    CHECK(object.state.etag == listed.state.etag);
    CHECK(object.state.last_modified == listed.state.last_modified);
    CHECK((object.bytes() == 3 && object.state.lacks_digest));
    CHECK((object.modified == listed.modified && object.checksum == listed.checksum));
  }
  const auto cause_with = [&](int other) {
    version = other;
    const auto read = read_object(client, listing);
    REQUIRE_FALSE(read);
    CHECK((read.error().code == ErrorCode::kCorrupt) == (other != 0));
    return read.error().cause;
  };
  CHECK(cause_with(0) == Cause::kNotFound);
  if (scheme != "s3") CHECK(cause_with(-1) == Cause::kSourceChanged);
  CHECK(cause_with(2) == Cause::kSourceChanged);
  CHECK(read_plainly().state.etag != listed.state.etag);
  CHECK_THAT(server.asked().back().head, !Contains("Match"));
}

TEST_CASE("an object of Google that arrives decompressed is an error") {
  const ScriptedServer server([](const Asked&) {
    return Reply{answer("abc", "x-goog-generation: 1\r\nx-goog-stored-content-encoding: gzip\r\n")};
  });
  Client client;
  check_error(list_bucket(client, "gs://data/a", {.endpoint = server.url()}, {}),
              ErrorCode::kMalformed, "changed its compression");
  CHECK(server.asked().at(0).header("accept-encoding") == "gzip");
}

TEST_CASE("an empty blob of Azurite is read, though its range is invalid") {
  const ScriptedServer server([](const Asked& asked) {
    return Reply{asked.has("range") ? answer("", "Content-Range: bytes 0--1/0\r\n", "206 Part")
                                    : answer("", "ETag: \"0x1\"\r\n")};
  });
  Client client;
  CHECK(value_of(list_bucket(client, "az://data/a", {.endpoint = server.url()}, {}))
            .objects.at(0)
            .bytes() == 0);
}

TEST_CASE("a shared key signature matches that of Azure's SDK") {
  const Request request{
      .url = "https://acct.blob.core.windows.net/data?restype=container&comp=list&prefix=a%20b%2F",
      .headers = {{"x-ms-version", "2021-12-02"}, {"If-Match", "\"0x1\""}, {"x-ms-date", kDate}}};
  CHECK(value_of(shared_key_authorization(request, {"acct", "a2V5"})) ==
        "SharedKey acct:YwQdvVDCLoOU1Zknopn2AfzenIyQq2VXr77ygcLfSiE=");
  check_error(shared_key_authorization(request, {"acct", "SECRET!"}), ErrorCode::kUsage, "base64");
}

TEST_CASE("a rejected key of Azure is read again from its file, but only for the same account") {
  TestHome home;
  const auto rotate = [&](const std::string& account, const std::string& key) {
    home.write(".azure/config", "[storage]\naccount = " + account + "\nkey = " + key + "\n");
  };
  rotate("acct", "YQ==");
  const auto source = value_of(caller_for("az://data/", {})).credentials;
  const auto renewed = [&] {
    source->on_expired(value_of(source->get({})));
    return value_of(source->get({}));
  };
  rotate("acct", "Yg==");
  CHECK(renewed() == Credentials{"acct", "Yg=="});
  rotate("other", "Yw==");
  CHECK(renewed().secret != "Yw==");
}

TEST_CASE("Azure's settings give the endpoint, and secrets stay with their account") {
  TestHome home;
  const auto endpoint = [](const char* url) { return value_of(caller_for(url, {})).endpoint; };
  check_error(caller_for("az://data/", {}), ErrorCode::kUsage, "set AZURE_STORAGE_ACCOUNT");
  home.set("AZURE_STORAGE_ACCOUNT", "acct");
  CHECK(endpoint("az://data/") == "https://acct.blob.core.windows.net");
  CHECK(credentials_for("az://data/") == Credentials());
  home.set("AZURE_STORAGE_SAS_TOKEN", "?sig=1\n");
  CHECK(credentials_for("az://data/").sas == "sig=1");
  home.set("AZURE_STORAGE_KEY", "a2V5");
  CHECK(credentials_for("abfss://data@acct.dfs.core.windows.net/") == Credentials{"acct", "a2V5"});
  CHECK(credentials_for("abfss://data@other.dfs.core.windows.net/") == Credentials());
  CHECK(credentials_for("az://data/?sig=2") == Credentials{.sas = "sig=2"});
  CHECK(value_of(caller_for("az://data/", {.is_anonymous = true})).credentials == nullptr);
  home.set("AZURE_STORAGE_CONNECTION_STRING",
           "AccountName=cn;AccountKey=YQ==;EndpointSuffix=core.chinacloudapi.cn;");
  CHECK(endpoint("az://data/") == "https://cn.blob.core.chinacloudapi.cn");
  CHECK(credentials_for("az://data/") == Credentials{"cn", "YQ=="});

  const auto identity = [](const char* url) { return identity_of({}, credentials_for(url)); };
  CHECK(identity("az://data/?sig=1") == identity("az://data/a?sig=1"));
  CHECK(identity("az://data/?sig=1") != identity("az://data/?sig=2"));
}

TEST_CASE("a token has a bounded size and life") {
  const WallTime now(1000s);
  const auto expiry = [&](const std::string& more) {
    return value_of(parse_token(R"({"access_token": "a")" + more + "}", now)).expiry;
  };
  CHECK(expiry(R"(, "expires_in": 60)") == now + 60s);
  CHECK(expiry(R"(, "expires_in": "600", "expires_on": "1030")") == now + 30s);
  CHECK(expiry(R"(, "expires_in": 4000000000)") == now + kMaxTokenLife);
  CHECK(expiry("") == now + kMaxTokenLife);
  for (const std::string& token :
       {std::string("SECRET\\n"), std::string(kMaxCredentialBytes + 1, 'a')})
    check_error(parse_token(R"({"access_token": ")" + token + "\"}", now), ErrorCode::kMalformed,
                "no valid access_token");
}

TEST_CASE("a faulty credentials file of Google is an error that quotes no secret") {
  TestHome home;
  std::atomic<int> attempts = 0;
  const ScriptedServer server([&](const Asked&) {
    return Reply{answer(
        ++attempts == 1 ? R"({"error": "temporarily_unavailable"})"
                        : R"({"error": "invalid_grant", "error_description": "SECRET-refresh"})",
        "", "400 Bad")};
  });
  const auto with_file = [&](const std::string& text) {
    home.set("GOOGLE_APPLICATION_CREDENTIALS", home.write("key.json", text));
    return caller_for("gs://data/", {});
  };
  check_error(with_file(R"({"type": "unknown"})"), ErrorCode::kUsage, "--header");
  check_error(with_file(R"({"type": "service_account", "private_key": "SECRET"})"),
              ErrorCode::kUsage, "not an RSA key");
  check_error(
      with_file(R"({"type": "authorized_user", "refresh_token": "SECRET-refresh", "token_uri": ")" +
                server.url() + "\"}"),
      ErrorCode::kRefused, "invalid_grant");
  home.set("GOOGLE_APPLICATION_CREDENTIALS", R"({"private_key": "SECRET"})");
  check_error(caller_for("gs://data/", {}), ErrorCode::kUsage, "path of a key file");
  home.set("STORAGE_EMULATOR_HOST", "localhost:1");
  CHECK(value_of(caller_for("gs://data/", {})).endpoint == "http://localhost:1");
}

TEST_CASE("a metadata service is optional, unless it is busy or an identity is named") {
  TestHome home;
  std::atomic<int> status = 404;
  const ScriptedServer server([&](const Asked&) {
    const int now = status == 429 ? status.exchange(200) : status.load();
    return now == 200 ? token_reply()
                      : Reply{answer("", "Metadata-Flavor: Google\r\n", absl::StrCat(now, " No"))};
  });
  home.set("NO_GCE_CHECK", std::nullopt);
  home.set("GCE_METADATA_HOST", absl::StrCat("127.0.0.1:", server.port()));
  home.set("AZURE_POD_IDENTITY_AUTHORITY_HOST", server.url());
  home.set("AZURE_STORAGE_ACCOUNT", "acct");
  home.set("AZURE_STORAGE_SERVICE_ENDPOINT", server.url());
  home.set("CLOUDSDK_API_ENDPOINT_OVERRIDES_STORAGE", server.url());
  for (const auto& [url, no_identity] : {std::pair("gs://data/", 404), {"az://data/", 400}}) {
    status = no_identity;
    CHECK(credentials_for(url) == Credentials());
    status = 429;
    CHECK(credentials_for(url).session_token == "SECRET-token");
  }
  status = 403;
  check_error(caller_for("gs://data/", {}), ErrorCode::kRefused, "from the metadata server");
  CHECK(credentials_for("az://data/") == Credentials());  // a host at Google reads from Azure
  home.set("AZURE_CLIENT_ID", "id");
  check_error(caller_for("az://data/", {}), ErrorCode::kRefused, "from the managed identity");
}

TEST_CASE("a late metadata service is awaited in its cloud, unless the bucket is public") {
  using enum MetadataService::Evidence;
  std::atomic<int> failures = 0, failure = 0, access = 401;
  const ScriptedServer tokens([&](const Asked&) {
    if (failures-- <= 0) return token_reply();
    return failure == 0 ? Reply{"", Reply::kCut}
                        : Reply{answer("", "", absl::StrCat(failure.load(), " No"))};
  });
  const ScriptedServer store(
      [&](const Asked&) { return Reply{answer("", "", absl::StrCat(access.load(), " Status"))}; });
  MetadataService service{"a token", {.url = tokens.url(), .headers = {{"secret", "SECRET-1"}}}};
  const auto find = [&](int count, const char* key = "a") {
    failures = count;
    return metadata_source(service, {Store::kGoogle, "data", key}, {.endpoint = store.url()});
  };
  CHECK(value_of(find(1)) == nullptr);
  CHECK(store.asked().empty());

  service.evidence = kInCloud;
  CHECK(value_of(find(1)) != nullptr);
  access = 200;
  for (const char* key : {"a", "a/"}) {
    CHECK(value_of(find(1, key)) == nullptr);
    CHECK(failures == 0);
  }
  access = 401;
  failure = 404;
  CHECK(value_of(find(1)) == nullptr);
  service.retries_404 = true;
  CHECK(value_of(find(1)) != nullptr);

  service.wait = 100ms;
  check_error(find(100), ErrorCode::kRefused, "cannot get a token: the service responded");
  access = 503;
  CHECK(value_of(find(100)) == nullptr);
  failure = 410;
  CHECK(value_of(find(3)) != nullptr);  // takes longer than `wait`
  service.update_wait = 100ms;
  check_error(find(100), ErrorCode::kRefused, "status 410");

  service.evidence = kAnnounced;
  failure = 500;
  access = 200;
  CHECK(value_of(find(100)) == nullptr);
  failure = 400;
  access = 401;
  check_error(find(1), ErrorCode::kRefused, "status 400");
}

TEST_CASE("the firmware or a variable tells the machine's cloud") {
  TestHome home;
  home.set("AZURE_POD_IDENTITY_AUTHORITY_HOST", std::nullopt);
  const std::string dmi =
      std::filesystem::path(home.write("dmi/product_name", "Virtual Machine\n")).parent_path();
  CHECK_FALSE(is_in_google_cloud(dmi));
  CHECK_FALSE(is_in_azure(dmi));
  home.write("dmi/product_name", "Google Compute Engine\n");
  home.write("dmi/chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77\n");
  CHECK(is_in_google_cloud(dmi));
  CHECK(is_in_azure(dmi));
  home.set("GCE_METADATA_HOST", "localhost:1");
  home.set("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://localhost:1");
  CHECK(is_in_google_cloud(dmi + "/missing"));
  CHECK(is_in_azure(dmi + "/missing"));
}

TEST_CASE("Google's credentials file is read again once its login is refused") {
  TestHome home;
  std::atomic<int> oldest = 1, issued = 0;
  const ScriptedServer server([&](const Asked& asked) {
    const int login = asked.body.back() - '0';
    return login >= oldest ? token_reply(absl::StrCat("login", login, "-", ++issued))
                           : Reply{answer(R"({"error": "invalid_grant"})", "", "400 Bad")};
  });
  const auto log_in = [&](int login) {
    home.write(".config/gcloud/application_default_credentials.json",
               absl::StrCat(R"({"type": "authorized_user", "refresh_token": ")", login,
                            R"(", "token_uri": ")", server.url(), "\"}"));
  };
  log_in(1);
  const auto source = value_of(caller_for("gs://data/", {})).credentials;
  const auto renewed = [&] {
    source->on_expired(value_of(source->get({})));
    return source->get({});
  };
  log_in(2);
  CHECK(value_of(renewed()).session_token == "login1-2");
  oldest = 2;
  CHECK(value_of(renewed()).session_token == "login2-3");
  oldest = 3;
  check_error(renewed(), ErrorCode::kRefused, "invalid_grant");
}

}  // namespace p2p::origin::cloud_stores_test
