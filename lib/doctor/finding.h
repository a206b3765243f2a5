// Finding: one result of `p2p doctor`.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "base/counted.h"

namespace p2p::doctor {

enum class Level {
  kOk,
  kInfo,     // a measurement, or something that this host does not use
  kUnknown,  // it could not be checked
  kWarning,  // transfers work, but worse than they could
  kProblem,
};

struct Finding {
  std::string check;  // "tracker"
  Level level = Level::kOk;
  std::string cause;    // a stable word for scripts: "refused"; empty for kOk
  std::string subject;  // an address, a path or a name; may be empty
  std::string message;  // complete without the subject
  std::string advice = {};
};
using Findings = std::vector<Finding>;

// Makes the findings of one check about one subject.
struct FindingMaker {
  std::string check, subject = {};

  Finding operator()(Level level, const char* cause, const std::string& message,
                     const std::string& advice = "") const {
    return {check, level, cause, subject, message, advice};
  }
};

void append(Findings& findings, const Findings& more);
// Sorts by check, in the order in which a cause explains later findings.
void sort_findings(Findings& findings);
bool has_problem(const Findings& findings);

// For the agent's socket and --json, with secrets redacted. An unknown status is read as kUnknown.
void to_json(nlohmann::json& json, const Finding& finding);
void from_json(const nlohmann::json& json, Finding& finding);

// A line for each finding and each advice, and a summary. Safe for a terminal, and without secrets.
std::string report_text(const Findings& findings);

inline constexpr const char* kMtuAdvice =
    "the path may drop large packets: check its MTU with `ping -M do -s 1472`, and let ICMP "
    "through; otherwise run `p2p doctor` on a peer";
inline constexpr const char* kCannotServeAdvice =
    "that peer's log names the file; restore it, or seed an intact copy by `p2p seed PATH --link "
    "LINK`";

}  // namespace p2p::doctor
