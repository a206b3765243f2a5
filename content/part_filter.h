// PartFilter: tests paths against the patterns of --only and --except.
#pragma once

#include <string_view>

#include "content/name_pattern.h"
#include "content/part.h"

namespace p2p {

class PartFilter {
 public:
  // kUsage if a pattern is invalid.
  static Result<PartFilter> parse(const PartPatterns& patterns) {
    PartFilter filter;
    P2P_ASSIGN(filter.only_, NamePatterns::parse(patterns.only));
    P2P_ASSIGN(filter.except_, NamePatterns::parse(patterns.except));
    return filter;
  }

  // Fastest for paths in sorted order.
  bool selects(std::string_view path, bool is_folder) {
    return (only_.empty() || only_.match(path, is_folder)) && !except_.match(path, is_folder);
  }

 private:
  NamePatterns only_, except_;
};

}  // namespace p2p
