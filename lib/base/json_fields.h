// Converts a struct to and from a JSON object by one list of its keys:
//
//   void json_fields(auto& f, Pin& r) {
//     f("id", r.content);
//     P2P_KEYS(kSparse, owner, release);  // the keys have the names of the members of `r`
//   }
//
// The function must be found by argument-dependent lookup. With it, nlohmann::json converts the
// struct, also inside others. Reading throws nlohmann::json::exception, and ignores unknown keys.
#pragma once

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>

#include "base/endpoint.h"
#include "base/hex_id.h"
#include "base/json.h"
#include "base/result.h"
#include "base/time.h"

#define P2P_KEY(member) f(#member, r.member, presence);
#define P2P_KEYS(kind, ...)                                         \
  do {                                                              \
    constexpr ::p2p::Presence presence = ::p2p::Presence::kind;     \
    NLOHMANN_JSON_EXPAND(NLOHMANN_JSON_PASTE(P2P_KEY, __VA_ARGS__)) \
  } while (false)

namespace p2p {

enum class Presence {
  kRequired,
  kOptional,  // always written; if it is missing or null, the member keeps its value
  kSparse,    // likewise, and not written while it is empty or zero, for earlier versions
  kHint,      // likewise, and an earlier version may ignore it
};

// A value has the right JSON type, but is invalid.
struct InvalidJsonValue : nlohmann::json::exception {
  explicit InvalidJsonValue(Error why) : exception(0, why.message.c_str()), error(std::move(why)) {}
  Error error;
};

struct JsonWriter {
  static constexpr bool kReads = false;
  template <typename Value>
  void operator()(const char* key, const Value& value, Presence presence = Presence::kRequired) {
    if (presence < Presence::kSparse || !is_unset(value)) object[key] = value;
  }
  template <typename Value>
  static bool is_unset(const Value& value) {
    if constexpr (requires { value.empty(); })
      return value.empty();
    else if constexpr (requires { !value; })
      return !value;
    else if constexpr (std::equality_comparable<Value>)
      return value == Value();
    else
      return false;
  }
  nlohmann::json& object;
};

struct JsonReader {
  static constexpr bool kReads = true;
  void operator()(const char* key, auto&& value, Presence presence = Presence::kRequired) {
    const auto found = object.find(key);
    if (presence == Presence::kRequired || (found != object.end() && !found->is_null()))
      object.at(key).get_to(value);
  }
  const nlohmann::json& object;
};

// Collects the keys that a reader must understand.
struct JsonKeys {
  static constexpr bool kReads = false;
  void operator()(const char* key, const auto&, Presence presence = Presence::kRequired) {
    if (presence != Presence::kHint) keys.insert(key);
  }
  std::set<std::string> keys;
};

template <typename Struct>
concept HasJsonFields = requires(JsonKeys& keys, Struct& value) {
  json_fields(keys, value);
};

// Whether the `f` of a list reads.
template <typename Fields>
inline constexpr bool kReadsJson = std::remove_reference_t<Fields>::kReads;

// An InvalidJsonValue becomes its error. Other exceptions pass.
template <typename Struct>
Result<Struct> decode_json(const nlohmann::json& json) {
  try {
    return json.get<Struct>();
  } catch (const InvalidJsonValue& invalid) {
    return invalid.error;
  }
}

// For a request from outside. Only timeouts are fractional, but a decoder may convert such a number
// to an integer, which is undefined unless it fits.
inline void clamp_fractions(nlohmann::json& json) {
  if (json.is_number_float()) json = std::clamp(json.get<double>(), 0.0, double{INT32_MAX});
  if (json.is_structured()) std::for_each(json.begin(), json.end(), clamp_fractions);
}

// For the adl_serializer of a type with to_string() and parse().
template <typename Value>
struct JsonAsText {
  static void to_json(nlohmann::json& json, const Value& value) { json = value.to_string(); }
  static void from_json(const nlohmann::json& json, Value& value) {
    auto parsed = Value::parse(json.get<std::string>());
    if (!parsed) throw InvalidJsonValue(parsed.error());
    value = *std::move(parsed);
  }
};

}  // namespace p2p

namespace nlohmann {

// A Struct with kOp is a request to the agent, and gets the key "op".
template <p2p::HasJsonFields Struct>
struct adl_serializer<Struct> {
  static void to_json(json& object, const Struct& value) {
    p2p::JsonWriter writer{object = json::object()};
    json_fields(writer, const_cast<Struct&>(value));  // a list assigns only if it reads
    if constexpr (requires { Struct::kOp; }) object["op"] = Struct::kOp;
  }
  static void from_json(const json& object, Struct& value) {
    if (!object.is_object()) throw json::type_error::create(302, "expected an object", &object);
    p2p::JsonReader reader{object};
    json_fields(reader, value);
  }
};

template <typename Value>
struct adl_serializer<std::optional<Value>> {
  static void to_json(json& out, const std::optional<Value>& value) {
    out = value ? json(*value) : json();
  }
  static void from_json(const json& in, std::optional<Value>& value) {
    if (in.is_null()) return value.reset();
    // Not get() or emplace(): clang may take a nested struct for one without a default constructor.
    Value read{};
    adl_serializer<Value>::from_json(in, read);
    value = std::move(read);
  }
};

// In seconds.
template <>
struct adl_serializer<p2p::Duration> {
  static void to_json(json& out, p2p::Duration value) { out = p2p::to_seconds(value); }
  static void from_json(const json& in, p2p::Duration& value) {
    constexpr double kCentury = 100 * 365 * 86400.0;
    value = p2p::from_seconds(std::clamp(in.get<double>(), 0.0, kCentury));
  }
};

// In hexadecimal.
template <typename Id>
requires requires(const Id& id) { id.hex(), Id::kSize; }
struct adl_serializer<Id> {
  static void to_json(json& out, const Id& id) { out = id.hex(); }
  static void from_json(const json& in, Id& id) {
    const auto parsed = p2p::id_of_hex<Id>(in.get<std::string>());
    if (!parsed)
      throw p2p::InvalidJsonValue(
          {p2p::ErrorCode::kUsage, "invalid id or hash: expected 64 hexadecimal digits"});
    id = *parsed;
  }
};

template <>
struct adl_serializer<p2p::HostPort> : p2p::JsonAsText<p2p::HostPort> {};
template <>
struct adl_serializer<p2p::Endpoint> : p2p::JsonAsText<p2p::Endpoint> {};

}  // namespace nlohmann
