#include "origin/object_checksums.h"

#include <catch2/catch.hpp>

#include "absl/strings/escaping.h"
#include "crypto/crc.h"

using namespace p2p;
using namespace p2p::origin;

TEST_CASE("checksums have their published check values, however the bytes are split") {
  using enum Checksum::Kind;
  const auto [kind, check] =
      GENERATE(table<Checksum::Kind, std::string>({{kCrc32, "cbf43926"},
                                                   {kCrc32c, "e3069283"},
                                                   {kCrc64Nvme, "ae8b14860a799888"},
                                                   {kMd5, "25f9e794323b453885f5181f1b624d0b"}}));
  const auto sum = [kind = kind](std::string_view text, std::size_t step,
                                 const std::vector<std::uint64_t>& parts = {}) {
    ChecksumHasher hasher(kind, text.size(), parts);
    for (std::size_t at = 0; at < text.size(); at += step)
      hasher.update(bytes_of(text.substr(at, step)));
    return hasher.finish();
  };
  CHECK(absl::BytesToHexString(sum("123456789", 9)) == check);
  std::string text;
  for (int i = 0; text.size() < 100; ++i) text += static_cast<char>(i * 37);
  for (const std::size_t step : {16U, 17U, 60U, 100U}) {
    CHECK(sum(text, step) == sum(text, 1));
    CHECK(sum(text, step, {60, 40}) ==
          sum(sum(text.substr(0, 60), 1) + sum(text.substr(60), 1), 1));
  }
}

TEST_CASE("a CRC of long input equals that of its single bytes, and of its combined halves") {
  Bytes bytes;
  for (unsigned i = 0; i < 700; ++i) bytes.push_back(static_cast<std::uint8_t>(i * i / 3 + 7));
  for (const Crc* crc : {&Crc::crc32(), &Crc::crc32c(), &Crc::crc64_nvme()}) {
    std::uint64_t by_bytes = 0;
    for (std::size_t size = 0; size < bytes.size(); ++size) {
      const ByteView head = ByteView(bytes).first(size), tail = ByteView(bytes).subspan(size);
      REQUIRE(crc->extend(0, head) == by_bytes);
      REQUIRE(crc->extend(by_bytes, tail) == crc->extend(0, bytes));
      REQUIRE(crc->combine(by_bytes, crc->extend(0, tail), tail.size()) == crc->extend(0, bytes));
      by_bytes = crc->extend(by_bytes, tail.first(1));
    }
  }
}

TEST_CASE("the slices of a checksum may be hashed in any order") {
  Bytes bytes(2 * kCrcSliceBytes + 5);
  for (std::size_t i = 0; i < bytes.size(); i += 4099) bytes[i] = static_cast<std::uint8_t>(i);
  const auto backwards = [&](ChecksumHasher hasher) {
    auto slices = hasher.split({0, bytes.size()});
    CHECK(slices.size() == 3);
    std::ranges::reverse(slices);
    for (const auto [first, end] : slices)
      hasher.update_at(first, ByteView(bytes).subspan(first, end - first));
    return hasher.finish();
  };
  CHECK(std::stoull(absl::BytesToHexString(backwards({Checksum::Kind::kCrc64Nvme, bytes.size()})),
                    nullptr, 16) == Crc::crc64_nvme().extend(0, bytes));

  const std::vector<std::uint64_t> parts{7, bytes.size() - 8, 1, 0};
  ChecksumHasher in_order(Checksum::Kind::kMd5, bytes.size(), parts);
  in_order.update(bytes);
  CHECK(backwards({Checksum::Kind::kMd5, bytes.size(), parts}) == in_order.finish());
}

TEST_CASE("an ETag counts as an MD5 only where the server makes it one") {
  const auto is_md5 = [](Headers headers,
                         const std::string& etag = "25f9e794323b453885f5181f1b624d0b") {
    headers.emplace_back("etag", '"' + etag + '"');
    return stated_checksum({200, headers}).kind == Checksum::Kind::kMd5;
  };
  const Headers::value_type amazon{"server", "AmazonS3"}, minio{"server", "MinIO"};
  const std::string encryption = "x-amz-server-side-encryption";
  CHECK(is_md5({minio}));
  CHECK(is_md5({amazon, {encryption, "AES256"}}));
  CHECK_FALSE(is_md5({}));
  CHECK_FALSE(is_md5({amazon, {encryption, "aws:kms"}}));
  CHECK_FALSE(is_md5({amazon, {encryption + "-customer-algorithm", "AES256"}}));
  CHECK_FALSE(is_md5({amazon}, "25f9e794323b453885f5181f1b624d0b-2"));
  CHECK_FALSE(is_md5({minio}, std::string(32, '0')));
}

TEST_CASE("a checksum of a range, or of too many parts, is ignored") {
  const auto stated = [](int status, const std::string& value) {
    return stated_checksum({status, {{"x-amz-checksum-crc32c", value}}});
  };
  CHECK(stated(200, "YWJjZA==-10000") ==
        Checksum{Checksum::Kind::kCrc32c, "abcd", kMaxUploadParts});
  CHECK(stated(200, "YWJjZA==-10001") == Checksum());
  CHECK(stated(206, "YWJjZA==") == Checksum());
}

TEST_CASE("the judge finds damage only without a doubt, and identifies a file only by a hash") {
  using enum Checksum::Kind;
  using enum Verdict;
  const Checksum md5{kMd5, "right"}, crc{kCrc32, "right"};
  struct Row {
    Expected expected;
    // The verdicts on a right and a wrong download, and then on a right and a wrong existing file.
    std::array<Verdict, 4> verdicts;
    bool detects_damage;
  };
  const Row rows[] = {
      {{}, {kUnverified, kUnverified, kUnverified, kUnverified}, false},
      {{md5}, {kMatch, kMismatch, kMatch, kMismatch}, true},
      {{crc}, {kMatch, kMismatch, kUnverified, kMismatch}, true},
      {{md5, {}, {Doubt::kListedEtag}}, {kMatch, kReadAgain, kMatch, kUnverified}, false},
      {{md5, {}, {Doubt::kGuessedParts}}, {kMatch, kReadAgain, kMatch, kUnverified}, true},
      {{crc, {}, {Doubt::kMaybeWhole}}, {kMatch, kReadAgain, kUnverified, kUnverified}, true},
      {{md5, {}, {Doubt::kMadeUpEtag}}, {kMatch, kReadAgain, kUnverified, kUnverified}, false},
      {{md5, {}, {}, Obstacle::kUnknownPartSizes},
       {kMatch, kUnverified, kMatch, kUnverified},
       false},
      {{.checksum = md5, .is_from_client = true},
       {kMatch, kMismatch, kUnverified, kUnverified},
       true}};
  for (const Row& row : rows) {
    INFO(&row - rows);
    CHECK(std::array{judge(row.expected, "right"), judge(row.expected, "wrong"),
                     judge_existing_file(row.expected, "right"),
                     judge_existing_file(row.expected, "wrong")} == row.verdicts);
    CHECK(detects_damage(row.expected) == row.detects_damage);
  }
}
