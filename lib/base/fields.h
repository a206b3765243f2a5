// FieldWriter and FieldReader: the two directions of a record in canonical msgpack, in which each
// number, length and count takes the fewest bytes. A codec lists each field once, in a function
// template that takes either, so the directions cannot disagree.
//
// Each field has its limit, and a name for errors. Only the reader uses these, and calls to
// check().
#pragma once

#include <algorithm>
#include <concepts>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/endpoint.h"
#include "base/result.h"
#include "base/time.h"
#include "base/zone.h"

namespace p2p {

// Limits the elements of a record, also those of later versions. Its head then takes one byte.
inline constexpr std::uint32_t kMaxMessageElements = 15;

// A field list takes its record as `Is<Type> auto&`, which is const for a writer.
template <typename T, typename Type>
concept Is = std::same_as<std::remove_const_t<T>, Type>;

enum class FieldType { kNumber, kFlag, kArray, kEmpty /* a binary */ };

class FieldWriter {
 public:
  static constexpr bool kReads = false;

  // Appends to `head` the values that `list(fields)` names.
  static Bytes encode(auto list, Bytes head = {}) {
    FieldWriter fields(&head, head.size());
    list(fields);
    head.resize(fields.size_);
    return head;
  }
  static std::size_t measure(auto list) {
    FieldWriter fields(nullptr, 0);
    list(fields);
    return fields.size_;
  }

  // An array to which a later version may append elements.
  void record(std::string_view, auto list) {
    const std::size_t head = size_;
    array_head(0);
    const std::uint32_t outer = std::exchange(count_, 0);
    list();
    P2P_CHECK(count_ <= kMaxMessageElements);
    if (out_ != nullptr) (*out_)[head] |= static_cast<std::uint8_t>(count_);
    count_ = outer;
  }
  // An array of exactly the named elements.
  void tuple(std::string_view field, auto list) { record(field, list); }
  // `each` names the `width` elements of one item.
  void list(auto& items, std::size_t, std::string_view, auto each, std::uint32_t width = 1) {
    array_head(items.size() * width);
    const std::uint32_t outer = count_;
    for (auto& item : items) each(item);
    count_ = outer;
  }
  // A list with one more element for each item of an earlier one.
  void column(auto& items, std::string_view field, auto each) { list(items, 0, field, each); }
  // Keys and values alternate.
  void map(std::uint32_t keys, std::string_view field);
  // The alternative's number, counted from `first`, and then the elements that `each` names for it.
  void choice(const auto& variant, std::uint64_t first, auto each) {
    number(variant.index() + first, 0, "");
    std::visit(each, variant);
  }

  // Whether optional elements follow. A reader ignores `is_present`.
  bool has_more(std::uint32_t /*elements*/, bool is_present = true) const { return is_present; }
  bool is_next(FieldType, bool is_present) const { return is_present; }
  bool is_next_tuple(std::uint32_t /*elements*/, bool is_present) const { return is_present; }
  // The value of an optional element that follows.
  static auto& present(auto& optional) { return *optional; }
  void check(bool, std::string_view, std::string_view) {}
  std::size_t position() const { return size_; }

  void number(const auto& value, auto, std::string_view) {
    put_number(static_cast<std::uint64_t>(value));
  }
  // Each up to the maximum of its type.
  void numbers(std::string_view field, const auto&... values) { (number(values, 0, field), ...); }
  void flag(bool value, std::string_view);
  void text(std::string_view value, std::size_t, std::string_view);
  // Truncates a longer text.
  void clipped(std::string_view value, std::size_t most, std::string_view field) {
    text(value.substr(0, most), most, field);
  }
  void bytes(ByteView value, std::size_t, std::string_view) {
    // With g++ 12, std::ranges::copy moves a span byte by byte.
    if (std::uint8_t* const out = binary(value.size())) std::copy(value.begin(), value.end(), out);
  }
  void bytes(const std::string& value, std::size_t most, std::string_view field) {
    bytes(bytes_of(value), most, field);
  }
  void id(const auto& value, std::string_view field) { bytes(value.view(), 0, field); }
  // One binary of ids, or of big-endian numbers.
  template <typename Item>
  void packed(const std::vector<Item>& items, std::size_t, std::string_view) {
    std::uint8_t* out = binary(items.size() * sizeof(Item));
    for (auto item = items.begin(); out != nullptr && item != items.end(); ++item) {
      if constexpr (std::is_integral_v<Item>)
        for (std::size_t i = sizeof(Item); i-- > 0;)
          *out++ = static_cast<std::uint8_t>(*item >> 8 * i);
      else
        out = std::ranges::copy(item->bytes, out).out;
    }
  }
  void endpoint(const Endpoint& value, std::string_view);
  // A binary of so many zeros.
  void padding(std::size_t size) {
    if (std::uint8_t* const out = binary(size)) std::fill_n(out, size, 0);
  }

