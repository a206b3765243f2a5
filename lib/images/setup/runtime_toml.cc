// As in tools/p2p/parser/config_text.cc: without this an optimizer may believe that a name begins
// with a letter.
#undef NDEBUG
#define TOML_ASSERT(expression) static_assert(true)
#define TOML_EXCEPTIONS 0
#include "images/setup/runtime_toml.h"

#include <toml++/toml.h>

#include <algorithm>
#include <set>
#include <sstream>
#include <utility>

#include "absl/strings/match.h"
#include "base/json.h"
#include "base/text.h"
#include "images/setup/runtime_files.h"

namespace p2p::images::setup {
namespace {

constexpr std::string_view kByteOrderMark = "\xef\xbb\xbf";

// What was read of a text, while it is gathered.
struct Reading {
  std::map<KeyPath, std::size_t> key_lines;
  std::set<std::size_t> table_lines;  // where headers may be, from 1 on
};

nlohmann::json value_of(const toml::node& node, KeyPath& path, Reading& reading) {
  reading.key_lines.emplace(path, node.source().begin.line);
  if (const toml::table* table = node.as_table()) {
    if (!table->is_inline()) reading.table_lines.insert(node.source().begin.line);
    nlohmann::json object = nlohmann::json::object();
    for (const auto& [key, value] : *table) {
      path.emplace_back(key.str());
      object[path.back()] = value_of(value, path, reading);
      path.pop_back();
    }
    return object;
  }
  if (const toml::array* array = node.as_array()) {
    nlohmann::json list = nlohmann::json::array();
    for (const toml::node& each : *array) {
      path.push_back(std::to_string(list.size()));
      list.push_back(value_of(each, path, reading));
      path.pop_back();
    }
    return list;
  }
  if (const auto* text = node.as_string()) return text->get();
  if (const auto* number = node.as_integer()) return number->get();
  if (const auto* truth = node.as_boolean()) return truth->get();
  std::ostringstream written;
  node.visit([&](const auto& value) {
    if constexpr (toml::is_value<decltype(value)>) written << value;
  });
  return written.str();
}

// What "[a.b]" or "[[a.b]]" names; none where the line is no header.
std::optional<TomlSection> header_of(std::string_view line) {
  const std::string_view words = trimmed(line);
  if (!words.starts_with('[')) return std::nullopt;
  const toml::parse_result read = toml::parse(std::string(words));
  if (!read) return std::nullopt;
  TomlSection section{.is_list = words.starts_with("[[")};
  for (const toml::table* table = &read.table(); table && !table->empty();) {
    const auto only = table->begin();
    section.path.emplace_back(only->first.str());
    const toml::array* list = only->second.as_array();
    table = list && !list->empty() ? list->front().as_table() : only->second.as_table();
  }
  return section;
}

}  // namespace

bool TomlSection::is_below(const KeyPath& above) const {
  return path.size() >= above.size() && std::equal(above.begin(), above.end(), path.begin());
}

Result<TomlText> TomlText::parse(std::string_view text, const std::string& shown) {
  TomlText toml;
  toml.shown_ = shown;
  if (text.starts_with(kByteOrderMark)) {
    toml.byte_order_mark_ = kByteOrderMark;
    text.remove_prefix(kByteOrderMark.size());
  }
  const toml::parse_result read = toml::parse(text);
  if (!read)
    return malformed_error(shown, ":", read.error().source().begin.line,
                           ": invalid TOML: ", std::string(read.error().description()));
  Reading reading;
  KeyPath path;
  toml.tree_ = value_of(read.table(), path, reading);
  toml.key_lines_ = std::move(reading.key_lines);
  toml.lines_ = lines_with_ends(text);
  for (const std::size_t number : reading.table_lines) {
    if (number == 0 || number > toml.lines_.size()) continue;
    std::optional<TomlSection> section = header_of(toml.lines_[number - 1]);
    if (!section) continue;
    section->header = section->begin = number - 1;
    section->is_ours = number > 1 && toml.line(number - 2) == kSetupMark;
    const std::size_t least = toml.sections_.empty() ? 0 : toml.sections_.back().header + 1;
    while (section->begin > least && toml.line(section->begin - 1).starts_with('#'))
      --section->begin;
    section->end = toml.lines_.size();
    if (!toml.sections_.empty()) toml.sections_.back().end = section->begin;
    toml.sections_.push_back(*std::move(section));
  }
  return toml;
}

const nlohmann::json& TomlText::at(const KeyPath& path) const {
  const nlohmann::json* value = &tree_;
  for (const std::string& key : path) value = &json_member(*value, key);
  return *value;
}

std::string TomlText::text_at(const KeyPath& path) const {
  const nlohmann::json& value = at(path);
  return value.is_string() ? value.get<std::string>() : std::string();
}

std::size_t TomlText::line_of(const KeyPath& path) const {
  const auto known = key_lines_.find(path);
  return known == key_lines_.end() ? 0 : known->second;
}

std::size_t TomlText::line_near(KeyPath path) const {
  while (!path.empty() && line_of(path) == 0) path.pop_back();
  return path.empty() ? 1 : line_of(path);
}

std::string TomlText::line(std::size_t index) const {
  return index < lines_.size() ? std::string(trimmed(lines_[index])) : std::string();
}

std::string TomlText::with(std::size_t begin, std::size_t end,
                           const std::vector<std::string>& added) const {
  const char* const line_end = !lines_.empty() && lines_.front().ends_with("\r\n") ? "\r\n" : "\n";
  std::string text = byte_order_mark_;
  for (std::size_t i = 0; i < begin; ++i) text += lines_[i];
  if (!added.empty() && begin > 0 && !text.ends_with('\n')) text += line_end;
  for (const std::string& line : added) text += line + line_end;
  for (std::size_t i = end; i < lines_.size(); ++i) text += lines_[i];
  return text;
}

std::string TomlText::with_section(std::size_t index, const std::vector<std::string>& added) const {
  std::vector<std::string> block = added;
  if (index < lines_.size())
    block.emplace_back();
  else if (!lines_.empty())
    block.insert(block.begin(), "");
  return with(index, index, block);
}

std::string TomlText::without_section(const TomlSection& section) const {
  std::size_t begin = section.header - (section.is_ours ? 1 : 0), end = section.end;
  while (end > section.header + 1 && (line(end - 1).empty() || line(end - 1).starts_with('#')))
    --end;
  if (end < lines_.size() && line(end).empty())
    ++end;
  else if (end == lines_.size() && begin > 0 && line(begin - 1).empty())
    --begin;
  return with(begin, end, {});
}

const nlohmann::json& setting_of(const nlohmann::json& table, std::string_view key) {
  static const nlohmann::json kNone;
  if (!table.is_object()) return kNone;
  for (auto each = table.begin(); each != table.end(); ++each)
    if (absl::EqualsIgnoreCase(each.key(), {key.data(), key.size()})) return *each;
  return kNone;
}

std::string toml_quoted(std::string_view text) {
  // What JSON escapes, TOML reads in the same way.
  return json_line(std::string(text));
}

}  // namespace p2p::images::setup
