#include <catch2/catch.hpp>
#include <random>
#include <string>

#include "images/logins.h"

using namespace p2p;
using namespace p2p::images;

namespace {

// "ann:1" and "bob:2".
const std::string kAnnsAuth = "YW5uOjE=", kBobsAuth = "Ym9iOjI=";

std::string auth_entry(const std::string& key, const std::string& auth) {
  return "\"" + key + R"(": {"auth": ")" + auth + "\"}";
}

std::string authorization_in(const std::string& entries, const std::string& image) {
  const auto found = parse_login_file(R"({"auths": {)" + entries + "}}", *parse_image_name(image));
  REQUIRE(found.has_value());
  return found->login.value_or(Login()).authorization;
}

}  // namespace

TEST_CASE("a login is found by its registry or namespace, and for no other") {
  for (const char* key : {"r.test", "https://r.test", "http://r.test/v2/", "r.test/team/app"})
    CHECK(authorization_in(auth_entry(key, kAnnsAuth), "r.test/team/app") == "Basic " + kAnnsAuth);
  for (const char* key : {"", "r.tes", "r.test:5000", "r.test.example", "r.test/tea", "docker.io"})
    CHECK(authorization_in(auth_entry(key, kAnnsAuth), "r.test/team/app").empty());
  for (const char* key : {kDockerHubLoginKey, "docker.io", "index.docker.io", "docker.io/library"})
    CHECK(authorization_in(auth_entry(key, kAnnsAuth), "debian") == "Basic " + kAnnsAuth);
  const std::string both =
      auth_entry("r.test", kAnnsAuth) + "," + auth_entry("r.test/team", kBobsAuth);
  CHECK(authorization_in(both, "r.test/team/app") == "Basic " + kBobsAuth);
  CHECK(authorization_in(both, "r.test/other/app") == "Basic " + kAnnsAuth);
}

TEST_CASE("a registry's own credential helper counts before the store") {
  const std::string file = R"({"credsStore": "pass", "credHelpers": {"r.test": "ecr-login"}})";
  CHECK(parse_login_file(file, *parse_image_name("r.test/app"))->helper == "ecr-login");
  CHECK(parse_login_file(file, *parse_image_name("debian"))->helper == "pass");
  CHECK((*parse_helper_output(R"({"Username": "ann", "Secret": "1"})"))->authorization ==
        "Basic " + kAnnsAuth);
  CHECK((*parse_helper_output(R"({"Username": "<token>", "Secret": "t"})"))->refresh_token == "t");
  CHECK_FALSE(parse_helper_output(R"({"Username": "", "Secret": ""})")->has_value());
}

TEST_CASE("a malformed login file is an error that quotes nothing of it") {
  for (const char* file : {"hunter2", R"(["hunter2"])", R"({"credsStore": "../hunter2"})",
                           R"({"auths": {"r.test": {"auth": "hunter2"}}})",
                           R"({"auths": {"r.test": {"registrytoken": "hunter2\r\nX: y"}}})"}) {
    const auto found = parse_login_file(file, *parse_image_name("r.test/app"));
    REQUIRE_FALSE(found.has_value());
    CHECK(found.error().message.find("hunter2") == std::string::npos);
  }
}

TEST_CASE("a damaged login file never gives a header with a line break") {
  const std::string file =
      R"({"auths": {"r.test": {"registrytoken": "abcn", "auth": "YW5uOjE=", "password": [1]}},)"
      R"( "credHelpers": {"r.test": "n"}, "credsStore": 7})";
  const std::string letters = "\\\"{}[]:,/nr1";
  const ImageName image = *parse_image_name("r.test/app");
  std::mt19937 random(1);
  for (int round = 0; round < 5000; ++round) {
    std::string text = file;
    for (int edit = 0; edit <= round % 2; ++edit)
      text[random() % text.size()] = letters[random() % letters.size()];
    if (const auto found = parse_login_file(text, image); found && found->login)
      REQUIRE(found->login->authorization.find_first_of("\r\n") == std::string::npos);
  }
}

TEST_CASE("a login goes to the token server on any host, but never from https to http") {
  const RegistryAddress registry{"r.test", "https://r.test"};
  const auto challenge = [](const char* realm) {
    return Challenge{"bearer", {{"realm", realm}, {"service", "r"}, {"scope", "placeholder"}}};
  };
  const Login password{"Basic " + kAnnsAuth}, identity{"", "a+b"};
  const auto get = token_request(password, challenge("https://auth.test/t"), registry, "app");
  REQUIRE(get.has_value());
  CHECK(get->url == "https://auth.test/t?service=r&scope=repository%3Aapp%3Apull");
  CHECK(get->headers.at(0).second == password.authorization);
  const auto post = token_request(identity, challenge("https://auth.test/t"), registry, "app");
  REQUIRE(post.has_value());
  CHECK(post->url == "https://auth.test/t");
  CHECK(post->body.ends_with("&refresh_token=a%2Bb"));
  for (const Login& login : {password, identity})
    CHECK(token_request(login, challenge("http://auth.test/t"), registry, "app").error().code ==
          ErrorCode::kRefused);
}
