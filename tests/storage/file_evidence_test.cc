#include "storage/files/file_evidence.h"

#include <catch2/catch.hpp>

namespace p2p {
namespace {

using enum FileEvidence::Purpose;

constexpr FileStamp kHashed{.size_bytes = 10, .mtime_ns = 20, .inode = 30, .ctime_ns = 40};
constexpr std::int64_t kLater = std::chrono::nanoseconds(2 * kSettleTime).count();

}  // namespace

TEST_CASE("a new ctime ends the evidence only for skipping a hash") {
  const FileEvidence evidence = FileEvidence::of_settled_read(kHashed, kLater);
  FileStamp linked = kHashed;
  ++linked.ctime_ns;
  CHECK(evidence.holds(kHashed, kSkipHash));
  CHECK_FALSE(evidence.holds(linked, kSkipHash));
  for (const auto purpose : {kServe, kKeepOwnFile, kReportDamage}) {
    CHECK(evidence.holds(linked, purpose));
    CHECK_FALSE(evidence.holds({11, 20, 30, 40}, purpose));
    CHECK_FALSE(evidence.holds({10, 21, 30, 40}, purpose));
    CHECK_FALSE(evidence.holds({10, 20, 31, 40}, purpose));
  }
}

TEST_CASE("a ctime that may be a copy of the mtime proves nothing") {
  const FileStamp copied{10, 20, 30, 20};
  CHECK(FileEvidence::of_own_write(kHashed).holds(kHashed, kSkipHashWithoutCtime));
  CHECK_FALSE(FileEvidence::of_own_write(copied).holds(copied, kSkipHashWithoutCtime));
}

TEST_CASE("an unproven file stays unproven in a record") {
  FileEvidence withdrawn = FileEvidence::of_own_write(kHashed), suspect = withdrawn;
  withdrawn.withdraw();
  suspect.mark_suspect();
  for (const FileEvidence& evidence : {withdrawn, suspect, FileEvidence::of_look(kHashed),
                                       FileEvidence::of_settled_read(kHashed, kHashed.ctime_ns)}) {
    const FileEvidence stored = FileEvidence::decode(evidence.encode());
    for (const auto purpose : {kKeepOwnFile, kSkipHash}) {
      CHECK_FALSE(evidence.holds(kHashed, purpose));
      CHECK_FALSE(stored.holds(kHashed, purpose));
    }
    CHECK(stored.holds(kHashed, kReportDamage) == !evidence.is_suspect());
  }
  CHECK(withdrawn.encode().inode == 0);
  CHECK(suspect.encode().inode == UINT64_MAX);
}

}  // namespace p2p
