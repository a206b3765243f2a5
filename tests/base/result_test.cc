#include "base/result.h"

#include <catch2/catch.hpp>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>

using namespace p2p;

namespace {

// Its use count shows whether each value was destroyed exactly once.
using Token = std::shared_ptr<int>;

// Too long for a string's own buffer, so that a sanitizer sees a leak.
Error long_error() { return make_error(ErrorCode::kLimit, Cause::kTimeout, std::string(100, 'x')); }

bool is_long_error(const auto& result) {
  return !result && result.error().code == ErrorCode::kLimit &&
         result.error().cause == Cause::kTimeout && result.error().message == long_error().message;
}

}  // namespace

static_assert(std::is_copy_constructible_v<Result<Token>>);
static_assert(!std::is_copy_constructible_v<Result<std::unique_ptr<int>>>);
static_assert(std::is_nothrow_move_constructible_v<Result<std::unique_ptr<int>>>);

TEST_CASE("a result is copied, moved and assigned between all of its states") {
  const bool has_value_before = GENERATE(false, true);
  const bool has_value_after = GENERATE(false, true);
  const Token old_value = std::make_shared<int>(1);
  const Token new_value = std::make_shared<int>(2);
  {
    Result<Token> target = has_value_before ? Result<Token>(old_value) : io_error("old");
    Result<Token> source = has_value_after ? Result<Token>(new_value) : long_error();
    target = source;
    CHECK(old_value.use_count() == 1);
    CHECK(new_value.use_count() == (has_value_after ? 3 : 1));

    const Result<Token> moved = std::move(source);
    CHECK((has_value_after ? *target == new_value : is_long_error(target)));
    CHECK((has_value_after ? *moved == new_value : is_long_error(moved)));
  }
  CHECK(new_value.use_count() == 1);
}

TEST_CASE("a result can be assigned a part of itself") {
  Result<std::string> result = long_error();
  result = result.error();
  CHECK(is_long_error(result));

  result = std::string(100, 'y');
  result = *result;
  CHECK(*result == std::string(100, 'y'));
}

TEST_CASE("a failure that was moved from does not turn into a success") {
  Status status = long_error();
  const Status taken = std::move(status);
  CHECK(is_long_error(taken));
  CHECK(!status);  // NOLINT(bugprone-use-after-move)

  status = Status();
  CHECK(status);
}