  // For msgpack::packer.
  void write(const char* data, std::size_t size) {
    if (std::uint8_t* const out = extend(size)) std::copy_n(data, size, out);
  }

 private:
  static constexpr std::size_t kUsualBytes = 600;

  FieldWriter(Bytes* out, std::size_t size) : out_(out), size_(size) {}
  void put_number(std::uint64_t value);
  void array_head(std::size_t elements);
  // These two return the place for so many bytes, or null while measuring.
  std::uint8_t* binary(std::size_t size);
  std::uint8_t* extend(std::size_t size) {
    size_ += size;
    if (out_ == nullptr) return nullptr;
    // A little more than is needed, but within a capacity that the caller has reserved.
    if (const std::size_t room = out_->capacity(); out_->size() < size_)
      out_->resize(std::min(size_ + kUsualBytes, room >= size_ ? room : SIZE_MAX));
    return out_->data() + size_ - size;
  }

  Bytes* out_;
  std::size_t size_;
  std::uint32_t count_ = 0;  // elements of the open array
};

// It allocates only for the values, and never more items than the input has bytes. After the first
// error, all values are zero or empty.
class FieldReader {
 public:
  static constexpr bool kReads = true;

  // `list(fields)` must name all values in `bytes`. Errors: kMalformed.
  static Status decode(ByteView bytes, std::string_view what, auto list) {
    FieldReader fields(bytes);
    list(fields);
    fields.check(fields.rest_.empty(), what, "trailing data");
    return fields.error_ ? Status(*std::move(fields.error_)) : Status();
  }

  void record(std::string_view field, auto list) {
    const std::uint32_t outer = open(kMaxMessageElements, field);
    list();
    skip(left_, field);
    left_ = outer;
  }
  void tuple(std::string_view field, auto list) {
    record(field, [&] {
      list();
      check(left_ == 0, field, "too many elements");
    });
  }
  void list(auto& items, std::size_t most, std::string_view field, auto each,
            std::uint32_t width = 1) {
    const std::uint32_t outer = open(most * width, field);
    check(left_ % width == 0, field, "an incomplete item");
    items.resize(left_ / width);
    for (auto& item : items)
      if (!error_) each(item);
    left_ = outer;
  }
  void column(auto& items, std::string_view field, auto each) {
    const std::uint32_t outer = open(items.size(), field);
    for (auto& item : items)
      if (!error_) each(item);
    left_ = outer;
  }
  void map(std::uint32_t keys, std::string_view field);
  template <typename... Types>
  void choice(std::variant<Types...>& variant, std::uint64_t first, auto each) {
    std::uint64_t wanted = 0, own = first;
    numbers("message number", wanted);
    const bool is_known =
        ((wanted == own++ && (each(variant.template emplace<Types>()), true)) || ...);
    check(is_known, "message number", "unknown, perhaps from a newer version");
  }

  bool has_more(std::uint32_t elements, bool = true) const { return !error_ && left_ >= elements; }
  bool is_next(FieldType type, bool) const;
  bool is_next_tuple(std::uint32_t elements, bool) const;
  // The number of elements that the next field claims; 0 unless it is a list of at most `most`.
  std::uint32_t next_list_size(std::size_t most) const {
    FieldReader ahead = *this;
    ahead.open(most, "");
    return ahead.left_;
  }
  template <typename Value>
  static Value& present(std::optional<Value>& optional) {
    return optional ? *optional : optional.emplace(Value());
  }
  void check(bool holds, std::string_view field, std::string_view problem) {
    if (!holds) fail(field, problem);
  }
  std::size_t position() const { return size_ - rest_.size(); }

