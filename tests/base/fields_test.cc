#include "base/fields.h"

#include <catch2/catch.hpp>

#include "base/limits.h"
#include "tests/base/msgpack_writer.h"

using namespace p2p;

namespace {

constexpr std::uint64_t kEdges[] = {0,      1,       0x7f,       0x80,        0xff,      0x100,
                                    0xffff, 0x10000, 0xffffffff, 0x100000000, UINT64_MAX};

struct Sample {
  std::uint64_t number = 0;
  Bytes blob = {};
  std::string text = {};
  std::vector<std::uint16_t> list = {}, packed = {};
  std::optional<std::uint8_t> later = {};
  bool operator==(const Sample&) const = default;
};

auto sample_fields(auto& sample) {
  return [&](auto& fields) {
    fields.record("sample", [&] {
      fields.numbers("number", sample.number);
      fields.bytes(sample.blob, SIZE_MAX, "blob");
      fields.text(sample.text, SIZE_MAX, "text");
      fields.list(sample.list, SIZE_MAX, "list", [&](auto& one) { fields.numbers("item", one); });
      fields.packed(sample.packed, 2, "packed");
      if (fields.has_more(1, sample.later.has_value()))
        fields.number(fields.present(sample.later), 4, "later");
    });
  };
}

// As the one element of a record, which a later version has appended.
bool is_skipped(Bytes value) {
  value.insert(value.begin(), 0x91);
  return FieldReader::decode(value, "test",
                             [](FieldReader& fields) { fields.record("test", [] {}); })
      .has_value();
}

Bytes followed_by_zeros(Bytes head, std::size_t zeros) {
  head.resize(head.size() + zeros);
  return head;
}

}  // namespace

TEST_CASE("fields are written as msgpack's packer does, measured, and read back") {
  const std::size_t size = GENERATE(0, 1, 15, 16, 31, 32, 255, 256, 65535, 65536);
  for (const std::uint64_t number : kEdges) {
    const Sample sample{number,
                        Bytes(size, 'x'),
                        std::string(size, 'y'),
                        std::vector<std::uint16_t>(size, 300),
                        {1, 0x203}};
    MsgpackBuffer buffer;
    MsgpackWriter writer(buffer);
    writer.pack_array(5).pack(number);
    write_bin(writer, sample.blob);
    writer.pack(sample.text).pack(sample.list);
    write_bin(writer, Bytes{0, 1, 2, 3});
    const Bytes bytes = FieldWriter::encode(sample_fields(sample));
    CHECK(bytes == to_bytes(buffer));
    CHECK(FieldWriter::measure(sample_fields(sample)) == bytes.size());
    Sample read;
    CHECK(FieldReader::decode(bytes, "test", sample_fields(read)));
    CHECK(read == sample);
    CHECK(is_skipped(bytes));
  }
}

TEST_CASE("an integer, length or count in more bytes than it needs is refused") {
  CHECK_FALSE(is_skipped({0xcc, 0x7f}));
  CHECK(is_skipped({0xcc, 0x80}));
  CHECK_FALSE(is_skipped({0xcd, 0x00, 0xff}));
  CHECK_FALSE(is_skipped({0xce, 0x00, 0x00, 0xff, 0xff}));
  CHECK_FALSE(is_skipped({0xcf, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff}));
  CHECK(is_skipped(followed_by_zeros({0xc4, 0xff}, 0xff)));
  CHECK_FALSE(is_skipped(followed_by_zeros({0xc5, 0x00, 0xff}, 0xff)));
  CHECK_FALSE(is_skipped(followed_by_zeros({0xc6, 0x00, 0x00, 0xff, 0xff}, 0xffff)));
  CHECK(is_skipped(followed_by_zeros({0xd9, 0x20}, 0x20)));
  CHECK_FALSE(is_skipped(followed_by_zeros({0xd9, 0x1f}, 0x1f)));
  CHECK_FALSE(is_skipped(followed_by_zeros({0xda, 0x00, 0xff}, 0xff)));
  CHECK(is_skipped(followed_by_zeros({0xdc, 0x00, 0x10}, 0x10)));
  CHECK_FALSE(is_skipped(followed_by_zeros({0xdc, 0x00, 0x0f}, 0x0f)));
  CHECK_FALSE(is_skipped(followed_by_zeros({0xdd, 0x00, 0x00, 0xff, 0xff}, 0xffff)));
}

TEST_CASE("an error names the first field that is wrong") {
  const Sample sample{.later = 5};
  Sample read;
  const Status status =
      FieldReader::decode(FieldWriter::encode(sample_fields(sample)), "test", sample_fields(read));
  REQUIRE_FALSE(status);
  CHECK(status.error().code == ErrorCode::kMalformed);
  CHECK(status.error().message == "later: 5 is over the limit of 4");
}

TEST_CASE("a record that is truncated, claims too much or leaves bytes is refused") {
  const Sample sample{70'000, {1, 2}, "text", {1, 2}, {3}, 1};
  const Bytes bytes = FieldWriter::encode(sample_fields(sample));
  Sample read;
  for (std::size_t size = 0; size < bytes.size(); ++size)
    CHECK_FALSE(FieldReader::decode(ByteView(bytes).first(size), "test", sample_fields(read)));
  CHECK_FALSE(FieldReader::decode(followed_by_zeros(bytes, 1), "test", sample_fields(read)));
  for (const std::uint8_t form : {0xc6, 0xdb, 0xdd})
    CHECK_FALSE(is_skipped({form, 0xff, 0xff, 0xff, 0xff, 0}));
}

TEST_CASE("only the types that records have are skipped, up to the limit of nesting") {
  CHECK(is_skipped({0xc2}));
  for (const std::uint8_t unknown : {0x80, 0xc0, 0xc1, 0xc7, 0xca, 0xd0, 0xd4, 0xde, 0xe0, 0xff})
    for (std::size_t zeros = 0; zeros <= 8; ++zeros)
      CHECK_FALSE(is_skipped(followed_by_zeros({unknown}, zeros)));
  CHECK(is_skipped(followed_by_zeros(Bytes(kMaxNesting - 1, 0x91), 1)));
  CHECK_FALSE(is_skipped(followed_by_zeros(Bytes(kMaxNesting, 0x91), 1)));
  CHECK_FALSE(is_skipped(Bytes(1'000'000, 0x91)));
}
