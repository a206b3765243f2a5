// The part of the choice that reads and changes the disk; see also target_decision_test.cc.
#include "copy/target_choice.h"

#include <catch2/catch.hpp>

#include "os/private_file.h"
#include "storage/download/partial_folder.h"
#include "tests/copy/copy_job.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;
using test::write_tree;

struct Choosing : test::CopyJob {
  Result<TargetChoice> choose(const std::string& seen_in = "") const {
    return choose_target(job, home, seen_in);
  }
  bool is_refused(const std::string& reason, const std::string& seen_in = "") const {
    const auto choice = choose(seen_in);
    return !choice && choice.error().message.find(reason) != std::string::npos;
  }
  std::unique_ptr<UpdatePlan> compare(const TargetChoice& choice) const {
    return UpdatePlan::make(manifest, place, {.placement = choice.target.placement}).value();
  }

  const fs::path partial_beside = destination / PartialFolder::name_for("run");
  const fs::path partial_inside = place / PartialFolder::name_for(PartialFolder::kUpdateName);
};

TEST_CASE_METHOD(Choosing, "a folder goes into the destination, unless that is to be the copy") {
  CHECK(choose().value().target.output == place);

  job.is_copy_itself = true;
  job.path = GENERATE("~/copy", "~/copy/");
  CHECK(choose().value().target.output == home / "copy");
}

TEST_CASE_METHOD(Choosing, "a file goes into an existing folder, or one with a final slash") {
  job.source.is_folder = false;
  CHECK(choose().value().target.output == destination);

  job.path = (destination / "").string();
  CHECK(choose().value().target.output == place);

  job.path = destination;
  REQUIRE(fs::is_directory(destination));
  CHECK(choose().value().target.output == place);
}

TEST_CASE_METHOD(Choosing, "choosing creates the parents of a target, except in a dry run") {
  job.dry_run = GENERATE(false, true);
  CHECK(choose().value().action == TargetChoice::Action::kWrite);
  CHECK(fs::exists(destination) == !job.dry_run);
  CHECK_FALSE(fs::exists(place));
}

TEST_CASE_METHOD(Choosing, "a target within the source is refused, and not created") {
  fs::create_directory_symlink(source, temp / "link");
  job.path = temp / GENERATE("src/run/sub", "link/sub");
  CHECK(is_refused("is inside the source"));
  CHECK(test::read_tree(source) == files);
  CHECK_FALSE(fs::exists(source / "sub"));
}

TEST_CASE_METHOD(Choosing, "a target that holds the source or the home must not delete") {
  const bool is_home = GENERATE(false, true);
  job.path = is_home ? home : source.parent_path();
  job.is_copy_itself = job.placement.updates = true;
  CHECK(choose().has_value());

  job.placement.deletes = true;
  CHECK(is_refused(is_home ? "contains the home folder" : "contains the source"));
}

TEST_CASE_METHOD(Choosing, "a marker that the source sees above itself forbids deletions") {
  write_tree(place, files);
  job.placement.updates = job.placement.deletes = true;
  CHECK(choose().has_value());
  CHECK(is_refused("contains the source", source.parent_path()));
}

TEST_CASE_METHOD(Choosing, "deleting one level above an existing copy is refused") {
  write_tree(place, files);
  job.is_copy_itself = job.placement.updates = job.placement.deletes = true;
  CHECK(is_refused("Omit -T"));
}

TEST_CASE_METHOD(Choosing, "a round that skips files takes over the unfinished download") {
  write_tree(partial_beside, {{"data", "verified"}});
  const engine::Target target = choose().value().target;
  REQUIRE(prepare_round(job, target));
  CHECK_FALSE(fs::exists(place));

  job.source.round = {.kind = Round::Kind::kPartial, .skipped = {{0, 1}}};
  {
    const Fd writer = lock_file(partial_beside / "lock").value();
    const Status prepared = prepare_round(job, target);
    REQUIRE_FALSE(prepared);
    CHECK(prepared.error().cause == Cause::kInUse);
    CHECK_FALSE(fs::exists(place));
  }

  REQUIRE(prepare_round(job, target));
  CHECK(test::file_text(partial_inside / "data") == "verified");
  CHECK_FALSE(fs::exists(partial_beside));
}

TEST_CASE_METHOD(Choosing, "overwriting swaps a folder, unless its mode would be lost") {
  write_tree(place, {{"a", "other"}});
  job.overwrite = true;
  const bool has_own_mode = GENERATE(false, true);
  if (has_own_mode)
    fs::permissions(place, fs::status(place).permissions() ^ fs::perms::others_read);

  const TargetChoice choice = choose().value();
  const engine::Target target = overwriting(choice, compare(choice).get());
  CHECK(target.overwrite == !has_own_mode);
  CHECK(target.placement.updates == has_own_mode);
  CHECK(target.placement.deletes == has_own_mode);
}

TEST_CASE_METHOD(Choosing, "a copy that exposes a private file has wrong modes") {
  fs::permissions(source / "a", fs::perms::owner_read);
  manifest = scan().manifest;
  write_tree(place, files);
  fs::permissions(place / "a", fs::perms::owner_read);
  const TargetChoice choice = choose().value();
  CHECK_FALSE(has_wrong_modes(*compare(choice)));

  fs::permissions(place / "a", fs::perms::others_read, fs::perm_options::add);
  CHECK(has_wrong_modes(*compare(choice)));
}

TEST_CASE_METHOD(Choosing, "a target that differs is in use while another process updates it") {
  write_tree(place, {{"a", "other"}});
  const TargetChoice choice = choose().value();
  const auto plan = compare(choice);
  CHECK(explain_difference(choice, *plan).code == ErrorCode::kExists);
  CHECK(explain_difference(choice, *plan).cause != Cause::kInUse);

  fs::create_directory(partial_inside);
  const Fd writer = lock_file(partial_inside / "lock").value();
  CHECK(explain_difference(choice, *plan).cause == Cause::kInUse);
}

}  // namespace
}  // namespace p2p::copy
