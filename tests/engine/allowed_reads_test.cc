#include "engine/url/sync/allowed_reads.h"

#include <catch2/catch.hpp>

namespace p2p::engine::allowed_reads_test {
namespace {

const Digest kAnn = chunk_digest(bytes_of("ann")), kBob = chunk_digest(bytes_of("bob"));
const Digest kOne = chunk_digest(bytes_of("one")), kOther = chunk_digest(bytes_of("other"));
constexpr AllowedReads::Clock::time_point kStart(std::chrono::hours(1));
constexpr std::chrono::seconds kSecond{1};

TEST_CASE("an allowed read counts for one caller and one version, for a minute") {
  AllowedReads reads;
  reads.add(reads.begin(kAnn, kStart), {kOne});
  CHECK_FALSE(reads.has(kAnn, kOther, kStart));
  CHECK_FALSE(reads.has(kBob, kOne, kStart));
  reads.add(reads.begin(kAnn, kStart + kSecond), {kOther});
  CHECK(reads.has(kAnn, kOne, kStart + 59 * kSecond));
  CHECK_FALSE(reads.has(kAnn, kOne, kStart + 60 * kSecond));
  CHECK(reads.has(kAnn, kOther, kStart + 60 * kSecond));
  CHECK_FALSE(reads.has(kAnn, kOne, kStart - kSecond));
}

TEST_CASE("a refusal ends a caller's allowed reads, also those of a running check") {
  AllowedReads reads;
  for (const Digest& caller : {kAnn, kBob}) reads.add(reads.begin(caller, kStart), {kOne});
  const std::uint64_t running = reads.begin(kAnn, kStart);
  reads.forget(kAnn);
  reads.add(running, {kOther});
  CHECK_FALSE(reads.has(kAnn, kOne, kStart));
  CHECK_FALSE(reads.has(kAnn, kOther, kStart));
  CHECK(reads.has(kBob, kOne, kStart));
}

TEST_CASE("allowed reads have a limit") {
  AllowedReads reads;
  reads.add(reads.begin(kAnn, kStart), std::vector(kMaxAllowedReads, kOne));
  reads.add(reads.begin(kAnn, kStart), {kOther});
  CHECK(reads.has(kAnn, kOne, kStart));
  CHECK_FALSE(reads.has(kAnn, kOther, kStart));
}

}  // namespace
}  // namespace p2p::engine::allowed_reads_test
