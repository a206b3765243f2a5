// A folder's files as a map from relative paths to their bytes.
#pragma once

#include <filesystem>
#include <fstream>
#include <map>
#include <string>

#include "tests/support/file_text.h"

namespace p2p::test {

using FileTree = std::map<std::string, std::string>;

inline void write_tree(const std::filesystem::path& folder, const FileTree& files) {
  for (const auto& [path, text] : files) {
    std::filesystem::create_directories((folder / path).parent_path());
    std::ofstream(folder / path, std::ios::binary) << text;
  }
}

inline FileTree read_tree(const std::filesystem::path& folder) {
  FileTree files;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(folder))
    if (entry.is_regular_file())
      files[entry.path().lexically_relative(folder)] = file_text(entry.path());
  return files;
}

}  // namespace p2p::test
