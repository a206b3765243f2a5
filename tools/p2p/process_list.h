// Keeps secrets out of /proc/PID/cmdline, which every user of the host can read.
#pragma once

#include <span>

namespace p2p::cli {

// Overwrites the arguments of main(), without the program's name, if any has a secret. The pointers
// are invalid afterwards. Call it once the command line has been read, since that remembers the
// secret of a link that came as several words.
void hide_secret_arguments(std::span<char* const> arguments);

}  // namespace p2p::cli
