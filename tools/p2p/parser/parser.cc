#include "tools/p2p/parser/parser.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <map>
#include <sstream>
#include <utility>

#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

// Visits a flag's target and creates the option that writes to it.
struct OptionMaker {
  CLI::App& app;
  const FlagSpec& flag;
  std::string names;

  CLI::Option* operator()(FlagSpec::Help) const {
    return flag.name == "--help" ? app.get_help_ptr() : app.add_flag(names);
  }
  CLI::Option* operator()(FlagSpec::Version version) const {
    return app.set_version_flag(names, std::string(version.text));
  }
  CLI::Option* operator()(bool* value) const { return app.add_flag(names, *value, flag.help); }

  CLI::Option* operator()(FlagSpec::Enum target) const {
    std::map<std::string, int> numbers;
    for (const auto& choice : flag.choices) numbers[choice.name] = choice.number;
    CLI::Option* option = app.add_option_function<int>(
        names, [target](const int& number) { target.assign(target.value, number); });
    if (flag.ignores_case) return option->transform(CLI::Transformer(numbers, CLI::ignore_case));
    return option->transform(CLI::CheckedTransformer(numbers));
  }

  template <typename T>
  CLI::Option* operator()(T* value) const {
    CLI::Option* option = app.add_option(names, *value);
    if constexpr (std::is_integral_v<T>) {
      if (flag.bounds)
        option->check(
            CLI::Range(static_cast<T>(flag.bounds->first), static_cast<T>(flag.bounds->second)));
    }
    return option;
  }
};

CLI::Option* make_option(CLI::App& app, const FlagSpec& flag, std::string& last_text) {
  std::string names = absl::StrJoin(flag.names(), ",");
  CLI::Option* option = std::visit(OptionMaker{app, flag, std::move(names)}, flag.target);
  option->required(flag.is_required);
  const auto validate = [&flag, &last_text](std::string& text) {
    last_text = text;
    return flag.validator(text);
  };
  if (flag.validator) option->transform(CLI::Validator(validate, ""));
  if (flag.value_kind() != ValueKind::kText) option->transform(CLI::Validator(expand_home, ""));
  if (flag.splits_at_commas) option->delimiter(',');
  if (flag.is_single) option->expected(0, 1);
  if (!flag.is_positional()) option->allow_extra_args(false);
  return option;
}

}  // namespace

struct Parser::Impl {
  Impl(const CommandSpec& spec, const Words& words)
      : program(spec), reversed_words(words.rbegin(), words.rend()), root(spec.help, spec.name) {}

  void declare(CLI::App& app, const CommandSpec& command) {
    bool follows_list = false;
    for (const FlagSpec& flag : command.flags) {
      options[&flag] = make_option(app, flag, last_texts[&flag]);
      // A list takes all words, and the command moves the last one on.
      if (flag.is_positional() && std::exchange(follows_list, flag.repeats()))
        options[&flag]->required(false);
    }
    if (!command.subcommands.empty()) app.require_subcommand(command.on_chosen ? 0 : 1, 1);
    for (const CommandSpec& subcommand : command.subcommands) {
      CLI::App* below = app.add_subcommand(subcommand.name, subcommand.help);
      // Skipping the flags of commands that cannot be chosen shortens start-up.
      if (std::count(reversed_words.begin(), reversed_words.end(), subcommand.name) > 0)
        declare(*below, subcommand);
    }
  }

  const CommandSpec& program;
  Words reversed_words;
  std::map<const FlagSpec*, CLI::Option*> options;
  std::map<const FlagSpec*, std::string> last_texts;  // empty until a validator has run
  CLI::App root;
};

Parser::Parser(const CommandSpec& program, const Words& words)
    : impl_(std::make_unique<Impl>(program, words)) {
  impl_->root.fallthrough();
  impl_->declare(impl_->root, program);
}

Parser::~Parser() = default;

void Parser::add_value(const FlagSpec& flag, const std::string& value) {
  impl_->options.at(&flag)->add_result(flag.takes_value() ? value : CLI::detail::trim_copy(value));
}

Parser::Outcome Parser::parse() {
  try {
    impl_->root.parse(std::move(impl_->reversed_words));
    return {Outcome::kParsed, ""};
  } catch (const CLI::CallForVersion& version) {
    return {Outcome::kVersion, version.what()};
  } catch (const CLI::ArgumentMismatch& mismatch) {
    const bool missing = std::string_view(mismatch.what()).ends_with(" missing");
    return {missing ? Outcome::kValueMissing : Outcome::kFailed, mismatch.what()};
  } catch (const std::exception& error) {
    return {Outcome::kFailed, error.what()};
  }
}

Chain Parser::chosen() const {
  Chain chain = {&impl_->program};
  for (const CLI::App* app = &impl_->root; !app->get_subcommands().empty();) {
    app = app->get_subcommands().front();
    chain.push_back(chain.back()->find_subcommand(app->get_name()));
  }
  return chain;
}

const Words& Parser::values(const FlagSpec& flag) const {
  return impl_->options.at(&flag)->results();
}

const std::string& Parser::last_text(const FlagSpec& flag) const {
  const std::string& text = impl_->last_texts.at(&flag);
  return text.empty() ? values(flag).back() : text;
}

Words Parser::unmatched() const { return impl_->root.remaining(true); }

std::optional<std::string> Parser::rejection(const FlagSpec& flag) {
  try {
    impl_->options.at(&flag)->run_callback();
    return std::nullopt;
  } catch (const std::exception& error) {
    return error.what();
  }
}

std::optional<bool> parse_switch(const std::string& text) {
  bool is_on = false;
  if (!CLI::detail::lexical_cast(CLI::detail::trim_copy(text), is_on)) return std::nullopt;
  return is_on;
}

std::vector<Setting> parse_ini_line(const std::string& text) {
  // CLI11 2.4 rejects unknown escapes in quotes, which earlier versions took literally.
  std::vector<CLI::ConfigItem> items;
  for (const std::string& line : {text, absl::StrReplaceAll(text, {{"\\", "\\\\"}})}) {
    try {
      std::istringstream stream(line);
      items = CLI::ConfigBase().from_config(stream);
      break;
    } catch (const CLI::ParseError&) {
      continue;
    }
  }
  std::vector<Setting> settings;
  for (const CLI::ConfigItem& item : items) {
    // "++" and "--" mark the start and the end of a section.
    if (item.name == "++" || item.name == "--" || item.name.empty()) continue;
    settings.push_back({item.parents, item.inputs});
    settings.back().path.push_back(item.name);
  }
  return settings;
}

}  // namespace p2p::cli
