// Finds the login that `docker login`, `podman login` or a CI system has left for this user.
#pragma once

#include <optional>

#include "base/time.h"
#include "images/login_file.h"

namespace p2p::images {

inline constexpr std::size_t kMaxHelperOutputBytes = std::size_t{64} * 1024;

// May run a credential helper, which is terminated at `deadline`. A broken file or helper is
// skipped with a warning, since the image may be public.
std::optional<Login> find_login(const ImageName& image, Time deadline);

}  // namespace p2p::images
