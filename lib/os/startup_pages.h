#pragma once

namespace p2p {

// Unmaps the code and constants that were mapped so far: for a daemon that is ready, and needs few
// of the pages that starting took. What is needed again is mapped again, from the system's cache.
void forget_startup_pages();

}  // namespace p2p
