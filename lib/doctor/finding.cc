#include "doctor/finding.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/redact.h"
#include "net/terminal_text.h"

namespace p2p::doctor {
namespace {

constexpr std::array kLevelNames = {"ok", "info", "unknown", "warning", "problem"};
constexpr auto kCheckOrder = std::to_array<std::string_view>(
    {"agent",    "config",  "key",      "tracker", "member",  "inbound", "subnet", "clock",
     "disk",     "store",   "replicas", "rollout", "libcurl", "proxy",   "fuse",   "mirror",
     "registry", "runtime", "source",   "origin",  "peers",   "space",   "upload", "fetch"});

const char* level_name(Level level) { return kLevelNames.at(static_cast<std::size_t>(level)); }

std::string printable(const std::string& text) { return net::terminal_text(redact_secrets(text)); }

std::size_t count_level(const Findings& findings, Level level) {
  return static_cast<std::size_t>(std::ranges::count(findings, level, &Finding::level));
}

}  // namespace

void append(Findings& findings, const Findings& more) {
  findings.insert(findings.end(), more.begin(), more.end());
}

void sort_findings(Findings& findings) {
  std::ranges::stable_sort(findings, {}, [](const Finding& finding) {
    return std::ranges::find(kCheckOrder, finding.check);
  });
}

bool has_problem(const Findings& findings) { return count_level(findings, Level::kProblem) > 0; }

void to_json(nlohmann::json& json, const Finding& finding) {
  json = {{"check", finding.check},
          {"status", level_name(finding.level)},
          {"cause", finding.cause},
          {"subject", redact_secrets(finding.subject)},
          {"message", redact_secrets(finding.message)},
          {"advice", redact_secrets(finding.advice)}};
}

void from_json(const nlohmann::json& json, Finding& finding) {
  const auto* const name = std::ranges::find(kLevelNames, json.at("status").get<std::string>());
  finding = {
      json.at("check"),
      name == kLevelNames.end() ? Level::kUnknown : static_cast<Level>(name - kLevelNames.begin()),
      json.at("cause"),
      json.at("subject"),
      json.at("message"),
      json.at("advice")};
}

std::string report_text(const Findings& findings) {
  std::string text;
  for (const Finding& finding : findings) {
    const char* const level = finding.level == Level::kProblem   ? "PROBLEM"
                              : finding.level == Level::kWarning ? "WARNING"
                                                                 : level_name(finding.level);
    absl::StrAppendFormat(&text, "%-8s %-9s %s\n", level, printable(finding.check),
                          printable(finding.message));
    if (!finding.advice.empty())
      absl::StrAppendFormat(&text, "%18s -> %s\n", "", printable(finding.advice));
  }
  const std::size_t problems = count_level(findings, Level::kProblem);
  absl::StrAppend(&text, "\n", problems == 0 ? "no problems" : counted(problems, "problem"));
  if (const std::size_t warnings = count_level(findings, Level::kWarning))
    absl::StrAppend(&text, ", ", counted(warnings, "warning"));
  if (const std::size_t unknown = count_level(findings, Level::kUnknown))
    absl::StrAppend(&text, ", ", unknown, " not checked");
  return text + "\n";
}

}  // namespace p2p::doctor
