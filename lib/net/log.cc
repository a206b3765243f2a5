#include "net/log.h"

#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include <array>
#include <atomic>
#include <chrono>

#include "absl/strings/str_cat.h"
#include "absl/time/time.h"
#include "base/json.h"
#include "base/redact.h"
#include "net/terminal_text.h"

namespace p2p::net {
namespace {

std::atomic<void (*)()> before_line = nullptr;
std::atomic<void (*)(const std::string&)> log_sink = nullptr;
std::atomic<LogFormat> format = LogFormat::kText;

constexpr char kTextPattern[] = "p2p %H:%M:%S.%e %l: %v";

spdlog::logger& logger() {
  static const std::shared_ptr<spdlog::logger> instance = [] {
    auto made = spdlog::stderr_logger_mt("p2p");
    made->set_pattern(kTextPattern);
    made->flush_on(spdlog::level::info);
    return made;
  }();
  return *instance;
}

spdlog::level::level_enum level_of(LogLevel level) {
  // In the order of LogLevel.
  constexpr std::array kLevels = {spdlog::level::debug, spdlog::level::info, spdlog::level::warn,
                                  spdlog::level::err};
  return kLevels[static_cast<std::size_t>(level)];
}

// The time is that of RFC 3339, in UTC, to the millisecond.
std::string json_entry(spdlog::level::level_enum level, const std::string& text) {
  const auto name = spdlog::level::to_string_view(level);
  return absl::StrCat(
      R"({"time":")",
      absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", absl::FromChrono(std::chrono::system_clock::now()),
                       absl::UTCTimeZone()),
      R"(","level":)", json_quoted({name.data(), name.size()}), R"(,"message":)", json_quoted(text),
      "}");
}

}  // namespace

void set_log_level(LogLevel level) { logger().set_level(level_of(level)); }
void set_log_format(LogFormat chosen) {
  format = chosen;
  logger().set_pattern(chosen == LogFormat::kJson ? "%v" : kTextPattern);
}
LogFormat log_format() { return format; }
bool logs(LogLevel level) { return logger().should_log(level_of(level)); }

void write_log(LogLevel level, const std::string& message) {
  if (!logs(level)) return;
  const std::string text = redact_secrets(message);
  if (auto sink = log_sink.load()) return sink(text);
  if (auto wipe = before_line.load()) wipe();
  logger().log(level_of(level), format == LogFormat::kJson ? json_entry(level_of(level), text)
                                                           : terminal_text(text));
}

void set_before_log_line(void (*wipe)()) { before_line = wipe; }
void set_log_sink(void (*sink)(const std::string&)) { log_sink = sink; }

}  // namespace p2p::net
