// The registry in the names of imported images. RFC 6761 reserves its domain, so an import shadows
// no real image, and a runtime that bypasses the mirror reaches no server.
#pragma once

namespace p2p {

inline constexpr char kImportRegistry[] = "p2p.invalid";

}  // namespace p2p
