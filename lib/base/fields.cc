#include "base/fields.h"

#include <msgpack/pack.hpp>

#include "absl/strings/str_cat.h"
#include "base/limits.h"

namespace p2p {
namespace {

// The first byte of a value: https://github.com/msgpack/msgpack/blob/master/spec.md
// Each of the last four is followed by the forms whose number takes twice as many bytes.
enum : std::uint8_t {
  kFixMap = 0x80,
  kFixArray = 0x90,
  kFixStr = 0xa0,
  kFalse = 0xc2,
  kTrue = 0xc3,
  kBin8 = 0xc4,
  kUint8 = 0xcc,
  kStr8 = 0xd9,
  kArray16 = 0xdc,
};
// The first numbers that do not fit into the first byte.
constexpr std::uint64_t kPastFixInt = 0x80, kPastFixArray = 0x10, kPastFixStr = 0x20;

constexpr std::size_t kPortBytes = 2, kMaxAddressBytes = 16;

// The width of the number behind `head`, if that is among `forms` forms from `first` on; else 0.
unsigned width_of(std::uint8_t head, std::uint8_t first, int forms) {
  return head >= first && head - first < forms ? 1u << (head - first) : 0;
}

bool is_number(std::uint8_t head) { return head < kPastFixInt || width_of(head, kUint8, 4) > 0; }

}  // namespace

// ---- FieldWriter ----

void FieldWriter::put_number(std::uint64_t value) {
  ++count_;
  msgpack::packer(*this).pack_uint64(value);
}

void FieldWriter::flag(bool value, std::string_view) {
  ++count_;
  value ? msgpack::packer(*this).pack_true() : msgpack::packer(*this).pack_false();
}

void FieldWriter::text(std::string_view value, std::size_t, std::string_view) {
  ++count_;
  msgpack::packer(*this).pack_str(static_cast<std::uint32_t>(value.size()));
  write(value.data(), value.size());
}

std::uint8_t* FieldWriter::binary(std::size_t size) {
  ++count_;
  msgpack::packer(*this).pack_bin(static_cast<std::uint32_t>(size));
  return extend(size);
}

void FieldWriter::array_head(std::size_t elements) {
  ++count_;
  msgpack::packer(*this).pack_array(static_cast<std::uint32_t>(elements));
}

void FieldWriter::map(std::uint32_t keys, std::string_view) {
  msgpack::packer(*this).pack_map(keys);
}

void FieldWriter::endpoint(const Endpoint& value, std::string_view) {
  const ByteView address = value.address.wire_bytes();
  if (std::uint8_t* const out = binary(address.size() + kPortBytes))
    put_u16(std::ranges::copy(address, out).out, value.port);
}

// ---- FieldReader ----

// The library's parser builds a tree, and accepts every spelling of a value.

void FieldReader::fail(std::string_view field, std::string_view problem) {
  rest_ = {};
  if (!error_) error_ = {ErrorCode::kMalformed, std::string(field) + ": " + std::string(problem)};
}

std::uint8_t FieldReader::head(std::string_view field) {
  check(left_ > 0, field, "too few elements");
  left_ -= left_ > 0;
  const ByteView byte = take(1, 1, field);
  return byte.empty() ? 0 : byte[0];
}

ByteView FieldReader::take(std::uint64_t size, std::size_t most, std::string_view field) {
  if (size > most) fail(field, absl::StrCat(size, " is over the limit of ", most));
  check(size <= rest_.size(), field, "truncated");
  if (error_) return {};
  return std::exchange(rest_, rest_.subspan(size)).first(size);
}

// A big-endian number. Below `least`, or if half the bytes would hold it, it has a shorter form.
std::uint64_t FieldReader::take_wide(unsigned bytes, std::uint64_t least, std::string_view field) {
  std::uint64_t value = 0;
  for (const std::uint8_t byte : take(bytes, bytes, field)) value = value << 8 | byte;
  check(value >= (least != 0 || bytes == 1 ? least : std::uint64_t{1} << 4 * bytes), field,
        "not in canonical form");
  return error_ ? 0 : value;
}

std::uint64_t FieldReader::take_number(std::uint64_t most, std::string_view field) {
  const std::uint8_t first = head(field);
  check(is_number(first), field, "not a canonical unsigned integer");
  const unsigned width = width_of(first, kUint8, 4);
  const std::uint64_t value =
      width == 0 ? first : take_wide(width, width == 1 ? kPastFixInt : 0, field);
  if (value > most) fail(field, absl::StrCat(value, " is over the limit of ", most));
  return error_ ? 0 : value;
}

void FieldReader::flag(bool& value, std::string_view field) {
  const std::uint8_t first = head(field);
  check(first == kTrue || first == kFalse, field, "not a boolean");
  value = first == kTrue;
}

ByteView FieldReader::binary(std::size_t most, std::string_view field) {
  const unsigned width = width_of(head(field), kBin8, 3);
  check(width > 0, field, "not a binary");
  return take(take_wide(width, 0, field), most, field);
}

void FieldReader::text(std::string& value, std::size_t most, std::string_view field) {
  const std::uint8_t first = head(field);
  const unsigned width = width_of(first, kStr8, 3);
  check(width > 0 || first / kPastFixStr == kFixStr / kPastFixStr, field, "not a string");
  value = text_of(
      take(width == 0 ? first % kPastFixStr : take_wide(width, width == 1 ? kPastFixStr : 0, field),
           most, field));
}

std::uint32_t FieldReader::open(std::size_t most, std::string_view field) {
  const std::uint8_t first = head(field);
  const unsigned width = 2 * width_of(first, kArray16, 2);
  check(width > 0 || first / kPastFixArray == kFixArray / kPastFixArray, field, "not an array");
  const std::uint64_t count =
      width == 0 ? first % kPastFixArray : take_wide(width, width == 2 ? kPastFixArray : 0, field);
  if (count > most) fail(field, absl::StrCat(count, " elements, more than ", most));
  check(count <= rest_.size(), field, "truncated");
  return std::exchange(left_, error_ ? 0 : static_cast<std::uint32_t>(count));
}

void FieldReader::map(std::uint32_t keys, std::string_view field) {
  if (head(field) != kFixMap + keys)
    fail(field, absl::StrCat("not a canonical map of ", keys, " keys"));
}

void FieldReader::endpoint(Endpoint& value, std::string_view field) {
  const ByteView view = binary(kMaxAddressBytes + kPortBytes, field);
  const std::size_t size = view.size() - std::min(view.size(), kPortBytes);
  const auto address = IpAddress::from_bytes(view.first(size));
  if (!address) return fail(field, "wrong length for an endpoint");
  check(address->wire_bytes().size() == size, field, "an IPv4 address in IPv6 form");
  value = {*address, get_u16(view.data() + size)};
}

void FieldReader::padding(std::size_t size) {
  check(std::ranges::count(binary(size, "padding"), 0) == static_cast<std::ptrdiff_t>(size),
        "padding", "expected zeros to the full length");
}

bool FieldReader::is_next(FieldType type, bool) const {
  if (left_ == 0 || rest_.empty()) return false;
  if (type == FieldType::kEmpty) return rest_.size() > 1 && rest_[0] == kBin8 && rest_[1] == 0;
  if (type == FieldType::kFlag) return rest_[0] == kTrue || rest_[0] == kFalse;
  return type == FieldType::kNumber ? is_number(rest_[0])
                                    : rest_[0] / kPastFixArray == kFixArray / kPastFixArray;
}

bool FieldReader::is_next_tuple(std::uint32_t elements, bool) const {
  return left_ > 0 && !rest_.empty() && rest_[0] == kFixArray + elements;
}

void FieldReader::skip(std::uint32_t count, std::string_view field, std::size_t depth) {
  check(count == 0 || depth < kMaxNesting, field, "nested too deeply");
  for (; count > 0 && !error_; --count) {
    const std::uint8_t first = rest_.empty() ? 0 : rest_[0];
    if (is_number(first)) {
      take_number(UINT64_MAX, field);
    } else if (first == kFalse || first == kTrue) {
      head(field);
    } else if (width_of(first, kBin8, 3) > 0) {
      binary(size_, field);
    } else if (is_next(FieldType::kArray, true) || width_of(first, kArray16, 2) > 0) {
      const std::uint32_t outer = open(size_, field);
      skip(left_, field, depth + 1);
      left_ = outer;
    } else {
      std::string unused;
      text(unused, size_, field);  // or a type that no record has
    }
  }
}

bool is_later_message(ByteView bytes, std::uint64_t last) {
  if (bytes.size() < 2 || bytes[1] <= std::min(last, kPastFixInt - 1)) return false;
  std::uint64_t number = 0;
  const auto list = [&](FieldReader& fields) {
    fields.record("message", [&] { fields.numbers("message number", number); });
  };
  return FieldReader::decode(bytes, "message", list) && number > last;
}

}  // namespace p2p
