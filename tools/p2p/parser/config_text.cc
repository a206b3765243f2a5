// toml++ takes for granted what it then checks and answers with an error: that a name begins with a
// letter. Without this an optimizer may believe it.
#undef NDEBUG
#define TOML_ASSERT(expression) static_assert(true)
#define TOML_EXCEPTIONS 0
#include "tools/p2p/parser/config_text.h"

#include <toml++/toml.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <sstream>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "base/plain_text.h"
#include "base/text.h"
#include "tools/p2p/parser/parser.h"

namespace p2p::cli {
namespace {

constexpr std::string_view kBlanks = " \t\r\n\v\f";

std::string_view trimmed(std::string_view text) { return p2p::trimmed(text, kBlanks); }

// ---- letters beyond ASCII ----

// TOML is UTF-8, but a file's name may be in an older encoding, and a comment too; and toml++ 3.3
// takes some letters outside quotes for impossible. So each such byte goes through it as a
// character that is for private use: U+10FE00 and the byte.
constexpr std::string_view kStandIns[] = {"\xf4\x8f\xba", "\xf4\x8f\xbb"};

std::string with_stand_ins(std::string_view text) {
  std::string all;
  for (const char c : text) {
    const auto byte = static_cast<std::uint8_t>(c);
    if (byte >= 0x80) all += kStandIns[byte < 0xc0 ? 0 : 1];
    all += byte < 0x80 ? c : static_cast<char>(0x80 | (byte & 0x3f));
  }
  return all;
}

std::string without_stand_ins(std::string text) {
  for (std::size_t half = 0; half < 2; ++half)
    for (std::size_t at = 0; (at = text.find(kStandIns[half], at)) != text.npos; ++at) {
      if (at + 3 >= text.size()) break;
      const char byte = static_cast<char>((half == 0 ? 0x80 : 0xc0) | (text[at + 3] & 0x3f));
      text.replace(at, 4, 1, byte);
    }
  return text;
}

// ---- one statement: a section, or a name and its value ----

struct Statement {
  std::string_view text;
  std::size_t line = 0;
  bool is_open = false;  // it begins a list, or a long text, whose end is nowhere
};

// Where the quoted text ends that begins at `at`; npos: nowhere. Three quotes may hold lines.
std::size_t end_of_quote(std::string_view text, std::size_t at) {
  const char quote = text[at];
  const std::string three(3, quote);
  const bool is_long = text.substr(at, 3) == three;
  for (std::size_t i = at + (is_long ? 3 : 1); i < text.size(); ++i) {
    if (text[i] == '\\' && quote == '"') {
      ++i;
    } else if (is_long && text.substr(i, 3) == three) {
      return i + 3;
    } else if (!is_long && (text[i] == quote || text[i] == '\n')) {
      return text[i] == quote ? i + 1 : text.npos;
    }
  }
  return text.npos;
}

// Where the value ends that begins at `at`, when it may have several lines: a list, or a text in
// three quotes. npos: it has no end.
std::size_t end_of_value(std::string_view text, std::size_t at) {
  std::size_t depth = 0;
  while (at < text.size()) {
    const char c = text[at];
    if (c == '"' || c == '\'') {
      at = end_of_quote(text, at);
      if (at == text.npos) return at;
    } else if (c == '#') {
      at = std::min(text.find('\n', at), text.size());
    } else {
      depth += c == '[' ? 1 : 0;
      depth -= c == ']' && depth > 0 ? 1 : 0;
      ++at;
    }
    if (depth == 0) return at;
  }
  return text.npos;
}

bool may_span_lines(std::string_view value) {
  return value.starts_with('[') || value.starts_with("\"\"\"") || value.starts_with("'''");
}

// Takes the next statement off the text.
Statement next_statement(std::string_view& text, std::size_t& line) {
  std::size_t end = std::min(text.find('\n'), text.size());
  const std::string_view first = text.substr(0, end);
  const std::size_t equals = first.find('=');
  const std::size_t value =
      equals == first.npos ? first.npos : first.find_first_not_of(kBlanks, equals + 1);
  const bool comment = !trimmed(first).empty() &&
                       std::string_view("#;[").find(trimmed(first)[0]) != std::string_view::npos;
  bool is_open = false;
  if (value != first.npos && !comment && may_span_lines(first.substr(value))) {
    const std::size_t last = end_of_value(text, value);
    is_open = last == text.npos;
    if (!is_open) end = std::min(text.find('\n', last), text.size());
  }
  const Statement statement{trimmed(text.substr(0, end)), line, is_open};
  line += 1 + static_cast<std::size_t>(std::count(text.begin(), text.begin() + end, '\n'));
  text.remove_prefix(std::min(end + 1, text.size()));
  return statement;
}

// ---- TOML ----

std::string text_of(const toml::node& node) {
  if (const auto* text = node.as_string()) return without_stand_ins(text->get());
  if (const auto* number = node.as_floating_point()) {
    char digits[64];
    const auto end = std::to_chars(digits, digits + sizeof digits, number->get());
    return std::string(digits, end.ptr);
  }
  std::ostringstream written;
  node.visit([&](const auto& value) {
    if constexpr (toml::is_value<decltype(value)>) written << value;
  });
  return written.str();
}

void append_settings(const toml::table& table, std::vector<std::string>& path,
                     const Statement& from, std::vector<Setting>& settings) {
  for (const auto& [key, node] : table) {
    path.push_back(without_stand_ins(std::string(key.str())));
    if (const auto* inner = node.as_table()) {
      append_settings(*inner, path, from, settings);
    } else {
      Setting setting{path, {}, from.line};
      if (const auto* list = node.as_array())
        for (const toml::node& each : *list) setting.values.push_back(text_of(each));
      else
        setting.values.push_back(text_of(node));
      settings.push_back(std::move(setting));
    }
    path.pop_back();
  }
}

// The sections that "[a.b]" names, an empty list for [default]; none where it is no section.
std::optional<std::vector<std::string>> section_of(std::string_view line) {
  const toml::parse_result read = toml::parse(std::string(line));
  if (!read) return std::nullopt;
  std::vector<std::string> path;
  const toml::table* table = &read.table();
  while (!table->empty()) {
    const auto only = table->begin();
    path.push_back(without_stand_ins(std::string(only->first.str())));
    const toml::node& node = only->second;
    const auto* list = node.as_array();
    table = list && !list->empty() ? list->front().as_table() : node.as_table();
    if (!table) return std::nullopt;
  }
  if (path.size() == 1 && absl::AsciiStrToLower(path[0]) == "default") path.clear();
  return path;
}

// A number, date or word without quotes stays as it is written: 1.10 may be the name of a zone.
std::optional<std::string> plain_value(std::string_view statement) {
  std::string_view value =
      statement.substr(std::min(statement.find('='), statement.size() - 1) + 1);
  value = trimmed(value.substr(0, value.find('#')));
  if (value.empty() || std::string_view("\"'[{").find(value[0]) != std::string_view::npos ||
      statement.substr(0, statement.find('=')).find_first_of("\"'") != std::string_view::npos)
    return std::nullopt;
  return std::string(value);
}

bool read_toml(const Statement& statement, std::vector<std::string> path,
               std::vector<Setting>& settings) {
  const toml::parse_result read = toml::parse(with_stand_ins(statement.text));
  if (!read) return false;
  const std::size_t before = settings.size();
  append_settings(read.table(), path, statement, settings);
  if (const auto value = plain_value(statement.text); value && settings.size() == before + 1)
    settings.back().values = {*value};
  return true;
}

// ---- what the released reader took ----

// As text copied from a web page or a word processor may have them: outside quotes a no-break space
// is a space, and a curly quote a quote.
std::string with_plain_signs(std::string_view text) {
  std::string plain;
  for (std::size_t at = 0; at < text.size();) {
    const bool quoted = text[at] == '"' || text[at] == '\'';
    const std::size_t end = quoted ? std::min(end_of_quote(text, at), text.size()) : at + 1;
    if (text.substr(at, 2) == "\u00a0") {
      plain += ' ';
      at += 2;
    } else if (const char quote = straight_quote(text.substr(at))) {
      plain += quote;
      at += kCurlyQuoteBytes;
    } else {
      plain += text.substr(at, end - at);
      at = end;
    }
  }
  return plain;
}

// Without a comment that begins with ';' behind a blank or a quote.
std::string_view without_comment(std::string_view text) {
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] == '"' || text[at] == '\'') {
      at = end_of_quote(text, at);
      if (at == text.npos) return text;
      --at;
    } else if (text[at] == ';' && at > 0 &&
               std::string_view(" \t\"']").find(text[at - 1]) != std::string_view::npos) {
      return text.substr(0, at);
    } else if (text[at] == '#') {
      return text;
    }
  }
  return text;
}

