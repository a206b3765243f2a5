#include "base/redact.h"

#include <algorithm>
#include <mutex>
#include <set>
#include <vector>

#include "absl/strings/ascii.h"
#include "base/text.h"

namespace p2p {
namespace {

using Text = std::string_view;
using Spans = std::vector<Text>;  // views into the text that was searched

constexpr std::size_t kKeyLength = 43;                   // 32 bytes in base64url
constexpr Text kLastKeyCharacters = "AEIMQUYcgkosw048";  // the two spare bits are zero
constexpr std::size_t kMinDamagedKeyLength = 32;
constexpr Text kBase64 = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
constexpr Text kBlanks = " \t\r\n";

// Tells random base64 from a file name by its mix of letters. About one random key in a million
// reads like a name. A word of another length, such as a key that was pasted with a character too
// few, needs stronger evidence.
bool looks_like_key(Text word) {
  while (word.size() > kKeyLength && word.front() == '-') word.remove_prefix(1);
  if (word.size() < kMinDamagedKeyLength) return false;
  std::size_t upper = 0, lower = 0, separators = 0, upper_after_lower = 0;
  unsigned char previous = 0;
  for (const unsigned char c : word) {
    upper += absl::ascii_isupper(c);
    lower += absl::ascii_islower(c);
    separators += c == '-' || c == '_';
    upper_after_lower += absl::ascii_isupper(c) && absl::ascii_islower(previous);
    previous = c;
  }
  if (word.size() == kKeyLength && kLastKeyCharacters.find(word.back()) != Text::npos) {
    const bool is_words = separators >= 3 && upper <= 8 && upper_after_lower == 0;
    return upper >= 3 && lower >= 3 && !is_words;
  }
  return 4 * std::min(upper, lower) >= word.size() && upper_after_lower >= 3 &&
         10 * separators <= word.size();
}

// "p2p://" precedes a content id, and "p2p://NAME@" a public key.
bool precedes_public_id(Text before) {
  if (before.ends_with('@')) before = before.substr(0, before.find_last_of("/ :") + 1);
  return before.ends_with("p2p://");
}

bool is_secret_word(Text before, Text word) {
  const bool follows_hash =
      before.ends_with('#') || (before.ends_with('%') && word.starts_with("23"));
  if (follows_hash && word.size() >= kSecretFragmentLength) return true;
  if (!looks_like_key(word)) return false;

  const bool is_public_id = word.size() <= kKeyLength && precedes_public_id(before);
  return !is_public_id;
}

void find_keys(Text text, Spans& found) {
  for (std::size_t at = text.find_first_of(kBase64); at != Text::npos;) {
    const std::size_t end = text.find_first_not_of(kBase64, at);
    const Text before = text.substr(0, at), word = text.substr(at, end - at);
    if (is_secret_word(before, word)) found.push_back(word);
    at = text.find_first_of(kBase64, end);
  }
}

// [SCHEME://]USER:PASSWORD@HOST. People leave '/', '#' and '@' in a password unescaped, so it is
// taken to reach the last '@'.
void find_password(Text word, Spans& found) {
  // An image reference, NAME:TAG@sha256:DIGEST, has the same form.
  word = word.substr(0, std::min(word.find("@sha256:"), word.find("@sha512:")));
  const std::size_t end = word.rfind('@');
  if (end == Text::npos) return;
  Text login = word.substr(0, end);
  const std::size_t scheme = login.find("://");
  if (scheme != Text::npos) {
    // These have a name or a container before the '@'.
    for (const Text each : {"p2p", "abfs", "abfss", "wasb", "wasbs"})
      if (login.substr(0, scheme).ends_with(each)) return;
    login.remove_prefix(scheme + 3);
  }
  const std::size_t colon = login.find(':'), slash = login.find('/');
  if (colon == Text::npos) {
    // A login without a colon is a token or, for redis-cli, a password. Help texts write USER.
    if (scheme != Text::npos && slash == Text::npos && login != "USER") found.push_back(login);
    return;
  }
  // The '@' belongs to a path after HOST/, HOST:PORT/ or [IPV6], and to a syntax summary after '['.
  if (slash < colon || login.starts_with('[')) return;
  if (slash != Text::npos && slash > colon + 1 &&
      login.find_first_not_of("0123456789", colon + 1) == slash)
    return;
  if (const Text password = login.substr(colon + 1); password != "PASSWORD")
    found.push_back(password);
}

// Credentials in a query string, as in a presigned URL.
void find_query_tokens(Text word, Spans& found) {
  for (std::size_t at = word.find('?'); at != Text::npos;) {
    const std::size_t end = word.find('&', at + 1);
    const Text parameter = word.substr(at, end - at);
    at = end;
    const std::size_t equals = parameter.find('=');
    if (equals == Text::npos) continue;
    const std::string name = lower_case(parameter.substr(0, equals));
    for (const Text ending : {"token", "signature", "sig", "password", "secret", "key"})
      if (name.ends_with(ending))
        found.push_back(
            parameter.substr(equals + 1, parameter.find_last_not_of("'\":;,.") - equals));
  }
}

Spans find_secrets(Text text) {
  Spans found;
  find_keys(text, found);
  for (std::size_t at = text.find_first_not_of(kBlanks); at != Text::npos;) {
    const std::size_t end = text.find_first_of(kBlanks, at);
    find_password(text.substr(at, end - at), found);
    find_query_tokens(text.substr(at, end - at), found);
    at = text.find_first_not_of(kBlanks, end);
  }
  return found;
}

class KnownSecrets {
 public:
  static KnownSecrets& instance() {
    static auto* const only = new KnownSecrets;  // threads may still log while the process exits
    return *only;
  }

