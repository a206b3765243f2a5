// Assertions on a Result that show its error.
#pragma once

#include <catch2/catch.hpp>
#include <string>
#include <utility>

#include "absl/strings/str_replace.h"
#include "base/result.h"

namespace p2p::test {

template <typename T>
T value_of(Result<T> result) {
  if (!result) FAIL(result.error().message);
  return *std::move(result);
}

// The tests' credentials all contain "SECRET", which no message may show.
template <typename T>
void check_error(const Result<T>& result, ErrorCode code, const std::string& part) {
  INFO("expected: " << part);
  REQUIRE_FALSE(result.has_value());
  INFO(result.error().message);
  CHECK(result.error().code == code);
  CHECK_THAT(result.error().message, Catch::Contains(part));
  CHECK_THAT(absl::StrReplaceAll(result.error().message, {{"AWS_SECRET_ACCESS_KEY", ""}}),
             !Catch::Contains("SECRET"));
}

}  // namespace p2p::test