bool read_as_released(const Statement& statement, const std::vector<std::string>& path,
                      std::vector<Setting>& settings) {
  const std::string plain = with_plain_signs(statement.text);
  std::string text(without_comment(plain));
  if (read_toml({text, statement.line}, path, settings)) return true;
  // A list whose end is missing.
  if (const auto value = text.find_first_not_of(kBlanks, text.find('=') + 1);
      text.find('=') != text.npos && value != text.npos && text[value] == '[' &&
      read_toml({absl::StrCat(text, "]"), statement.line}, path, settings))
    return true;
  // A flag alone has a name and nothing else.
  const std::string_view name = trimmed(std::string_view(text).substr(0, text.find_first_of("=#")));
  if (name.empty() || name.find_first_of(" \t:`") != name.npos) return false;
  const std::size_t before = settings.size();
  for (Setting& setting : parse_ini_line(text)) {
    setting.path.insert(setting.path.begin(), path.begin(), path.end());
    setting.line = statement.line;
    settings.push_back(std::move(setting));
  }
  return settings.size() > before;
}

Error without_end(std::size_t line) {
  return malformed_error("line ", line, ": the list that starts here has no closing ']'");
}

}  // namespace

Result<ConfigText> parse_config(std::string_view bytes) {
  P2P_ASSIGN(const std::string text, plain_text(bytes));
  ConfigText config;
  std::vector<std::string> section;
  bool follows = false;  // another setting, and no section between them
  std::size_t line = 1, open = 0;
  for (std::string_view rest = text; !rest.empty();) {
    const Statement statement = next_statement(rest, line);
    const std::string_view words = statement.text;
    if (statement.is_open && open == 0) open = statement.line;
    if (words.empty() || words[0] == '#') continue;
    // The released reader skipped what is so short, too. Text copied from a page in Markdown
    // may have its fence.
    if (words[0] == ';' || words.size() < 3 || words.starts_with("```")) {
      config.odd_lines.push_back(statement.line);
      continue;
    }
    if (words[0] == '[') {
      auto named = section_of(with_stand_ins(words));
      if (!named) named = section_of(with_stand_ins(without_comment(words)));
      if (!named)
        return malformed_error(
            "line ", statement.line,
            ": invalid section; write a command's name in brackets, like [agent]");
      section = *std::move(named);
      follows = false;
      continue;
    }
    const bool is_value = (words[0] == '"' || words[0] == '\'') && words.find('=') == words.npos;
    if (open > 0 && is_value) return without_end(open);
    std::vector<Setting> read;
    if (words.find('\0') != words.npos)
      return malformed_error("line ", statement.line, " contains NUL bytes; the file must be text");
    if (!read_toml(statement, section, read)) {
      config.odd_lines.push_back(statement.line);
      if (!read_as_released(statement, section, read)) {
        if (open > 0) return without_end(open);
        return malformed_error("line ", statement.line,
                               ": invalid setting; write it like max-size = \"200GiB\"");
      }
    }
    for (Setting& setting : read) {
      setting.goes_on = follows && setting.path == config.settings.back().path;
      config.settings.push_back(std::move(setting));
      follows = true;
    }
  }
  return config;
}

}  // namespace p2p::cli
