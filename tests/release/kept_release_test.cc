#include "release/kept_release.h"

#include <catch2/catch.hpp>
#include <string>

namespace p2p::release {

TEST_CASE("the verdict on a kept release") {
  using enum Verdict;
  using enum ReleaseUse::Action;
  const ReleaseChanges none;
  const ReleaseChanges missing{.missing = {{"a"}}}, obstructed{.missing = {{"a", true}}};
  const ReleaseChanges removed{.removed = {{"a", false}}};
  const ReleaseChanges emptied{.removed = {{"a", true}}, .empty_files = {0}};
  const ReleaseChanges partly_emptied{.removed = {{"a", false}}, .empty_files = {1}};
  const ReleaseChanges empty_file_linked{.empty_files = {0}};
  const ReleaseChanges rewritten{.edited = {{"a", true}}}, doubtful{.edited = {{"a"}}};
  const ReleaseChanges edited{.edited_by_hook = "a"};
  const ReleaseChanges linked_to_output{.linked_to_output = {{"a"}}};

  struct Row {
    const ReleaseChanges& changes;
    ReleaseUse::Action action;
    // --then, --before, --shared, --overwrite; p: installed with --before or --shared;
    // c: it is current; n: no new copy could be fetched
    std::string flags;
    Verdict verdict;
  };
  const Row rows[] = {
      {none, kRollback, "t", kUse},
      {none, kRelease, "t", kUse},
      {none, kFollow, "t", kUse},

      {missing, kRollback, "", kPutBackMissing},
      {missing, kRelease, "tbs", kPutBackMissing},
      {missing, kFollow, "b", kPutBackMissing},
      {missing, kRelease, "c", kPutBackMissing},
      {missing, kFollow, "c", kNeedNewCopy},
      {obstructed, kRelease, "c", kRefuseEdit},
      {obstructed, kRelease, "co", kPutBackMissing},
      {obstructed, kFollow, "b", kNeedNewCopy},

      {removed, kRollback, "", kUse},
      {removed, kRollback, "t", kNeedNewCopy},
      {removed, kRollback, "tb", kUse},
      {removed, kRollback, "ts", kUse},
      {removed, kRollback, "tp", kUse},
      {removed, kRelease, "", kPreferNewCopy},
      {removed, kRelease, "t", kNeedNewCopy},
      {removed, kRelease, "tp", kPreferNewCopy},
      {removed, kRelease, "tb", kUse},
      {removed, kRelease, "ts", kUse},
      {removed, kFollow, "t", kPreferNewCopy},
      {removed, kFollow, "ts", kUse},
      {removed, kRelease, "tc", kUse},

      {emptied, kRollback, "t", kRestoreEmptyFiles},
      {emptied, kRollback, "", kUse},
      {emptied, kRelease, "t", kNeedNewCopy},
      {partly_emptied, kRollback, "t", kNeedNewCopy},
      {empty_file_linked, kRollback, "t", kRestoreEmptyFiles},
      {empty_file_linked, kRelease, "t", kUse},
      {empty_file_linked, kFollow, "t", kUse},

      {linked_to_output, kRelease, "t", kPreferNewCopy},
      {linked_to_output, kFollow, "t", kPreferNewCopy},
      {linked_to_output, kRelease, "", kUse},
      {linked_to_output, kRollback, "", kUse},
      {linked_to_output, kRelease, "tc", kUse},
      {linked_to_output, kRelease, "tn", kRefuseHook},
      {linked_to_output, kFollow, "tn", kRefuseHook},
      {linked_to_output, kRelease, "tb", kRefuseHook},
      {linked_to_output, kRelease, "ts", kRefuseHook},
      {linked_to_output, kRollback, "t", kRefuseHook},

      {rewritten, kRollback, "t", kUse},
      {rewritten, kRelease, "t", kRefuseEdit},
      {rewritten, kRelease, "bsc", kRefuseEdit},
      {rewritten, kRelease, "o", kUse},
      {doubtful, kRelease, "", kUse},
      {rewritten, kFollow, "s", kPreferNewCopy},
      {rewritten, kFollow, "n", kUse},
      {rewritten, kFollow, "b", kUse},
      {rewritten, kFollow, "c", kUse},
      {edited, kRelease, "t", kUse},
      {edited, kFollow, "t", kPreferNewCopy},
      {edited, kFollow, "ts", kUse},
  };

  for (const Row& row : rows) {
    CAPTURE(&row - rows);
    const auto has = [&](char flag) { return row.flags.find(flag) != std::string::npos; };
    const Judgement judgement = judge_kept_release(
        row.changes,
        {row.action, has('t'), has('b'), has('s'), has('o'), has('p'), has('c'), has('n')});
    CHECK(judgement.verdict == row.verdict);
    CHECK(judgement.path == (row.verdict <= kRestoreEmptyFiles ? "" : "a"));
  }
}

}  // namespace p2p::release
