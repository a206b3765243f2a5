#include "storage/update/deletion_rule.h"

#include <catch2/catch.hpp>

#include "tests/content/support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

using Paths = std::vector<std::string>;

}  // namespace

TEST_CASE("a source without files deletes no file, unless that is allowed") {
  const std::pair<Manifest, bool> sources[] = {
      {folder_of({}), false},
      {folder_of({empty_folder("a")}), false},
      {folder_of({file("a_$folder$", 0)}), false},
      {folder_of({empty_folder("a"), file("b", 0)}), true},
      {folder_of({symlink_to("a", "b")}), true},
      {single_file("a", 0), true},
  };
  const std::pair<Paths, bool> surpluses[] = {
      {{}, false}, {{"x/", "y_$folder$"}, false}, {{"x/y", "x/"}, true}};
  for (const auto& [source, has_data] : sources)
    for (const auto& [surplus, loses_data] : surpluses)
      for (const bool allows_empty : {false, true}) {
        CAPTURE(has_data, surplus, allows_empty);
        CHECK(check_has_files(source, allows_empty, "deploy it").has_value() ==
              (has_data || allows_empty));
        CHECK(check_deletions(source, surplus, 0, {.allows_empty = allows_empty}, "app")
                  .has_value() == (has_data || allows_empty || !loses_data));
      }

  const Error why = check_deletions(folder_of({}), {"x"}, 0, {.max_deletes = 5}, "app").error();
  CHECK(why.code == ErrorCode::kUsage);
  CHECK_THAT(why.message, Catch::EndsWith("To empty app, pass --allow-empty"));
}

TEST_CASE("the limit of deletions counts folders, and the paths that are deleted already") {
  const auto check = [](const Paths& surplus, std::size_t gone) {
    return check_deletions(folder_of({}), surplus, gone, {.max_deletes = 2, .allows_empty = true},
                           "app");
  };
  CHECK(check({"a/b", "a/"}, 0));
  CHECK(check({"a"}, 1));
  CHECK(check({}, 3));

  const Error before = check({"a/b", "a/", "c"}, 0).error(), later = check({"c"}, 2).error();
  CHECK((before.code == ErrorCode::kLimit && later.code == ErrorCode::kLimit));
  CHECK_THAT(before.message,
             Catch::Contains("delete 3 of") && Catch::Contains("nothing was changed"));
  CHECK_THAT(later.message,
             Catch::Contains("delete 3 of") && !Catch::Contains("nothing was changed"));
}
