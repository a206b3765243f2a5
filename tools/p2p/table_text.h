// Tables on stdout, as a person reads them.
#pragma once

#include <string>
#include <vector>

#include "base/counted.h"

namespace p2p::cli {

// Columns as wide as their widest cell, two blanks apart, each row with a newline. The first row is
// the head. Every row has as many cells.
std::string table_text(std::vector<std::vector<std::string>> rows);

// Adds a column of times if rows share the cell in `name_column`, to tell such versions apart.
// `times` has a Unix time for each row after the head.
void add_version_times(std::vector<std::vector<std::string>>& rows, std::size_t name_column,
                       const std::string& head, const std::vector<std::int64_t>& times);

// "2025-01-31 14:05" in the local time zone.
std::string date_text(std::int64_t unix_time);
// "now", or a duration and "ago".
std::string ago_text(std::int64_t seconds);

}  // namespace p2p::cli
