// A pattern that matches nothing is usually a typo, and leaves files out or in unnoticed.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "content/manifest.h"
#include "content/name_pattern.h"
#include "content/part.h"

namespace p2p {

// Each pattern is matched on its own.
class UnmatchedPatterns {
 public:
  explicit UnmatchedPatterns(const PartPatterns& patterns);
  // Quick for paths in their order.
  void add(std::string_view path, bool is_folder);
  void add(const Manifest& manifest);
  PartPatterns left() const;
  // At most one for --only and one for --except. `name` is that of the content.
  std::vector<std::string> warnings(const std::string& name,
                                    const char* except_flag = "--except") const;

 private:
  using Patterns = std::vector<std::pair<std::string, NamePattern>>;
  Patterns only_, except_;
  std::string previous_;
};

}  // namespace p2p
