#pragma once

#include <dirent.h>

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

#include "os/rooted.h"

namespace p2p {

struct Listed {
  std::string name;
  unsigned char type = DT_UNKNOWN;  // some file systems tell none
};

// The names in a folder but "." and "..", sorted. Stops once it has more than `most`.
Result<std::vector<Listed>> list_folder(const Fd& folder, const std::filesystem::path& shown,
                                        std::size_t most = SIZE_MAX);

}  // namespace p2p
