// The fuzz targets by name. The build generates the definition.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

struct FuzzTarget {
  std::string_view name;
  int (*run)(const std::uint8_t* data, std::size_t size);
};
using FuzzTargets = std::vector<FuzzTarget>;

FuzzTargets fuzz_targets();
