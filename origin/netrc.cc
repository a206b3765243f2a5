#include "origin/netrc.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"

namespace p2p::origin {
namespace {

class NetrcWords {
 public:
  explicit NetrcWords(std::string_view text) : rest_(text) {}

  // In lower case. A '#' begins a comment only here, so a password may begin with one.
  std::optional<std::string> keyword() {
    for (skip_blanks(); rest_.starts_with('#'); skip_blanks()) take_line();
    auto word = value();
    if (word) absl::AsciiStrToLower(&*word);
    return word;
  }

  std::optional<std::string> value() {
    skip_blanks();
    if (rest_.empty()) return std::nullopt;
    if (rest_.front() == '"') return quoted();
    return std::string(take(rest_.find_first_of(kBlanks)));
  }

  // A macro ends at an empty line.
  void skip_macro() {
    take_line();
    while (take_line().find_first_not_of(kBlanks) != std::string_view::npos) continue;
  }

 private:
  static constexpr std::string_view kBlanks = " \t\r\n";

  std::string_view take(std::size_t count) {
    const std::string_view taken = rest_.substr(0, count);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  std::string_view take_line() { return take(std::min(rest_.find('\n'), rest_.size()) + 1); }
  void skip_blanks() { take(rest_.find_first_not_of(kBlanks)); }

  std::optional<std::string> quoted() {
    std::string word;
    for (take(1); !rest_.empty() && rest_.front() != '\n';) {
      char each = take(1).front();
      if (each == '"') return word;
      if (each == '\\' && !rest_.empty()) {
        each = take(1).front();
        if (const std::size_t at = std::string_view("nrt").find(each); at != std::string_view::npos)
          each = "\n\r\t"[at];
      }
      word += each;
    }
    rest_ = {};
    return std::nullopt;
  }

  std::string_view rest_;
};

}  // namespace

std::optional<NetrcLogin> find_netrc_login(std::string_view text, const std::string& host,
                                           const std::string& user) {
  NetrcWords words(text);
  NetrcLogin entry;
  bool is_for_host = false;
  const auto matches = [&] {
    return is_for_host && entry != NetrcLogin{} &&
           (user.empty() || entry.user.empty() || entry.user == user);
  };
  while (const auto keyword = words.keyword()) {
    if (keyword == "machine" || keyword == "default") {
      if (matches()) break;
      entry = {};
      is_for_host =
          keyword == "default" || absl::EqualsIgnoreCase(words.value().value_or(""), host);
    } else if (keyword == "macdef") {
      words.skip_macro();
    } else if (keyword == "login" || keyword == "password" || keyword == "account") {
      const auto value = words.value();
      if (!value) return std::nullopt;
      if (keyword == "login") entry.user = *value;
      if (keyword == "password") entry.password = *value;
    }
  }
  if (!matches()) return std::nullopt;
  if (entry.user.empty()) entry.user = user;
  return entry;
}

}  // namespace p2p::origin
