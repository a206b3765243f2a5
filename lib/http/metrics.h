// MetricsText: what Prometheus reads, in its text format (version 0.0.4). Names are p2p_..., in
// base units (seconds, bytes); those of counters end in _total. `promtool check metrics` has
// nothing to say of it.
#pragma once

#include <concepts>
#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

namespace p2p::http {

inline constexpr char kMetricsContentType[] = "text/plain; version=0.0.4; charset=utf-8";

class MetricsText {
 public:
  using Labels = std::initializer_list<std::pair<std::string_view, std::string_view>>;

  // Begins a family of samples, of which each name is begun once.
  MetricsText& gauge(std::string_view name, std::string_view help);
  MetricsText& counter(std::string_view name, std::string_view help);
  // The same for a family with a single sample.
  void gauge(std::string_view name, std::string_view help, auto value) {
    gauge(name, help).sample(value);
  }
  void counter(std::string_view name, std::string_view help, auto value) {
    counter(name, help).sample(value);
  }
  // Of the family that was begun last. Label values may hold any bytes.
  MetricsText& sample(double value, Labels labels = {});
  MetricsText& sample(std::integral auto value, Labels labels = {}) {
    return sample(static_cast<double>(value), labels);
  }

  std::string take() { return std::move(text_); }

 private:
  MetricsText& begin(std::string_view name, std::string_view help, std::string_view type);

  std::string text_;
  std::string name_;
};

// What Prometheus' own clients say of their process, and p2p_build_info.
void add_process_metrics(MetricsText& metrics);
// `problem` is empty while the cluster key file is usable.
void add_key_file_metric(MetricsText& metrics, const std::string& problem);

}  // namespace p2p::http
