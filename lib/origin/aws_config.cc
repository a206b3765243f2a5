#include "origin/aws_config.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "origin/environment.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

std::string aws_config_path() {
  return expand_home(first_variable({"AWS_CONFIG_FILE"}, "~/.aws/config"));
}

std::string aws_credentials_path() {
  return expand_home(first_variable({"AWS_SHARED_CREDENTIALS_FILE"}, "~/.aws/credentials"));
}

Result<AwsSections> load_aws_file(const std::string& path) {
  P2P_ASSIGN(const std::string text, read_optional_settings(path));
  auto sections = parse_aws_file(text);
  if (!sections) return usage_error(path + ": " + sections.error().message);
  return sections;
}

}  // namespace

std::optional<std::vector<std::string>> split_shell_words(const std::string& text) {
  std::vector<std::string> words;
  bool is_in_word = false;
  char quote = 0;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const char each = text[at];
    if (quote == 0 && absl::ascii_isspace(static_cast<unsigned char>(each))) {
      is_in_word = false;
      continue;
    }
    if (!std::exchange(is_in_word, true)) words.emplace_back();
    if (each == '\\' && quote != '\'') {
      if (++at == text.size()) return std::nullopt;
      if (quote == '"' && text[at] != '"' && text[at] != '\\') words.back() += each;
      words.back() += text[at];
    } else if (quote == 0 ? each == '"' || each == '\'' : each == quote) {
      quote = quote == 0 ? each : '\0';
    } else {
      words.back() += each;
    }
  }
  if (quote != 0) return std::nullopt;
  return words;
}

Result<AwsSections> parse_aws_file(const std::string& text) {
  AwsSections sections;
  AwsSection* section = nullptr;
  // A line that is indented further than the last key continues that key's value.
  std::string last_key;
  std::size_t last_indent = 0, number = 0;
  for (const absl::string_view raw : absl::StrSplit(text, '\n')) {
    ++number;
    const std::string_view trimmed = trim_spaces({raw.data(), raw.size()});
    const std::string line(trimmed);
    if (line.empty() || line.front() == '#' || line.front() == ';') continue;
    const auto indent = static_cast<std::size_t>(trimmed.data() - raw.data());
    const bool continues = !last_key.empty() && indent > last_indent;
    if (const std::size_t end = line.find(']');
        !continues && line.front() == '[' && end != std::string::npos) {
      const std::string title = line.substr(1, end - 1);
      section =
          &sections[absl::StrJoin(split_shell_words(title).value_or(std::vector{title}), " ")];
      last_key.clear();
      continue;
    }
    const std::size_t separator = line.find_first_of("=:");
    const bool is_setting = separator != std::string::npos && separator > 0;
    if (section == nullptr || (!is_setting && !continues))
      return usage_error("line ", number, " is neither a [section] nor KEY = VALUE in a section");
    if (continues && (!is_setting || !(*section)[last_key].empty())) {
      std::string& value = (*section)[last_key];
      absl::StrAppend(&value, value.empty() ? "" : "\n", line);
      continue;
    }
    std::string key = absl::AsciiStrToLower(std::string(trim_spaces(trimmed.substr(0, separator))));
    if (continues) {
      key = absl::StrCat(last_key, ".", key);
    } else {
      last_key = key;
      last_indent = indent;
    }
    (*section)[key] = trim_spaces(trimmed.substr(separator + 1));
  }
  return sections;
}

std::string aws_value(const AwsSection& section, const std::string& key) {
  const auto found = section.find(key);
  return found == section.end() ? std::string() : found->second;
}

