// FieldWriter and FieldReader: the two directions of a record in canonical msgpack. A codec lists
// each field once, in a function template that takes either, so the directions cannot disagree.
//
// An array may have more elements than its list names. A later version has appended those.
#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <utility>

#include "base/field_codec.h"

namespace p2p {

class FieldWriter {
 public:
  static constexpr bool kReads = false;

  // `list(fields)` names the elements of the outermost array.
  template <typename List>
  static Bytes encode(std::size_t expected_bytes, List list) {
    Bytes bytes;
    CanonicalWriter writer(bytes, expected_bytes);
    FieldWriter fields(writer);
    fields.array("", [&] { list(fields); });
    writer.finish();
    return bytes;
  }

  // Calls `list` twice, first to count the elements.
  template <typename List>
  void array(std::string_view, List list) {
    if (!writes()) return;
    is_counting_ = true;
    list();
    is_counting_ = false;
    P2P_CHECK(count_ <= kMaxMessageElements);  // no reader would accept it
    writer_.array(std::exchange(count_, 0));
    list();
  }
  // `each` names one element.
  template <typename Items, typename Each>
  void list(Items& items, std::size_t, std::string_view, Each each) {
    if (!writes()) return;
    writer_.array(static_cast<std::uint32_t>(items.size()));
    for (auto& item : items) each(item);
  }
  // Whether so many optional elements follow. A reader ignores `is_present`.
  bool has_more(std::uint32_t, bool is_present = true) const { return is_present; }
  void check(bool, std::string_view, std::string_view) {}

  template <typename Number, typename Most>
  void number(const Number& value, Most, std::string_view) {
    if (writes()) writer_.uint(static_cast<std::uint64_t>(value));
  }
  // Each up to the maximum of its type.
  template <typename... Numbers>
  void numbers(std::string_view field, const Numbers&... values) {
    (number(values, 0, field), ...);
  }
  void flag(bool value, std::string_view) {
    if (writes()) writer_.boolean(value);
  }
  // Truncates a longer text.
  void text(std::string_view value, std::size_t most, std::string_view) {
    if (writes()) writer_.str(value.substr(0, most));
  }
  void bytes(ByteView value, std::size_t, std::string_view) {
    if (writes()) writer_.bin(value);
  }
  template <typename IdType>
  void id(const IdType& value, std::string_view field) {
    bytes(value.view(), IdType::kSize, field);
  }

 private:
  explicit FieldWriter(CanonicalWriter& writer) : writer_(writer) {}
  bool writes() {
    count_ += is_counting_;
    return !is_counting_;
  }

  CanonicalWriter& writer_;
  bool is_counting_ = false;
  std::uint32_t count_ = 0;
};

class FieldReader {
 public:
  static constexpr bool kReads = true;

  // Errors: kMalformed.
  template <typename List>
  static Status decode(ByteView bytes, std::string_view what, List list) {
    FieldReader fields(bytes);
    fields.array(what, [&] { list(fields); });
    return fields.reader_.finish(what);
  }

  template <typename List>
  void array(std::string_view field, List list) {
    const std::uint32_t elements = next(field).array(kMaxMessageElements, field);
    const std::uint32_t outer = std::exchange(left_, elements);
    list();
    reader_.skip(std::exchange(left_, outer), field);
  }
  template <typename Items, typename Each>
  void list(Items& items, std::size_t most, std::string_view field, Each each) {
    const std::uint32_t elements = next(field).array(static_cast<std::uint32_t>(most), field);
    const std::uint32_t outer = std::exchange(left_, elements);
    items.resize(elements);
    for (auto& item : items) each(item);
    left_ = outer;
  }
  bool has_more(std::uint32_t elements, bool = true) const { return left_ >= elements; }
  void check(bool holds, std::string_view field, std::string_view problem) {
    if (!holds) reader_.fail(field, problem);
  }

  template <typename Number, typename Most>
  void number(Number& value, Most most, std::string_view field) {
    value = static_cast<Number>(next(field).uint(static_cast<std::uint64_t>(most), field));
  }
  template <typename... Numbers>
  void numbers(std::string_view field, Numbers&... values) {
    (number(values, std::numeric_limits<Numbers>::max(), field), ...);
  }
  void flag(bool& value, std::string_view field) { value = next(field).boolean(field); }
  void text(std::string& value, std::size_t most, std::string_view field) {
    value = next(field).str(most, field);
  }
  // The view points into the decoded bytes.
  void bytes(ByteView& value, std::size_t most, std::string_view field) {
    value = next(field).bin(most, field);
  }
  template <typename IdType>
  void id(IdType& value, std::string_view field) {
    value = read_id<IdType>(next(field), field);
  }

 private:
  explicit FieldReader(ByteView bytes) : reader_(bytes) {}
  CanonicalReader& next(std::string_view field) {
    check(left_ > 0, field, "too few elements");
    left_ -= left_ > 0;
    return reader_;
  }

  CanonicalReader reader_;
  std::uint32_t left_ = 1;  // elements of the open array
};

}  // namespace p2p