  void add(Text secret) {
    if (secret.size() < kMinRememberedLength) return;
    const std::size_t length = std::min(secret.size(), kSecretFragmentLength);
    const std::lock_guard lock(mutex_);
    for (std::size_t at = 0; at + length <= secret.size(); ++at)
      fragments_.insert(lower_case(secret.substr(at, length)));
  }

  void find(Text text, Spans& found) {
    const std::string lower = lower_case(text);
    const std::lock_guard lock(mutex_);
    for (const std::string& fragment : fragments_)
      for (std::size_t at = lower.find(fragment); at != Text::npos;
           at = lower.find(fragment, at + 1))
        found.push_back(text.substr(at, fragment.size()));
  }

 private:
  std::mutex mutex_;
  std::set<std::string> fragments_;
};

}  // namespace

std::string redact_secrets(std::string_view message) {
  Spans found = find_secrets(message);
  KnownSecrets::instance().find(message, found);
  std::vector<bool> hidden(message.size());
  for (const Text secret : found)
    std::fill_n(hidden.begin() + (secret.data() - message.data()), secret.size(), true);
  std::string shown;
  for (std::size_t i = 0; i < message.size(); ++i) {
    if (!hidden[i])
      shown += message[i];
    else if (i == 0 || !hidden[i - 1])
      shown += kRedacted;
  }
  return shown;
}

void remember_secrets(std::string_view input) {
  Spans found = find_secrets(input);
  // Within one argument, the password of a URL may contain blanks.
  if (input.find("://") < input.find_first_of(kBlanks)) find_password(input, found);
  for (const Text secret : found) {
    // A lone login may be a user's name, and a short word may occur in any message.
    const bool is_login =
        input.substr(0, static_cast<std::size_t>(secret.data() - input.data())).ends_with("://");
    const bool is_word =
        secret.size() < kSecretFragmentLength && std::ranges::all_of(secret, absl::ascii_islower);
    if (!is_login && !is_word) KnownSecrets::instance().add(secret);
    // Parsers of URLs and lists cut a password at these characters.
    if (const std::size_t cut = secret.find_first_of("#?,"); cut != Text::npos) {
      KnownSecrets::instance().add(secret.substr(0, cut));
      KnownSecrets::instance().add(secret.substr(cut + 1));
    }
  }
}

bool is_key_text(std::string_view text) {
  if (text.starts_with("p2p publisher 1") || text.starts_with("p2p publisher root 1")) return true;
  for (std::size_t at = text.find_first_not_of(kBlanks); at != Text::npos;) {
    const std::size_t end = text.find_first_of(kBlanks, at);
    const Text word = text.substr(at, end - at);
    if (word.size() == kKeyLength && word.find_first_not_of(kBase64) == Text::npos &&
        looks_like_key(word))
      return true;
    at = text.find_first_not_of(kBlanks, end);
  }
  return false;
}

}  // namespace p2p