Result<AwsConfig> AwsConfig::load() {
  AwsConfig config;
  P2P_ASSIGN(config.config_, load_aws_file(aws_config_path()));
  P2P_ASSIGN(config.credentials_, load_aws_file(aws_credentials_path()));
  config.profile_name_ = first_variable({"AWS_PROFILE", "AWS_DEFAULT_PROFILE"}, "default");
  const auto selected = config.profile(config.profile_name_);
  if (!selected && config.profile_name_ != "default")
    return usage_error(Cause::kNotFound, "the AWS profile '", config.profile_name_,
                       "' does not exist; check AWS_PROFILE, ~/.aws/config and ~/.aws/credentials");
  config.selected_ = selected.value_or(AwsSection());
  return config;
}

bool AwsConfig::can_load_again() {
  return can_read_again(aws_config_path()) && can_read_again(aws_credentials_path());
}

std::optional<AwsSection> AwsConfig::profile(const std::string& name) const {
  std::optional<AwsSection> merged;
  const auto add = [&](const AwsSections& file, const std::string& title) {
    const auto found = file.find(title);
    if (found == file.end()) return;
    if (!merged) merged.emplace();
    for (const auto& [key, value] : found->second) {
      // A key must not be combined with the session token of a key in the other file.
      const bool is_credential = key == "aws_session_token" || key == "aws_security_token" ||
                                 key == "aws_secret_access_key";
      if (&file == &credentials_ || !is_credential || !has_key_in_credentials_file(name))
        merged->emplace(key, value);
    }
  };
  add(credentials_, name);
  add(config_, "profile " + name);
  if (name == "default") add(config_, name);
  return merged;
}

bool AwsConfig::has_key_in_credentials_file(const std::string& name) const {
  const auto found = credentials_.find(name);
  return found != credentials_.end() && found->second.contains("aws_access_key_id");
}

std::string AwsConfig::setting(std::initializer_list<const char*> variables,
                               const std::string& key) const {
  return first_variable(variables, aws_value(selected_, key));
}

bool AwsConfig::is_enabled(const char* variable, const std::string& key) const {
  return absl::EqualsIgnoreCase(setting({variable}, key), "true");
}

std::string AwsConfig::region() const {
  return setting({"AWS_REGION", "AWS_DEFAULT_REGION"}, "region");
}

Result<std::string> AwsConfig::endpoint(const std::string& service) const {
  if (is_enabled("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls"))
    return std::string();
  for (const std::string& name :
       {"AWS_ENDPOINT_URL_" + absl::AsciiStrToUpper(service), std::string("AWS_ENDPOINT_URL")})
    if (const std::string url = first_variable({name.c_str()}); !url.empty())
      return normalize_endpoint(url, name);
  std::string url;
  if (const std::string services = aws_value(selected_, "services"); !services.empty()) {
    const auto found = config_.find("services " + services);
    if (found == config_.end())
      return usage_error(Cause::kNotFound, "the AWS profile '", profile_name_,
                         "' refers to [services ", services, "], which does not exist");
    url = aws_value(found->second, service + ".endpoint_url");
  }
  if (url.empty()) url = aws_value(selected_, "endpoint_url");
  if (url.empty()) return url;
  return normalize_endpoint(url, "endpoint_url of the AWS profile '" + profile_name_ + "'");
}

bool is_aws_region(const std::string& region) {
  constexpr std::size_t kMaxLabelBytes = 63;
  return !region.empty() && region.size() <= kMaxLabelBytes &&
         std::ranges::all_of(region, [](unsigned char each) {
           return absl::ascii_isalnum(each) || each == '-' || each == '_';
         });
}

std::string aws_domain(const std::string& region) {
  constexpr std::pair<std::string_view, const char*> kPartitions[] = {
      {"cn-", "amazonaws.com.cn"},    {"eusc-", "amazonaws.eu"},
      {"us-iso-", "c2s.ic.gov"},      {"us-isob-", "sc2s.sgov.gov"},
      {"eu-isoe-", "cloud.adc-e.uk"}, {"us-isof-", "csp.hci.ic.gov"}};
  for (const auto& [prefix, domain] : kPartitions)
    if (region.starts_with(prefix)) return domain;
  return "amazonaws.com";
}

}  // namespace p2p::origin
