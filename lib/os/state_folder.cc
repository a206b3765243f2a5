#include "os/state_folder.h"

#include <cstdlib>

#include "os/private_file.h"

namespace p2p {
namespace {

Status make_private_folder(const std::filesystem::path& folder) {
  return make_folder(folder, 0700);
}

}  // namespace

Result<std::filesystem::path> make_state_folder() {
  P2P_ASSIGN(const std::filesystem::path folder, state_folder());
  std::error_code failure;
  std::filesystem::create_directories(folder.parent_path(), failure);
  P2P_TRY(make_private_folder(folder));
  return folder;
}

Result<std::filesystem::path> state_folder() {
  if (const char* xdg = std::getenv("XDG_STATE_HOME"); xdg && *xdg == '/')
    return std::filesystem::path(xdg) / "p2p";
  if (const char* home = std::getenv("HOME"); home && *home == '/')
    return std::filesystem::path(home) / ".local" / "state" / "p2p";
  return Error{ErrorCode::kIo, "no state folder for the link's secret; set HOME or XDG_STATE_HOME"};
}

Result<std::filesystem::path> make_state_folder(const std::string& name) {
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder());
  P2P_TRY(make_private_folder(folder / name));
  return folder / name;
}

}  // namespace p2p
