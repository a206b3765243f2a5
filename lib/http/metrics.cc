#include "http/metrics.h"

#include <sys/resource.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <sstream>

#include "absl/strings/str_replace.h"
#include "base/utf8.h"
#include "base/version.h"

namespace p2p::http {
namespace {

std::string escaped(std::string_view text, bool quotes) {
  return absl::StrReplaceAll(valid_utf8(text),
                             {{"\n", "\\n"}, {"\\", "\\\\"}, {"\"", quotes ? "\\\"" : "\""}});
}

std::string number_text(double value) {
  if (std::isnan(value)) return "NaN";
  if (std::isinf(value)) return value > 0 ? "+Inf" : "-Inf";
  // Whole numbers as people write them.
  if (value == std::floor(value) && std::abs(value) < 1e15)
    return std::to_string(static_cast<std::int64_t>(value));
  std::array<char, 32> digits;
  return {digits.data(), std::to_chars(digits.data(), digits.data() + digits.size(), value).ptr};
}

double seconds_of(const timeval& time) {
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
}

double cpu_seconds() {
  rusage used{};
  getrusage(RUSAGE_SELF, &used);
  return seconds_of(used.ru_utime) + seconds_of(used.ru_stime);
}

// Since 1970; 0 where the system does not tell.
double start_seconds() {
  std::ifstream boot_file("/proc/stat");
  double boot = 0;
  for (std::string line; std::getline(boot_file, line);)
    if (line.starts_with("btime ")) boot = std::stod(line.substr(6));
  std::ifstream own_file("/proc/self/stat");
  std::string line;
  std::getline(own_file, line);
  // After the name, which may hold spaces, the state is field 3; the start is field 22.
  std::istringstream fields(line.substr(std::min(line.size(), line.rfind(')') + 1)));
  std::string field;
  for (int i = 3; i <= 22; ++i) fields >> field;
  if (field.empty() || boot == 0) return 0;
  return boot + std::stod(field) / static_cast<double>(sysconf(_SC_CLK_TCK));
}

std::size_t open_descriptors() {
  std::error_code error;
  const std::filesystem::directory_iterator entries("/proc/self/fd", error);
  if (error) return 0;
  const auto count = std::distance(begin(entries), end(entries));
  return static_cast<std::size_t>(count) - 1;  // without the one that looked
}

}  // namespace

MetricsText& MetricsText::gauge(std::string_view name, std::string_view help) {
  return begin(name, help, "gauge");
}

MetricsText& MetricsText::counter(std::string_view name, std::string_view help) {
  return begin(name, help, "counter");
}

MetricsText& MetricsText::begin(std::string_view name, std::string_view help,
                                std::string_view type) {
  name_ = name;
  text_.append("# HELP ").append(name).append(" ").append(escaped(help, false)).append("\n");
  text_.append("# TYPE ").append(name).append(" ").append(type).append("\n");
  return *this;
}

MetricsText& MetricsText::sample(double value, Labels labels) {
  text_ += name_;
  char before = '{';
  for (const auto& [name, of] : labels) {
    text_.push_back(before);
    text_.append(name).append("=\"").append(escaped(of, true)).append("\"");
    before = ',';
  }
  if (before == ',') text_.push_back('}');
  text_.append(" ").append(number_text(value)).append("\n");
  return *this;
}

void add_key_file_metric(MetricsText& metrics, const std::string& problem) {
  metrics.gauge("p2p_key_file_invalid",
                "1 while the key file is unusable and the previous keys stay in force.",
                problem.empty() ? 0 : 1);
}

void add_process_metrics(MetricsText& metrics) {
  metrics.gauge("p2p_build_info", "Version of the running binary, as a label.")
      .sample(1, {{"version", kProgramVersion}});
  metrics.counter("process_cpu_seconds_total", "User and system CPU time, in seconds.",
                  cpu_seconds());
  std::ifstream memory("/proc/self/statm");
  double size_pages = 0, resident_pages = 0;
  memory >> size_pages >> resident_pages;
  const auto page = static_cast<double>(sysconf(_SC_PAGESIZE));
  metrics.gauge("process_virtual_memory_bytes", "Virtual memory size, in bytes.",
                size_pages * page);
  metrics.gauge("process_resident_memory_bytes", "Resident memory size, in bytes.",
                resident_pages * page);
  metrics.gauge("process_open_fds", "Open file descriptors.", open_descriptors());
  rlimit limit{};
  getrlimit(RLIMIT_NOFILE, &limit);
  metrics.gauge("process_max_fds", "Limit on open file descriptors.", limit.rlim_cur);
  static const double started = start_seconds();
  metrics.gauge("process_start_time_seconds",
                "Process start time, in seconds since the Unix epoch.", started);
}

}  // namespace p2p::http
