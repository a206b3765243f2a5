#include "tools/p2p/parser/help_text.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <map>
#include <utility>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

// The columns at which descriptions start.
constexpr std::size_t kFlagTextColumn = 30, kCommandTextColumn = 16, kNarrowTextColumn = 8;
// With less space than this beside their names, descriptions go below them.
constexpr std::size_t kMinTextColumns = 36;
constexpr std::ptrdiff_t kMaxShortHelpLines = 55;
constexpr std::size_t kMaxUngroupedFlags = 10;

// In the order of FlagGroup.
constexpr std::array kGroupTitles = {"Common flags",
                                     "Selecting files",
                                     "Writing files",
                                     "Updating a copy",
                                     "Rollout",
                                     "Health checks",
                                     "Storage and eviction",
                                     "Replicas",
                                     "URLs and registries",
                                     "Registry mirror",
                                     "HTTP and metrics",
                                     "Network",
                                     "Rate limits and threads",
                                     "Agent"};
static_assert(kGroupTitles.size() == static_cast<std::size_t>(FlagGroup::kAgent) + 1);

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

void write_parameter(HelpWriter& writer, const FlagSpec& parameter) {
  const bool has_name = !parameter.is_positional();
  std::string head = has_name && parameter.short_name.empty() ? "      " : "  ";
  head += absl::StrJoin(parameter.names(), ", ");
  if (has_name && parameter.takes_value()) head += " " + parameter.value_name();
  Words notes;
  if (has_name && parameter.repeats()) notes.emplace_back("[repeatable]");
  if (!parameter.default_text.empty()) notes.push_back("[default: " + parameter.default_text + "]");
  if (!parameter.variable.empty()) notes.push_back("[env: " + parameter.variable + "]");
  writer.entry(std::move(head), kFlagTextColumn, parameter.help, notes);
}

void write_section(HelpWriter& writer, const std::string& title,
                   const std::vector<FlagSpec>& parameters) {
  if (!parameters.empty()) writer.title(title);
  for (const FlagSpec& parameter : parameters) write_parameter(writer, parameter);
}

void write_commands(HelpWriter& writer, const CommandSpec& command) {
  std::string title;
  for (const CommandSpec& below : command.commands()) {
    const std::string next = below.group_title.empty() ? "Commands" : below.group_title;
    if (std::exchange(title, next) != next) writer.title(title);
    writer.entry("  " + below.name, kCommandTextColumn, below.help);
  }
}

// The flags of the commands above the last one, unless it has its own of the same name.
std::vector<FlagSpec> outer_flags(const Chain& chain) {
  std::vector<FlagSpec> flags;
  for (auto outer = chain.rbegin() + 1; outer != chain.rend(); ++outer)
    for (FlagSpec& flag : (*outer)->common_flags())
      if (chain.back()->find_flag(flag.name) == nullptr) flags.push_back(std::move(flag));
  return flags;
}

std::string usage_of(const CommandSpec& command) {
  std::string line = command.full_name() + " [FLAG]...";
  if (!command.commands().empty()) line += command.on_chosen ? " [COMMAND]" : " COMMAND";
  for (const FlagSpec& argument : command.arguments())
    absl::StrAppend(&line, argument.is_required ? " " : " [", argument.name,
                    argument.is_required ? "" : "]", argument.repeats() ? "..." : "");
  return line;
}

void write_header(HelpWriter& writer, const CommandSpec& command) {
  writer.paragraph(command.help);
  writer.blank_line();
  writer.usage(usage_of(command));
  write_section(writer, "Arguments", command.arguments());
  write_commands(writer, command);
}

void write_footer(HelpWriter& writer, const CommandSpec& command) {
  const Footer footer = parse_footer(command.footer_text);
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
  const CommandSpec& command = *chain.back();
  HelpWriter writer(columns);
  write_header(writer, command);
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
  const CommandSpec& command = *chain.back();
  HelpWriter writer(columns);
  write_header(writer, command);
  writer.title("Common flags");
  Words others;
  for (FlagSection& section : flag_sections(command))
    for (FlagSpec& flag : section.flags) {
      if (flag.name == "--help") continue;
      flag.variable.clear();
      if (flag.in_group == FlagGroup::kCommon || flag.is_frequent)
        write_parameter(writer, flag);
      else
        others.push_back(flag.name);
    }
  for (const FlagSpec& flag : outer_flags(chain))
    if (flag.name != "--help-all") others.push_back(flag.name);
  writer.blank_line();
  writer.paragraph("--help-all also describes the environment variables, and: " +
                   absl::StrJoin(others, " "));
  write_footer(writer, command);
  return writer.text();
}

std::vector<FlagSection> flag_sections(const CommandSpec& command) {
  std::vector<FlagSpec> flags = command.named_flags();
  std::rotate(flags.begin(), flags.begin() + 1, flags.end());  // --help is declared first
  if (flags.size() <= kMaxUngroupedFlags) return {{"Flags", std::move(flags)}};
  std::map<FlagGroup, std::vector<FlagSpec>> groups;
  for (FlagSpec& flag : flags) groups[flag.in_group].push_back(std::move(flag));
  std::vector<FlagSection> sections;
  sections.reserve(groups.size());
  for (auto& [group, members] : groups)
    sections.push_back({kGroupTitles.at(static_cast<std::size_t>(group)), std::move(members)});
  return sections;
}

Footer parse_footer(const std::string& text) {
  Footer footer;
  for (const auto paragraph : absl::StrSplit(text, "\n\n", absl::SkipEmpty())) {
    std::vector<std::string> lines = absl::StrSplit(paragraph, '\n');
    if (lines.front() != "Example:") {
      footer.paragraphs.push_back(absl::StrJoin(lines, " "));
      continue;
    }
    for (std::size_t i = 1; i < lines.size(); ++i)
      footer.examples.emplace_back(absl::StripPrefix(lines[i], "  "));
  }
  return footer;
}

}  // namespace p2p::cli
