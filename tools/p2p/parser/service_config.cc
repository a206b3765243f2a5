#include "tools/p2p/parser/service_config.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/json.h"

namespace p2p::cli {
namespace {

// A JSON string is a TOML string too.
std::string list_line(const std::string& name, const ServiceConfig::Values& values) {
  const auto add = [](std::string* out, const std::string& value) { *out += json_line(value); };
  return absl::StrCat(name, " = [", absl::StrJoin(values, ", ", add), "]");
}

Error cannot_edit(const std::string& line) {
  return exists_error("it was edited by hand, and must have the line: " + line);
}

}  // namespace

Result<ServiceConfig> ServiceConfig::parse(std::string text, std::string section) {
  P2P_ASSIGN(ConfigText parsed, parse_config(text));
  return ServiceConfig(std::move(text), std::move(section), std::move(parsed));
}

bool ServiceConfig::is_named(const Setting& setting, const std::string& name) const {
  const std::string path = absl::AsciiStrToLower(absl::StrJoin(setting.path, "."));
  return absl::StrReplaceAll(path, {{"_", "-"}}) == section_ + "." + name;
}

ServiceConfig::Values ServiceConfig::get(const std::string& name) const {
  Values values;
  for (const Setting& setting : parsed_.settings)
    if (is_named(setting, name))
      for (const std::string& value : setting.values) values.push_back(value);
  return values;
}

std::string ServiceConfig::first(const std::string& name) const {
  const Values values = get(name);
  return values.empty() ? "" : values.front();
}

Status ServiceConfig::set_default(const std::string& name, const std::string& value) {
  if (!get(name).empty()) return {};
  return insert(name, name + " = " + json_line(value), {value});
}

Status ServiceConfig::set(const std::string& name, const std::string& value) {
  if (get(name).empty() || get(name) == Values{value}) return set_default(name, value);

  const std::string line = name + " = " + json_line(value);
  std::vector<std::string> lines = absl::StrSplit(text_, '\n');
  for (const Setting& setting : parsed_.settings)
    if (is_named(setting, name) && setting.line - 1 < lines.size()) lines[setting.line - 1] = line;
  if (!change_to(absl::StrJoin(lines, "\n"), name, {value})) return cannot_edit(line);
  return {};
}

Status ServiceConfig::set_list(const std::string& name, const Values& values) {
  const Values before = get(name);
  Values after;
  for (const std::string& value : values)
    if (std::ranges::count(after, value) == 0) after.push_back(value);
  if (after == before || values == before) return {};
  if (before.empty()) return insert(name, list_line(name, after), after);
  const std::string old = "\n" + list_line(name, before);
  if (!change_to(absl::StrReplaceAll(text_, {{old, "\n" + list_line(name, after)}}), name, after))
    return cannot_edit(list_line(name, after));
  return {};
}

Status ServiceConfig::insert(const std::string& name, const std::string& line,
                             const Values& values) {
  std::vector<std::string> lines = absl::StrSplit(text_, '\n');
  const std::string head = "[" + section_ + "]";
  auto found = std::ranges::find_if(lines, [&](const std::string& each) {
    return absl::StripAsciiWhitespace(absl::AsciiStrToLower(each.substr(0, each.find('#')))) ==
           head;
  });
  if (found == lines.end()) found = lines.insert(lines.back().empty() ? found - 1 : found, head);
  lines.insert(found + 1, line);
  if (!change_to(absl::StrJoin(lines, "\n"), name, values)) return cannot_edit(line);
  return {};
}

Status ServiceConfig::change_to(std::string text, const std::string& name, const Values& values) {
  P2P_ASSIGN(ServiceConfig changed, parse(std::move(text), section_));
  if (changed.get(name) != values) return Error{};
  *this = std::move(changed);
  is_changed_ = true;
  return {};
}

}  // namespace p2p::cli
