#include "images/challenge.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "origin/url_parts.h"

namespace p2p::images {
namespace {

constexpr std::string_view kBlank = " \t";

bool is_token_char(char c) {
  return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
         std::string_view("!#$%&'*+-.^_`|~").find(c) != std::string_view::npos;
}

class Reader {
 public:
  explicit Reader(std::string_view text) : text_(text) {}

  bool at_end() const { return text_.empty(); }
  void skip(std::string_view any_of) {
    text_.remove_prefix(std::min(text_.find_first_not_of(any_of), text_.size()));
  }
  bool take(char c) {
    if (text_.empty() || text_.front() != c) return false;
    text_.remove_prefix(1);
    return true;
  }
  std::string token() {
    const auto end = std::find_if_not(text_.begin(), text_.end(), is_token_char);
    std::string token(text_.begin(), end);
    text_.remove_prefix(token.size());
    return token;
  }
  std::string value() {
    if (!take('"')) return token();
    std::string value;
    while (!text_.empty() && !take('"')) {
      if (text_.front() == '\\' && text_.size() > 1) text_.remove_prefix(1);
      value.push_back(text_.front());
      text_.remove_prefix(1);
    }
    return value;
  }
  // To the next comma, over what is not understood.
  void skip_item() { text_.remove_prefix(std::min(text_.find(','), text_.size())); }

 private:
  std::string_view text_;
};

}  // namespace

std::string_view Challenge::parameter(std::string_view name) const {
  for (const auto& [key, value] : parameters)
    if (key == name) return value;
  return {};
}

std::vector<Challenge> parse_challenges(std::string_view header) {
  std::vector<Challenge> challenges;
  Reader reader(header);
  while (reader.skip(", \t"), !reader.at_end()) {
    const std::string word = absl::AsciiStrToLower(reader.token());
    if (word.empty()) {
      reader.skip_item();
      continue;
    }
    reader.skip(kBlank);
    if (reader.take('=')) {
      reader.skip(kBlank);
      std::string value = reader.value();
      if (!challenges.empty()) challenges.back().parameters.emplace_back(word, std::move(value));
    } else {
      challenges.push_back({word, {}});
    }
  }
  return challenges;
}

std::string with_pull_scope(std::string header, const std::string& repository) {
  const std::vector<Challenge> challenges = parse_challenges(header);
  if (challenges.size() == 1 && challenges[0].scheme == "bearer" &&
      !challenges[0].parameter("realm").empty() && challenges[0].parameter("scope").empty())
    absl::StrAppend(&header, ",scope=\"repository:", repository, ":pull\"");
  return header;
}

std::optional<std::string> token_url(const Challenge& challenge, bool is_encrypted) {
  const std::string_view realm = challenge.parameter("realm");
  if (challenge.scheme != "bearer") return std::nullopt;
  if (!realm.starts_with("https://") && (is_encrypted || !realm.starts_with("http://")))
    return std::nullopt;
  std::string url(realm);
  char separator = realm.find('?') == std::string_view::npos ? '?' : '&';
  const auto add = [&](std::string_view name, std::string_view value) {
    absl::StrAppend(&url, std::string(1, separator), std::string(name), "=",
                    origin::encode_component(value));
    separator = '&';
  };
  if (const auto service = challenge.parameter("service"); !service.empty())
    add("service", service);
  // Each scope is a parameter of its own.
  std::string_view scopes = challenge.parameter("scope");
  while (!scopes.empty()) {
    const std::size_t end = std::min(scopes.find(' '), scopes.size());
    if (end > 0) add("scope", scopes.substr(0, end));
    scopes.remove_prefix(std::min(end + 1, scopes.size()));
  }
  return url;
}

}  // namespace p2p::images
