// Secrets leave a message, and everything else stays.
#include "base/redact.h"

#include <catch2/catch.hpp>
#include <random>
#include <string>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"

using namespace p2p;

TEST_CASE("random keys are redacted, and the ids in links are not") {
  std::mt19937 random(1);
  for (int i = 0; i < 5000; ++i) {
    std::string bytes(32, '\0');
    for (char& byte : bytes) byte = static_cast<char>(random());
    const std::string key = absl::WebSafeBase64Escape(bytes), hex = absl::BytesToHexString(bytes);
    REQUIRE(redact_secrets(absl::StrCat("'--", key, "' /a/", key, ".root\nsigner ", key)) ==
            "'[redacted]' /a/[redacted].root\nsigner [redacted]");
    const std::string ids = absl::StrCat(hex, " p2p://", key, " p2p://app@", key, "/t=a:1#");
    REQUIRE(redact_secrets(ids + key) == ids + kRedacted);
    REQUIRE(is_key_text(absl::StrCat("# a/comment\n", key, "\r\n")));
    REQUIRE_FALSE(is_key_text("keys/" + key));
  }
}

TEST_CASE("passwords and tokens in URLs are redacted") {
  CHECK(redact_secrets("'redis://:pw@a:1' is") == "'redis://:[redacted]@a:1' is");
  CHECK(redact_secrets("redis://pw@a") == "redis://[redacted]@a");
  CHECK(redact_secrets("https://me:p/w#@x@a/b") == "https://me:[redacted]@a/b");
  CHECK(redact_secrets("me:pw@a") == "me:[redacted]@a");
  CHECK(redact_secrets("'http://a/?v=1&X-Amz-Signature=ab'") ==
        "'http://a/?v=1&X-Amz-Signature=[redacted]'");
}

TEST_CASE("ordinary paths and URLs are not redacted") {
  for (const char* text :
       {"", "/srv/Meta-Llama-3-70B-Instruct-quantized-int8-v4/model-00001-of-00030.safetensors",
        "a-file-name-of-exactly-forty-three-letterss",
        "AbstractSingletonProxyFactoryBeanDefinitionReader.java",
        "DeepSeek-R1-Distill-Qwen-32B-GPTQ-Int4-GGUF", "notes#2", "alpine:3@sha256:0123",
        "me@host:path", "http://a:8080/@scope/name", "http://[::1]:80/a@b",
        "/backup/12:30/icon@2x.png", "redis://USER@HOST:PORT"}) {
    CHECK(redact_secrets(text) == text);
    CHECK_FALSE(is_key_text(text));
  }
}

TEST_CASE("fragments of a remembered secret are redacted") {
  remember_secrets("https://me:Correct Horse Battery@host");
  const std::string lower = "correct horse battery";
  CHECK(redact_secrets(lower) == kRedacted);
  CHECK(redact_secrets(lower.substr(3, kSecretFragmentLength)) == kRedacted);
  CHECK(redact_secrets(lower.substr(3, kSecretFragmentLength - 1)) != kRedacted);
  remember_secrets("redis://deploy-account@a");
  remember_secrets("redis://:password@a");
  remember_secrets("http://me:first-half#other-half@a");
  CHECK(redact_secrets("/home/deploy-account/password") == "/home/deploy-account/password");
  CHECK(redact_secrets("http://me:first-half") == "http://me:[redacted]");
  const std::string shortest(kMinRememberedLength, '!'), shorter(kMinRememberedLength - 1, '~');
  remember_secrets(absl::StrCat("a:", shortest, "@b a:", shorter, "@b"));
  CHECK(redact_secrets(shortest + shorter) == kRedacted + shorter);
}
