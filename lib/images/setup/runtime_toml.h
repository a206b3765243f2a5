// TOML files of container runtimes, changed as text: all that is not ours stays as it is, comments
// and order too. What an edit makes of the text is read again, so that no edit breaks a file.
#pragma once

#include <cstddef>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p::images::setup {

using KeyPath = std::vector<std::string>;

// "[a.b]" or "[[a.b]]" and what follows until the next one.
struct TomlSection {
  KeyPath path;
  bool is_list = false;   // [[...]]: one of several
  bool is_ours = false;   // kSetupMark stands above its header
  std::size_t begin = 0;  // the first of the comments that stand directly above it
  std::size_t header = 0;
  std::size_t end = 0;  // the next one's `begin`, or the number of lines

  bool is_below(const KeyPath& above) const;  // or that itself
};

class TomlText {
 public:
  // kMalformed, with `shown` and the line, where it is no TOML.
  static Result<TomlText> parse(std::string_view text, const std::string& shown);

  // All values, as JSON has them; dates are text.
  const nlohmann::json& tree() const { return tree_; }
  // Null where there is none.
  const nlohmann::json& at(const KeyPath& path) const;
  std::string text_at(const KeyPath& path) const;  // empty: no text is there
  // The line of a key, from 1 on; 0: there is no such key. Members of lists have their number as
  // name.
  std::size_t line_of(const KeyPath& path) const;

  // The same of what is nearest above it; 1 where there is nothing of it.
  std::size_t line_near(KeyPath path) const;

  const std::vector<TomlSection>& sections() const { return sections_; }
  // Each with its end, from 0 on.
  const std::vector<std::string>& lines() const { return lines_; }
  std::string line(std::size_t index) const;  // without its end and the blanks around it
  const std::string& shown() const { return shown_; }

  // The text with `added` in the place of the lines from `begin` to before `end`. They end as the
  // text's lines do.
  std::string with(std::size_t begin, std::size_t end, const std::vector<std::string>& added) const;
  // The text with a section more, before the line `index`, and a blank line between it and what
  // follows; at the end of the text, what is above it.
  std::string with_section(std::size_t index, const std::vector<std::string>& added) const;
  // The text without this section, its blank line and the kSetupMark directly above it. Other
  // comments stay, also those behind its last key.
  std::string without_section(const TomlSection& section) const;

 private:
  std::string shown_;
  std::string byte_order_mark_;  // or nothing: it stays in front of all lines
  nlohmann::json tree_;
  std::map<KeyPath, std::size_t> key_lines_;
  std::vector<TomlSection> sections_;
  std::vector<std::string> lines_;
};

// Ignores the case of the key, as the runtimes' TOML decoders do. Null if there is no such key.
const nlohmann::json& setting_of(const nlohmann::json& table, std::string_view key);

// With quotes around it, and what TOML needs escaped.
std::string toml_quoted(std::string_view text);

}  // namespace p2p::images::setup
