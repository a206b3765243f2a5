#include <sys/stat.h>

#include <atomic>
#include <catch2/catch.hpp>
#include <future>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "origin/aws_config.h"
#include "origin/aws_providers.h"
#include "origin/caller.h"
#include "tests/origin/results.h"
#include "tests/origin/scripted_server.h"
#include "tests/origin/test_home.h"

using namespace p2p;
using namespace p2p::origin;
using Catch::Contains;
using p2p::test::answer;
using p2p::test::Asked;
using p2p::test::check_error;
using p2p::test::Reply;
using p2p::test::ScriptedServer;
using p2p::test::TestHome;
using p2p::test::value_of;
using namespace std::chrono_literals;

namespace {

constexpr char kRoleJson[] =
    R"({"AccessKeyId": "role", "SecretAccessKey": "SECRET", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"})";

Result<Caller> s3_caller() { return caller_for("s3://bucket/key", {}); }

Credentials found_credentials() {
  const Caller caller = value_of(s3_caller());
  return caller.credentials ? value_of(caller.credentials->get({})) : Credentials{"anonymous"};
}

Reply sts_reply(const std::string& key_id) {
  return {answer(absl::StrCat(
      "<R xmlns='https://sts.amazonaws.com/doc/2011-06-15/'><Credentials><AccessKeyId>", key_id,
      "</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>"
      "<Expiration>2999-01-01T00:00:00.123Z</Expiration></Credentials></R>"))};
}

}  // namespace

TEST_CASE("AWS variables win over the profile, and the credentials file over the config file") {
  TestHome home;
  CHECK(found_credentials().key_id == "anonymous");
  home.write(".aws/config",
             "[default]\naws_access_key_id=config\naws_secret_access_key=s\naws_session_token=t\n"
             "[profile  \"my dev\"]\naws_access_key_id=dev\naws_secret_access_key=s\n");
  CHECK(found_credentials() == Credentials{"config", "s", "t"});
  home.write(".aws/credentials",
             "\xEF\xBB\xBF[default] ; note\r\nAWS_ACCESS_KEY_ID = file\r\naws_secret_access_key = "
             "a=#b\r\n");
  CHECK(found_credentials() == Credentials{"file", "a=#b", ""});
  home.set("AWS_PROFILE", "my dev");
  CHECK(found_credentials().key_id == "dev");
  home.set("AWS_ACCESS_KEY_ID", "variable");
  check_error(s3_caller(), ErrorCode::kUsage, "the secret access key is not");
  home.set("AWS_SECRET_ACCESS_KEY", "s\n");
  home.set("AWS_SESSION_TOKEN", "t");
  CHECK(found_credentials() == Credentials{"variable", "s", "t"});
  CHECK(value_of(caller_for("s3://bucket/key", {.is_anonymous = true})).credentials == nullptr);
  home.set("AWS_PROFILE", "missing");
  check_error(s3_caller(), ErrorCode::kUsage, "'missing' does not exist");
}

TEST_CASE("AWS credentials lose the white space that the AWS CLI trims, and nothing else") {
  TestHome home;
  home.write(".aws/credentials",
             "[default]\naws_access_key_id\u00a0=\u00a0 id\u3000\u00a0\naws_secret_access_key = "
             "\"s\" # note\naws_session_token = t\u200b\n");
  CHECK(found_credentials() == Credentials{"id", "\"s\" # note", "t\u200b"});
  home.set("AWS_ACCESS_KEY_ID", "\u202fid\u00a0\n");
  home.set("AWS_SECRET_ACCESS_KEY", "\u00e0");  // ends in the same byte as a no-break space
  CHECK(found_credentials() == Credentials{"id", "\u00e0", ""});
}

