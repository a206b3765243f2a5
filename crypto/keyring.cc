#include "crypto/keyring.h"

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "base/plain_text.h"
#include "base/text.h"
#include "crypto/derived_key.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

// Around a key: quotes too, as some editors and spreadsheets add them.
constexpr std::string_view kBlanks = " \t\r\n\"'";

Secret datagram_root_of(const Secret& cluster_key) {
  return derive_key("p2p 1 datagram", {cluster_key.view()});
}

}  // namespace

KeyHint key_hint_of(const Secret& cluster_key) {
  return Hasher::derive("p2p 1 key hint").update(cluster_key.view()).truncated<KeyHint>();
}

std::string hint_text(const KeyHint& hint) {
  return absl::BytesToHexString(std::string(text_of(hint)));
}

Result<std::optional<Secret>> parse_key_line(std::string_view line, std::size_t number) {
  const std::string text = with_straight_quotes(line.substr(0, line.find('#')));
  const std::string_view word = trimmed(text, kBlanks);
  if (word.empty()) return std::optional<Secret>();
  Result<Secret> key = Secret::parse(word);
  if (!key) return malformed_error("line ", number, " is not a valid key: ", key.error().message);
  return std::optional<Secret>(*key);
}

Result<Keyring> Keyring::of(std::vector<Secret> keys) {
  if (keys.empty()) return Error{ErrorCode::kUsage, "no key found"};
  if (keys.size() > kMaxKeys)
    return limit_error(keys.size(), " keys; at most ", kMaxKeys,
                       " are allowed, so remove one that is not in use");
  auto shared = std::make_shared<std::vector<Entry>>();
  for (const Secret& key : keys) {
    const KeyHint hint = key_hint_of(key);
    for (const Entry& other : *shared)
      if (other.hint == hint)
        return usage_error("the key ", hint_text(hint), " is listed twice; remove one");
    shared->push_back({key, hint, datagram_root_of(key)});
  }
  Keyring ring;
  ring.shared_ = std::move(shared);
  return ring;
}

Result<Keyring> Keyring::parse(std::string_view text) {
  if (text.size() > kMaxKeyFileBytes)
    return Error{ErrorCode::kLimit, absl::StrCat("more than ", kMaxKeyFileBytes, " bytes")};
  std::vector<Secret> keys;
  std::size_t number = 0;
  while (!text.empty()) {
    const std::string_view line = take_until(text, '\n');
    P2P_ASSIGN(const std::optional<Secret> key, parse_key_line(line, ++number));
    if (key) keys.push_back(*key);
  }
  return of(std::move(keys));
}

std::optional<std::size_t> Keyring::find(const KeyHint& hint) const {
  for (std::size_t i = 0; i < size(); ++i)
    if (entry(i).hint == hint) return i;
  return std::nullopt;
}

std::vector<Secret> Keyring::secrets() const {
  std::vector<Secret> keys;
  for (std::size_t i = 0; i < size(); ++i) keys.push_back(entry(i).key);
  return keys;
}

const Keyring::Entry& Keyring::entry(std::size_t index) const {
  P2P_CHECK(index < size());
  return (*shared_)[index];
}

}  // namespace p2p
