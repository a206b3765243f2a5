#include "tools/p2p/parser/usage_errors.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <numeric>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/transformed.h"
#include "content/pasted_link.h"

namespace p2p::cli {
namespace {

// Longer words get no spelling suggestion.
constexpr std::size_t kMaxSuggestedLength = 43;

bool is_flag(const std::string& word) { return word.size() > 1 && word[0] == '-'; }

// As a message may repeat it.
std::string shown(const std::string& word) {
  if (is_meant_as_link(word)) return "a link";
  return absl::StrCat("'", word, "'");
}

// How many letters are to be changed, left out, added or swapped.
std::size_t distance(const std::string& a, const std::string& b) {
  std::vector<std::size_t> before, last(b.size() + 1), now(b.size() + 1);
  std::iota(last.begin(), last.end(), std::size_t{0});
  for (std::size_t i = 1; i <= a.size(); ++i) {
    now[0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      now[j] =
          std::min({last[j] + 1, now[j - 1] + 1, last[j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1)});
      if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
        now[j] = std::min(now[j], before[j - 2] + 1);
    }
    before = std::exchange(last, now);
  }
  return last[b.size()];
}

std::vector<std::string> flags_of(const CommandSpec& command) {
  std::vector<std::string> flags;
  for (const FlagSpec& flag : command.named_flags())
    std::ranges::copy(flag.names(), std::back_inserter(flags));
  return flags;
}

// Suggests p2p's word for one from another tool, or from another command.
std::string suggest_synonym(const std::string& word, const std::vector<std::string>& known) {
  for (const auto& [typed, meant] : {std::pair("--exclude", "--except"),
                                     {"--except", "--exclude"},
                                     {"--exclude-from", "--except"},
                                     {"--include", "--only"},
                                     {"--timeout", "--stall-timeout"},
                                     {"--retry", "--stall-timeout"},
                                     {"--retries", "--stall-timeout"},
                                     {"--checksum", "--sha256"},
                                     {"-n", "--dry-run"},
                                     {"ls", "list"}})
    if (word == typed && absl::c_linear_search(known, meant))
      return absl::StrCat(" Did you mean '", meant, "'?");
  return "";
}

// For a flag of rsync or scp that `cp` lacks. Null if there is no advice.
const char* advice_for_cp(const std::string& flag) {
  // The parser leaves the rest of a bundle such as -avzP in one word.
  const std::string name = flag.starts_with("--") ? flag : flag.substr(0, 2);
  if (name == "-z" || name == "-C" || name == "--compress")
    return "Omit it: p2p compresses by itself where the network is slow.";
  if (name == "--progress" || name == "--info")
    return "Omit it: a terminal always shows the progress, and --json prints it for scripts.";
  if (name == "-e") return "Use --rsh 'ssh ...', or pass ssh's options as in scp: -P PORT, -i KEY.";
  if (name == "--partial") return "Omit it: the same command always resumes.";
  if (name == "--bwlimit") return "Use --up-limit, with a rate like 50MB/s.";
  return nullptr;
}

Error unknown_flag(const CommandSpec& program, const CommandSpec& command,
                   const std::string& word) {
  const std::string flag = word.substr(0, word.find('='));
  std::vector<std::string> known = flags_of(command);
  if (absl::c_linear_search(known, flag))
    return usage_error("'", flag, "' is a flag of `", command.full_name(),
                       "`: put it after the command");
  if (const char* const advice = command.name == "cp" ? advice_for_cp(flag) : nullptr)
    return usage_error("Unknown flag ", shown(flag), " for `", command.full_name(), "`. ", advice);
  for (const std::string& each : flags_of(program)) known.push_back(each);
  std::string meant = did_you_mean(flag, known);
  // Flags of curl and the AWS CLI.
  for (const auto& [foreign, advice] : {std::pair("-H", " Use --header."),
                                        {"--profile", " Set AWS_PROFILE."},
                                        {"--region", " Set AWS_REGION."},
                                        {"--endpoint-url", " Set AWS_ENDPOINT_URL."}})
    if (flag == foreign && absl::c_linear_search(known, "--header")) meant = advice;
  if (flag == "--socket" && absl::c_linear_search(known, "--agent"))
    return usage_error("Unknown flag '--socket' for `", command.full_name(),
                       "`. Give the path of the agent's socket with --agent.");
  std::string others = suggest_synonym(flag, known);
  for (const FlagSpec& each : command.flags)
    if (each.old_name == flag) others = absl::StrCat(" Did you mean '", each.name, "'?");
  if (flag == "--only" && absl::c_linear_search(known, "--exclude"))
    others = " Use --exclude to leave files out.";
  for (const CommandSpec* other : program.all_commands())
    if (others.empty() && absl::c_linear_search(flags_of(*other), flag))
      others = absl::StrCat(" `", other->full_name(), "` has this flag.");
  return usage_error(
      "Unknown flag ", shown(flag),
      others.empty() && command.is_program() ? "" : " for `" + command.full_name() + "`", ".",
      others.empty() ? meant : others);
}

Error unknown_command(const CommandSpec& command, const std::string& word) {
  if (command.is_program() && is_meant_as_link(word))
    return usage_error("A link needs a command before it: p2p fetch 'p2p://...'");
  std::error_code ignored;
  const std::vector<std::string> names = command.command_names();
  std::string meant = suggest_synonym(word, names);
  if (meant.empty()) meant = did_you_mean(word, names);
  if (meant.empty() && command.is_program() && std::filesystem::exists(word, ignored))
    meant = " To share this file or folder: p2p seed " + word;
  return usage_error("Unknown command ", shown(word), command.is_program() ? "" : " for `",
                     command.is_program() ? "" : command.full_name() + "`", ".", meant,
                     meant.empty() ? " The commands are " + absl::StrJoin(names, ", ") + "." : "");
}

std::string one_of(std::vector<std::string> choices) {
  if (choices.size() < 2) return absl::StrJoin(choices, "");
  const std::string last = choices.back();
  choices.pop_back();
  return absl::StrCat(absl::StrJoin(choices, ", "), " or ", last);
}

// In the order of the enum's values, which may differ from the order in --help.
std::vector<std::string> choices_of(const FlagSpec& flag) {
  std::multimap<int, const char*> sorted;
  for (const auto& choice : flag.choices) sorted.emplace(choice.number, choice.name);
  return transformed(sorted, [](const auto& each) { return std::string(each.second); });
}

// Explains why the parser rejected `values` with the message `text`.
std::string value_text(const FlagSpec& flag, const Words& values, const std::string& text) {
  const std::string& value = values.back();
  if (flag.takes_value() && !flag.repeats() && values.size() > 1)
    return absl::StrCat("given ", values.size(), " times, but takes one value.");
  if (const auto choices = choices_of(flag); !choices.empty()) {
    std::string wrong = value;
    for (const std::string& each : values)
      if (!absl::c_linear_search(choices, each)) wrong = each;
    return absl::StrCat(shown(wrong), " is not valid. Use ", one_of(choices), ".");
  }
  if (!flag.takes_value()) return absl::StrCat(shown(value), " is neither true nor false.");
  if (flag.is_integer() && flag.placeholder.empty()) {
    const std::string range =
        flag.bounds ? absl::StrCat(" from ", flag.bounds->first, " to ", flag.bounds->second) : "";
    return absl::StrCat(shown(value), " is not an integer", range, ".");
  }
  const std::string name = flag.name + ": ";
  if (absl::StartsWith(text, name)) return text.substr(name.size());
  return absl::StrCat(shown(value), " is not a valid value.");
}

}  // namespace

std::string did_you_mean(const std::string& word, const std::vector<std::string>& known) {
  std::size_t least = 1 + std::max<std::size_t>(1, word.size() / 3);
  std::string nearest;
  if (word.size() > kMaxSuggestedLength) return nearest;
  for (const std::string& each : known)
    if (const std::size_t changes = distance(word, each);
        changes < least && 2 * changes < each.size())
      least = changes, nearest = each;
  return nearest.empty() ? nearest : absl::StrCat(" Did you mean '", nearest, "'?");
}

Status check_words(const Parser& parser) {
  const CommandSpec& command = *parser.chosen().back();
  std::vector<std::string> unknown = parser.unmatched();
  std::erase(unknown, "--");
  const auto flag = std::ranges::find_if(unknown, is_flag);
  const bool has_commands = !command.subcommands.empty();
  // The value of an unknown flag is a word too many as well.
  if (flag != unknown.end()) return unknown_flag(*parser.chosen().front(), command, *flag);
  if (!unknown.empty() && has_commands) return unknown_command(command, unknown.front());
  if (!unknown.empty()) {
    const auto takes = transformed(command.arguments(), &FlagSpec::name);
    const bool has_target = command.find_flag("--output") && !takes.empty();
    return usage_error("`", command.full_name(), "` takes ",
                       takes.empty() ? "no argument" : "only " + absl::StrJoin(takes, " and "),
                       ": remove ", shown(unknown.front()),
                       has_target ? ", or put -o before it to use it as the target" : "", ".");
  }
  if (has_commands && !command.on_chosen)
    return usage_error("`", command.full_name(),
                       "` needs a command: ", one_of(command.command_names()), ".");
  return {};
}

Error value_error(Parser& parser, const Chain& chain, const std::string& failure) {
  for (const CommandSpec* command : chain) {
    for (const FlagSpec& flag : command->flags) {
      const Words& values = parser.values(flag);
      if (flag.is_required && values.empty())
        return usage_error("`", chain.back()->full_name(), "` needs ", flag.name, ": ", flag.help);
      if (values.empty()) continue;
      if (const auto text = parser.rejection(flag))
        return usage_error(flag.name, ": ", value_text(flag, values, *text));
    }
  }
  return usage_error(failure);
}

}  // namespace p2p::cli