  template <typename Number>
  void number(Number& value, auto most, std::string_view field) {
    value = static_cast<Number>(take_number(static_cast<std::uint64_t>(most), field));
  }
  template <typename... Numbers>
  void numbers(std::string_view field, Numbers&... values) {
    (number(values, std::numeric_limits<Numbers>::max(), field), ...);
  }
  void flag(bool& value, std::string_view field);
  void text(std::string& value, std::size_t most, std::string_view field);
  void clipped(std::string& value, std::size_t most, std::string_view field) {
    text(value, most, field);
  }
  // A ByteView points into the input.
  template <typename Value>
  void bytes(Value& value, std::size_t most, std::string_view field) {
    const ByteView view = binary(most, field);
    value = Value(view.begin(), view.end());
  }
  template <typename IdType>
  void id(IdType& value, std::string_view field) {
    const auto read = IdType::from_bytes(binary(IdType::kSize, field));
    check(read.has_value(), field, "too short");
    value = read.value_or(IdType());
  }
  template <typename Item>
  void packed(std::vector<Item>& items, std::size_t most, std::string_view field) {
    const ByteView view = binary(most * sizeof(Item), field);
    check(view.size() % sizeof(Item) == 0, field, "an incomplete item");
    items.assign(view.size() / sizeof(Item), Item());
    for (std::size_t i = 0; i < items.size(); ++i) {
      const ByteView one = view.subspan(i * sizeof(Item), sizeof(Item));
      if constexpr (std::is_integral_v<Item>)
        for (const std::uint8_t byte : one) items[i] = static_cast<Item>(items[i] << 8 | byte);
      else
        items[i] = *Item::from_bytes(one);
    }
  }
  void endpoint(Endpoint& value, std::string_view field);
  void padding(std::size_t size);

 private:
  explicit FieldReader(ByteView bytes) : rest_(bytes), size_(bytes.size()) {}
  void fail(std::string_view field, std::string_view problem);
  std::uint8_t head(std::string_view field);
  ByteView take(std::uint64_t size, std::size_t most, std::string_view field);
  std::uint64_t take_wide(unsigned bytes, std::uint64_t least, std::string_view field);
  std::uint64_t take_number(std::uint64_t most, std::string_view field);
  ByteView binary(std::size_t most, std::string_view field);
  // Enters an array, and returns the number of elements that are left in the outer one.
  std::uint32_t open(std::size_t most, std::string_view field);
  void skip(std::uint32_t count, std::string_view field, std::size_t depth = 0);

  ByteView rest_;
  std::size_t size_;
  std::uint32_t left_ = UINT32_MAX;  // elements of the open array
  std::optional<Error> error_;
};

// ---- fields that several codecs have ----

template <typename Fields>
void milliseconds_field(Fields& fields, auto& time, Duration most, std::string_view field) {
  constexpr std::chrono::milliseconds kUnit(1);
  auto count = time / kUnit;
  fields.number(count, most / kUnit, field);
  if constexpr (Fields::kReads) time = count * kUnit;
}

// For a text that ends on somebody's terminal or page.
void printable_field(auto& fields, auto& text, std::size_t most, std::string_view field) {
  fields.text(text, most, field);
  fields.check(std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; }), field,
               "not printable ASCII");
}

void zone_field(auto& fields, auto& zone) {
  fields.text(zone, kMaxZoneBytes, "zone");
  fields.check(is_zone(zone), "zone", "not printable ASCII without spaces");
}

void dialable_field(auto& fields, auto& endpoint, std::string_view field) {
  fields.endpoint(endpoint, field);
  fields.check(endpoint.is_dialable(), field, "unusable address");
}

// An empty binary stands for no id.
template <typename Fields, typename Optional>
void optional_id_field(Fields& fields, Optional& id, std::string_view field) {
  using IdType = typename Optional::value_type;
  ByteView view = id ? id->view() : ByteView();
  fields.bytes(view, IdType::kSize, field);
  if constexpr (Fields::kReads) id = IdType::from_bytes(view);
  fields.check(view.empty() || id, field, "too short");
}

// A message is a record of its number and its fields, which `each(fields, alternative)` names. The
// first alternative has the number `first`.
void message_field(auto& fields, auto& message, std::uint64_t first, auto each) {
  fields.record("message",
                [&] { fields.choice(message, first, [&](auto& one) { each(fields, one); }); });
}

Bytes encode_message(const auto& message, std::uint64_t first, auto each, Bytes head = {}) {
  return FieldWriter::encode(
      [&](FieldWriter& fields) { message_field(fields, message, first, each); }, std::move(head));
}

// Errors: kLimit, kMalformed.
template <typename Message>
Result<Message> decode_message(ByteView bytes, std::size_t most_bytes, std::string_view what,
                               std::uint64_t first, auto each) {
  if (bytes.size() > most_bytes) return limit_error(std::string(what) + ": too long");
  Message message;
  P2P_TRY(FieldReader::decode(
      bytes, what, [&](FieldReader& fields) { message_field(fields, message, first, each); }));
  return message;
}

// Whether it is a well-formed message whose number is above `last`.
bool is_later_message(ByteView bytes, std::uint64_t last);

}  // namespace p2p