TEST_CASE("a credentials file that cannot be looked up is not taken for a missing one") {
  TestHome home;
  const std::string path = home.write("file", "") + "-loop";
  home.set("AWS_SHARED_CREDENTIALS_FILE", path);
  CHECK(found_credentials().key_id == "anonymous");
  std::filesystem::create_symlink(path, path);
  check_error(s3_caller(), ErrorCode::kUsage, "cannot read " + path);
}

TEST_CASE("the S3 endpoint and region follow the precedence of the AWS tools") {
  TestHome home;
  const auto endpoint = [] { return value_of(s3_caller()).endpoint; };
  const std::string profile =
      "[default]\nregion = eu-west-1\ns3 =\n  addressing_style = virtual\nendpoint_url = "
      "http://profile\n";
  home.set("AWS_CONFIG_FILE", home.write("config", profile));
  CHECK(endpoint() == "http://profile");
  CHECK(value_of(s3_caller()).addressing_style == "virtual");
  home.write("config", profile + "services = s\n");
  check_error(s3_caller(), ErrorCode::kUsage, "[services s]");
  home.write("config",
             profile + "services = s\n[services s]\ns3 =\n\tendpoint_url = http://service:1\n");
  CHECK(endpoint() == "http://service:1");
  home.set("AWS_ENDPOINT_URL", "http://all/");
  CHECK(endpoint() == "http://all");
  home.set("AWS_ENDPOINT_URL_S3", "http://s3");
  CHECK(endpoint() == "http://s3");
  home.set("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "True");
  CHECK(endpoint().empty());
  home.set("AWS_USE_FIPS_ENDPOINT", "true");
  home.set("AWS_USE_DUALSTACK_ENDPOINT", "true");
  CHECK(endpoint() == "https://s3-fips.dualstack.eu-west-1.amazonaws.com");
  home.set("AWS_DEFAULT_REGION", "b");
  CHECK(value_of(s3_caller()).region == "b");
  home.set("AWS_REGION", "a");
  CHECK(value_of(s3_caller()).region == "a");
  home.set("AWS_REGION", "other.example/");
  check_error(s3_caller(), ErrorCode::kUsage, "invalid AWS region");
}

TEST_CASE("a profile that cannot be used is an error and not anonymous access") {
  const TestHome home;
  const auto [text, part] = GENERATE(table<std::string, std::string>({
      {"SECRET\n", "line 1 is neither"},
      {"[default]\n\nSECRET\n", "line 3 is neither"},
      {"[default]\nrole_arn = a\n", "either source_profile or credential_source"},
      {"[default]\nrole_arn = a\nsource_profile = b\n", "'b' does not exist"},
      {"[default]\nrole_arn = a\nsource_profile = b\n[profile b]\nrole_arn = a\nsource_profile = "
       "default\n",
       "loop"},
      {"[default]\nrole_arn = a\ncredential_source = Environment\n", "has no credentials"},
      {"[default]\nrole_arn = a\ncredential_source = Other\n", "must be Environment"},
      {"[default]\nweb_identity_token_file = a\n", "set AWS_ROLE_ARN"},
      {"[default]\ncredential_process = echo 'SECRET\n", "unclosed quote"},
      {"[default]\ns3 =\n addressing_style = other\n", "auto, path or virtual"},
  }));
  home.write(".aws/config", text);
  check_error(s3_caller(), ErrorCode::kUsage, part);
}

TEST_CASE("AWS files are read back in any layout") {
  Random random(2);
  const auto any = [&](std::vector<std::string> choices) {
    return choices[random.below(choices.size())];
  };
  for (int round = 0; round < 500; ++round) {
    AwsSections expected;
    std::string text;
    const auto end_line = [&] {
      text += any({"\n", "\r\n", " \n\n", "\n# a = b\n", "\n    ; [c]\n"});
    };
    for (const char* name : {"default", "profile a"}) {
      AwsSection& section = expected[name];
      const std::string indent = any({"", "  ", "\t"});
      absl::StrAppend(&text, "[", name, "]");
      end_line();
      for (const std::string key : {"region", "s3", "token"}) {
        const std::string value = any({"a", "a=b:c", "a # b", "[a]", "'a b'"});
        const bool is_nested = random.chance(0.3);
        if (is_nested) {
          section[key] = "";
          absl::StrAppend(&text, indent, key, " =");
          end_line();
        }
        section[is_nested ? key + ".inner" : key] = value;
        absl::StrAppend(&text, indent, is_nested ? " inner" : key, any({"=", " = ", ": "}), value);
        end_line();
      }
    }
    INFO(text);
    REQUIRE(value_of(parse_aws_file(text)) == expected);
  }
  CHECK(split_shell_words(R"(a\ b "c \" \d" 'e\' '' $f)") ==
        std::vector<std::string>{"a b", R"(c " \d)", "e\\", "", "$f"});
}

TEST_CASE("a credential process runs without a shell, and its failures are reported") {
  const TestHome home;
  const auto set_script = [&](const std::string& script) {
    home.write(".aws/config", "[default]\ncredential_process = sh \"" +
                                  home.write("a script", script) + "\" '$HOME x'\n");
  };
  set_script(
      R"(echo "{\"Version\": 1, \"AccessKeyId\": \"$1\", \"SecretAccessKey\": \"s\", \"SessionToken\": \"t\"}")");
  CHECK(found_credentials() == Credentials{"$HOME x", "s", "t"});
  set_script("echo SECRET; exit 3");
  check_error(s3_caller(), ErrorCode::kRefused, "exited with code 3");
  set_script("echo SECRET");
  check_error(s3_caller(), ErrorCode::kMalformed, "not a JSON object");
  set_script(R"(echo '{"Version": 2}')");
  check_error(s3_caller(), ErrorCode::kMalformed, "Version");
  set_script(R"(echo '{"Version": 1, "AccessKeyId": 1, "SecretAccessKey": "SECRET"}')");
  check_error(s3_caller(), ErrorCode::kMalformed, "lacks AccessKeyId");
  set_script(absl::StrCat("head -c ", kMaxCredentialBytes + 1, " /dev/zero"));
  check_error(s3_caller(), ErrorCode::kLimit, "printed more than");
  std::stop_source stop;
  stop.request_stop();
  check_error(run_credential_process("sleep 100", stop.get_token()), ErrorCode::kInterrupted,
              "interrupted");
}

TEST_CASE("an expiration may have a fraction and a zone") {
  const auto parse = [](const std::string& time) {
    return parse_credentials_json(
        R"({"AccessKeyId": "a", "SecretAccessKey": "s", "Expiration": ")" + time + "\"}", false);
  };
  for (const char* time : {"1970-01-01T01:00:00Z", "1970-01-01T02:00:00.5+01:00",
                           "1970-01-01T01:00:00", "1970-01-01 01:00:00+00:00"})
    CHECK(value_of(parse(time)).expiry == WallTime(1h));
  check_error(parse("tomorrow"), ErrorCode::kMalformed, "Expiration");
}

TEST_CASE("a web identity is exchanged at STS, and its file is read again for a renewal") {
  const ScriptedServer sts([](const Asked& asked) {
    if (asked.body.ends_with("SECRET-token"))
      return Reply{
          answer("<E><Code>InvalidIdentityToken</Code><Message>bad: SECRET-token</Message></E>", "",
                 "400 Bad")};
    return sts_reply(asked.body.substr(asked.body.rfind('=') + 1));
  });
  TestHome home;
  home.set("AWS_ENDPOINT_URL_STS", sts.url());
  home.set("AWS_WEB_IDENTITY_TOKEN_FILE", home.write("token", "first\n"));
  home.set("AWS_ROLE_ARN", "arn:aws:iam::1:role/a");
  home.set("AWS_ROLE_SESSION_NAME", "job");
  const auto source = value_of(s3_caller()).credentials;
  CHECK(value_of(source->get({})) == Credentials{"first", "s", "t"});
  REQUIRE(sts.asked().size() == 1);
  const Asked asked = sts.asked()[0];
  CHECK(asked.body ==
        "Version=2011-06-15&Action=AssumeRoleWithWebIdentity&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%"
        "2Fa"
        "&RoleSessionName=job&WebIdentityToken=first");
  CHECK(asked.header("content-type") == "application/x-www-form-urlencoded");
  CHECK_FALSE(asked.has("authorization"));
  home.write("token", "second");
  source->on_expired({"first", "s", "t"});
  CHECK(value_of(source->get({})).key_id == "second");
  home.write("token", "SECRET-token");
  check_error(s3_caller(), ErrorCode::kRefused, "InvalidIdentityToken");
}

TEST_CASE("each role of a chain is assumed with the credentials of its source") {
  const ScriptedServer sts([](const Asked& asked) {
    return sts_reply(asked.body.find("RoleArn=inner") != std::string::npos ? "inner" : "outer");
  });
  TestHome home;
  home.set("AWS_ENDPOINT_URL", sts.url());
  home.write(".aws/config",
             "[default]\nregion=eu-west-1\nrole_arn=outer\nsource_profile=a\nexternal_id="
             "e\nduration_seconds=900\n"
             "[profile a]\nrole_arn=inner\nsource_profile=b\n");
  home.write(".aws/credentials", "[b]\naws_access_key_id=user\naws_secret_access_key=s\n");
  CHECK(found_credentials().key_id == "outer");
  const auto asked = sts.asked();
  REQUIRE(asked.size() == 2);
  CHECK_THAT(asked[0].header("authorization"),
             Contains("Credential=user/") && Contains("/eu-west-1/sts/"));
  CHECK_THAT(asked[1].header("authorization"), Contains("Credential=inner/"));
  CHECK(asked[1].header("x-amz-security-token") == "t");
  CHECK_THAT(asked[1].body,
             Contains("Action=AssumeRole&") && Contains("&DurationSeconds=900&ExternalId=e"));

  home.write(".aws/config",
             "[default]\nrole_arn=outer\nsource_profile=default\naws_access_key_id=self\naws_"
             "secret_access_key=s\n");
  CHECK(found_credentials().key_id == "outer");
  CHECK_THAT(sts.asked().back().header("authorization"), Contains("Credential=self/"));
}

TEST_CASE("a profile's key is read again once it has expired, but not from a pipe") {
  TestHome home;
  const auto rotate = [&](const std::string& id) {
    return home.write(".aws/credentials",
                      "[default]\naws_access_key_id=" + id + "\naws_secret_access_key=SECRET\n");
  };
  home.set("AWS_CONFIG_FILE", "/dev/null");
  rotate("first");
  auto source = value_of(s3_caller()).credentials;
  const std::string path = rotate("second");
  CHECK(value_of(source->get({})).key_id == "first");
  source->on_expired({"first", "SECRET"});
  CHECK(value_of(source->get({})).key_id == "second");
  std::filesystem::remove(path);
  source->on_expired({"second", "SECRET"});
  check_error(source->get({}), ErrorCode::kRefused, "renew the AWS credentials");

  REQUIRE(mkfifo(path.c_str(), 0600) == 0);
  const auto writer = std::async(std::launch::async, rotate, "piped");
  source = value_of(s3_caller()).credentials;
  source->on_expired({"piped", "SECRET"});
  CHECK(value_of(source->get({})).key_id == "piped");
}

TEST_CASE("the key of a role's source profile is read again once STS refuses it") {
  const std::string code = GENERATE("ExpiredToken", "AccessDenied");
  std::atomic<int> valid = 1;
  const ScriptedServer sts([&](const Asked& asked) {
    if (asked.header("x-amz-security-token") == absl::StrCat(valid.load()))
      return sts_reply(absl::StrCat("role", valid.load()));
    return Reply{answer("<E><Code>" + code + "</Code></E>", "", "403 No")};
  });
  TestHome home;
  const auto rotate = [&] {
    home.write(".aws/credentials",
               absl::StrCat("[a]\naws_access_key_id=k\naws_secret_access_key=s\naws_session_token=",
                            valid.load()));
  };
  home.set("AWS_ENDPOINT_URL", sts.url());
  home.write(".aws/config", "[default]\nrole_arn=role\nsource_profile=a\n");
  rotate();
  const auto source = value_of(s3_caller()).credentials;
  valid = 2;
  rotate();
  source->on_expired({"role1", "s", "t"});
  CHECK(value_of(source->get({})).key_id == "role2");
  valid = 3;
  source->on_expired({"role2", "s", "t"});
  check_error(source->get({}), ErrorCode::kRefused, code);
}

TEST_CASE("a container's role is read with its token and without a proxy") {
  const ScriptedServer proxy([](const Asked&) { return Reply{answer("")}; });
  const ScriptedServer service([](const Asked& asked) {
    return Reply{asked.header("authorization") == "right" ? answer(kRoleJson)
                                                          : answer("", "", "401 No")};
  });
  TestHome home;
  home.set("http_proxy", proxy.url());
  home.set("AWS_CONTAINER_CREDENTIALS_FULL_URI", service.url("/v1/credentials"));
  home.set("AWS_CONTAINER_AUTHORIZATION_TOKEN", "SECRET");
  check_error(s3_caller(), ErrorCode::kRefused, "the container's role");
  home.set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", home.write("token", "right\n"));
  CHECK(found_credentials() == Credentials{"role", "SECRET", "t"});
  CHECK(proxy.connections() == 0);

  CHECK(is_container_role_url("https://roles.example/"));
  CHECK(is_container_role_url("http://[::1]:80/"));
  for (const char* url : {"http://roles.example/", "http://127.0.0.1.example/",
                          "http://localhost@roles.example/", "roles"})
    CHECK_FALSE(is_container_role_url(url));
}

TEST_CASE("an instance's region counts only without a configured region or endpoint") {
  const auto [zone, region] =
      GENERATE(table<std::string, std::string>({{"cn-north-1a", "cn-north-1"},
                                                {"us-west-2-lax-1a", "us-west-2"},
                                                {"nova", ""},
                                                {"other.example/1a", ""}}));
  const ScriptedServer service([text = zone](const Asked& asked) {
    return Reply{answer(
        asked.target() == "/latest/meta-data/placement/availability-zone/" ? text : "session")};
  });
  TestHome home;
  const auto found = [] {
    return value_of(caller_for("s3://bucket/a", {.is_anonymous = true})).region;
  };
  home.set("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.url());
  home.set("AWS_METADATA_SERVICE_TIMEOUT", "30");
  CHECK(found().empty());
  home.set("AWS_EC2_METADATA_DISABLED", "false");
  CHECK(found() == region);

  home.set("AWS_ENDPOINT_URL", service.url());
  CHECK(found().empty());
  home.set("AWS_ENDPOINT_URL", std::nullopt);
  home.set("AWS_REGION", "mine");
  CHECK(found() == "mine");
  CHECK(service.asked().size() == 2);
}

TEST_CASE("an instance's role is read by IMDSv2, or by version 1 where that is allowed") {
  std::atomic<bool> has_v2 = true, has_role = true;
  const ScriptedServer service([&](const Asked& asked) {
    const std::string base = "/latest/meta-data/iam/security-credentials/";
    if (asked.method() == "PUT" && asked.target() == "/latest/api/token" &&
        asked.has("x-aws-ec2-metadata-token-ttl-seconds"))
      return Reply{has_v2 ? answer("session") : answer("", "", "405 No")};
    if (has_v2 && asked.header("x-aws-ec2-metadata-token") != "session")
      return Reply{answer("", "", "401 No")};
    if (has_role && asked.target() == base) return Reply{answer("web")};
    return Reply{asked.target() == base + "web" ? answer(kRoleJson) : answer("", "", "404 No")};
  });
  TestHome home;
  home.set("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.url());
  home.set("AWS_REGION", "eu-west-1");
  home.set("AWS_METADATA_SERVICE_TIMEOUT", "30");
  CHECK(found_credentials().key_id == "anonymous");
  CHECK(service.connections() == 0);
  home.set("AWS_EC2_METADATA_DISABLED", "false");
  CHECK(found_credentials() == Credentials{"role", "SECRET", "t"});
  CHECK(service.asked().size() == 3);
  has_role = false;
  CHECK(found_credentials().key_id == "anonymous");
  has_role = true;
  has_v2 = false;
  CHECK(found_credentials().key_id == "role");
  home.set("AWS_EC2_METADATA_V1_DISABLED", "true");
  CHECK(found_credentials().key_id == "anonymous");
}

TEST_CASE("credentials are renewed before they expire, and outlast a failing provider") {
  WallTime now(1000h);
  int calls = 0;
  bool fails = false;
  const auto provider = [&](const std::stop_token&) -> Result<IssuedCredentials> {
    ++calls;
    if (fails) return Error{ErrorCode::kUnreachable, "down"};
    return IssuedCredentials{{std::to_string(calls)}, now + 1h};
  };
  const auto source = renewing_credentials({{"0"}, now + 1h}, provider, [&] { return now; });
  const auto key_after = [&](std::chrono::seconds time) {
    now += time;
    return value_of(source->get({})).key_id;
  };
  CHECK(key_after(1h - kRenewalMargin - 1s) == "0");
  CHECK(key_after(1s) == "1");
  fails = true;
  CHECK(key_after(1h - kRenewalMargin) == "1");
  CHECK(key_after(kRenewalPause - 1s) == "1");
  CHECK(calls == 2);
  now += 1h;
  check_error(source->get({}), ErrorCode::kUnreachable, "down");
  fails = false;
  CHECK(key_after(kRenewalPause) == "4");
  source->on_expired({"1"});
  CHECK(key_after(0s) == "4");
}

TEST_CASE("rejections cause renewals at a bounded rate, and a rejected key is tried again") {
  WallTime now(1000h);
  int calls = 0;
  bool fails = false;
  const auto provider = [&](const std::stop_token&) -> Result<IssuedCredentials> {
    if (fails) return unreachable_error("down");
    return IssuedCredentials{{std::to_string(++calls)}};
  };
  const auto source = renewing_credentials({{"0"}}, provider, [&] { return now; });
  const auto reject_all = [&] {
    for (int i = 0; i < 100; ++i) source->on_expired(value_of(source->get({})));
  };
  reject_all();
  CHECK(calls == kRenewalBurst);
  now += kRenewalPause;
  reject_all();
  CHECK(calls == kRenewalBurst + 1);

  fails = true;
  now += 1h;
  const Credentials last = value_of(source->get({}));
  source->on_expired(last);
  check_error(source->get({}), ErrorCode::kUnreachable, "down");
  now += kRenewalPause;
  CHECK(value_of(source->get({})) == last);
}

TEST_CASE("a slow renewal does not hold up other requests") {
  std::promise<void> started, release;
  std::atomic<WallTime> now(WallTime(0h));
  const auto provider = [&](const std::stop_token&) {
    started.set_value();
    release.get_future().wait();
    return IssuedCredentials{{"new"}};
  };
  const auto source =
      renewing_credentials({{"old"}, WallTime(1h)}, provider, [&] { return now.load(); });
  now = WallTime(59min);
  auto renewing = std::async(std::launch::async, [&] { return source->get({}); });
  started.get_future().wait();
  const auto meanwhile = source->get({});
  release.set_value();
  CHECK(value_of(meanwhile).key_id == "old");
  CHECK(value_of(renewing.get()).key_id == "new");
}
