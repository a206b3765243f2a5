#include "tools/p2p/parser/help_text.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "tools/p2p/parser/command_tree.h"
#include "tools/p2p/parser/usage_errors.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

// The columns at which descriptions start.
constexpr std::size_t kFlagTextColumn = 30, kCommandTextColumn = 16, kNarrowTextColumn = 8;
// With less space than this beside their names, descriptions go below them.
constexpr std::size_t kMinTextColumns = 36;
constexpr std::ptrdiff_t kMaxShortHelpLines = 55;

class HelpWriter {
 public:
  explicit HelpWriter(std::size_t columns) : columns_(columns) {}

  void paragraph(const std::string& text) { wrap("", 0, words_of(text)); }
  void blank_line() { text_ += '\n'; }
  void verbatim(const std::string& line) { absl::StrAppend(&text_, line, "\n"); }
  void title(const std::string& text) { absl::StrAppend(&text_, "\n", text, ":\n"); }

  void usage(const std::string& line) {
    const std::string head = "Usage: ";
    wrap(head, head.size(), words_of(line));
  }

  // A note is not broken if it fits on a line.
  void entry(std::string head, std::size_t column, const std::string& text,
             const Words& notes = {}) {
    const bool is_narrow = columns_ < column + kMinTextColumns;
    if (is_narrow) column = kNarrowTextColumn;
    if (is_narrow || head.size() + 2 > column) verbatim(std::exchange(head, ""));
    Words words = words_of(text);
    for (const std::string& note : notes) {
      const Words parts = column + note.size() <= columns_ ? Words{note} : words_of(note);
      words.insert(words.end(), parts.begin(), parts.end());
    }
    wrap(std::move(head), column, words);
  }

  const std::string& text() const { return text_; }

 private:
  static Words words_of(const std::string& text) {
    return absl::StrSplit(text, ' ', absl::SkipEmpty());
  }

  void wrap(std::string line, std::size_t indent, const Words& words) {
    line.resize(indent, ' ');
    for (const std::string& word : words) {
      if (line.size() > indent && line.size() + 1 + word.size() > columns_)
        verbatim(std::exchange(line, std::string(indent, ' ')));
      absl::StrAppend(&line, line.size() > indent ? " " : "", word);
    }
    verbatim(line);
  }

  const std::size_t columns_;
  std::string text_;
};

void write_parameter(HelpWriter& writer, const Parameter& parameter) {
  const bool has_name = !parameter.names.empty();
  std::string head = parameter.names.size() == 1 ? "      " : "  ";
  absl::StrAppend(&head, absl::StrJoin(parameter.names, ", "),
                  has_name && !parameter.value.empty() ? " " : "", parameter.value);
  Words notes;
  if (has_name && parameter.repeats()) notes.emplace_back("[repeatable]");
  if (!parameter.default_text.empty()) notes.push_back("[default: " + parameter.default_text + "]");
  if (!parameter.old_name.empty()) notes.push_back("[old name: " + parameter.old_name + "]");
  if (!parameter.variables.empty())
    notes.push_back("[env: " + absl::StrJoin(parameter.variables, ", ") + "]");
  writer.entry(std::move(head), kFlagTextColumn, parameter.help, notes);
}

void write_section(HelpWriter& writer, const std::string& title,
                   const std::vector<Parameter>& parameters) {
  if (!parameters.empty()) writer.title(title);
  for (const Parameter& parameter : parameters) write_parameter(writer, parameter);
}

void write_commands(HelpWriter& writer, const Command& command) {
  std::string title;
  for (const Command& below : command.commands) {
    const std::string next = below.group_title.empty() ? "Commands" : below.group_title;
    if (std::exchange(title, next) != next) writer.title(title);
    writer.entry("  " + below.words.back(), kCommandTextColumn, below.help);
  }
}

// The flags of the commands above the last one, unless it has its own of the same name.
std::vector<Parameter> outer_flags(const Chain& chain) {
  std::vector<Parameter> flags;
  for (auto outer = chain.rbegin() + 1; outer != chain.rend(); ++outer)
    for (Parameter& flag : common_flags(describe(**outer)))
      if (chain.back()->find_flag(flag.names.back()) == nullptr) flags.push_back(std::move(flag));
  return flags;
}

std::string usage_of(const Chain& chain, const Command& command) {
  std::string line = name_of(chain) + " [FLAG]...";
  if (!command.commands.empty()) line += command.is_runnable ? " [COMMAND]" : " COMMAND";
  for (const Parameter& argument : command.arguments)
    absl::StrAppend(&line, argument.is_required ? " " : " [", argument.value,
                    argument.is_required ? "" : "]", argument.repeats() ? "..." : "");
  return line;
}

void write_header(HelpWriter& writer, const Chain& chain, const Command& command) {
  writer.paragraph(command.help);
  writer.blank_line();
  writer.usage(usage_of(chain, command));
  write_section(writer, "Arguments", command.arguments);
  write_commands(writer, command);
}

void write_footer(HelpWriter& writer, const Command& command) {
  const Footer footer = parse_footer(command.footer);
  if (!footer.examples.empty()) writer.title("Example");
  for (const std::string& line : footer.examples) writer.verbatim("  " + line);
  for (const std::string& paragraph : footer.paragraphs) {
    writer.blank_line();
    writer.paragraph(paragraph);
  }
}

}  // namespace

std::size_t help_columns() {
  std::size_t columns = 0;
  if (!absl::SimpleAtoi(variable("COLUMNS"), &columns) || columns == 0) {
    winsize size{};
    const bool is_known = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0;
    columns = is_known ? size.ws_col : kPipedHelpColumns;
  }
  return std::max(columns, kMinHelpColumns);
}

std::string help_text(const Chain& chain, std::size_t columns) {
  const Command command = describe(*chain.back());
  HelpWriter writer(columns);
  write_header(writer, chain, command);
  for (const FlagSection& section : flag_sections(command))
    write_section(writer, section.title, section.flags);
  write_section(writer, "Global flags", outer_flags(chain));
  write_footer(writer, command);
  return writer.text();
}

std::string short_help_text(const Chain& chain, std::size_t columns) {
  if (chain.size() == 1 ||
      std::ranges::count(help_text(chain, kPipedHelpColumns), '\n') <= kMaxShortHelpLines)
    return help_text(chain, columns);
  const Command command = describe(*chain.back());
  HelpWriter writer(columns);
  write_header(writer, chain, command);
  writer.title("Common flags");
  Words others;
  for (FlagSection& section : flag_sections(command))
    for (Parameter& flag : section.flags) {
      const std::string& name = flag.names.back();
      if (name == "--help") continue;
      flag.variables.clear();
      if (flag.in_group == FlagGroup::kCommon || flag.is_frequent)
        write_parameter(writer, flag);
      else
        others.push_back(name);
    }
  for (const Parameter& flag : outer_flags(chain))
    if (flag.names.back() != "--help-all") others.push_back(flag.names.back());
  writer.blank_line();
  writer.paragraph("--help-all also describes the environment variables, and: " +
                   absl::StrJoin(others, " "));
  write_footer(writer, command);
  return writer.text();
}

}  // namespace p2p::cli
