// Log lines for the person at stderr. Cores never log; the shells say what matters, once, with
// addresses and paths and never with secrets.
#pragma once

#include <string>

#include "absl/strings/str_cat.h"

namespace p2p::net {

enum class LogLevel { kDebug, kInfo, kWarn, kError };

// kText: "p2p 20:14:21.508 info: ...". kJson: an object a line, {"time": in UTC, "level": debug,
// info, warning or error, "message"}, whatever bytes a message holds.
enum class LogFormat { kText, kJson };

void set_log_level(LogLevel level);
void set_log_format(LogFormat format);
LogFormat log_format();
bool logs(LogLevel level);  // is a line of this level shown?
void write_log(LogLevel level, const std::string& message);
// The parts are joined as by absl::StrCat().
void log_debug(const auto&... parts) { write_log(LogLevel::kDebug, absl::StrCat(parts...)); }
void log_info(const auto&... parts) { write_log(LogLevel::kInfo, absl::StrCat(parts...)); }
void log_warn(const auto&... parts) { write_log(LogLevel::kWarn, absl::StrCat(parts...)); }
void log_error(const auto&... parts) { write_log(LogLevel::kError, absl::StrCat(parts...)); }

// A terminal's progress line is below the log: it is wiped before a log line is written. Called on
// the logging thread.
void set_before_log_line(void (*wipe)());
// Gives each message to `sink`, on the thread that logs it, and writes none to stderr.
void set_log_sink(void (*sink)(const std::string& message));

}  // namespace p2p::net
