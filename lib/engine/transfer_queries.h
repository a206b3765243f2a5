// What the rest of the engine, and its users, want to know of a Transfer.
#pragma once

#include "engine/transfer.h"

namespace p2p::engine {

bool is_needed_by_peers(const Transfer& transfer);
bool is_in_use(const Transfer& transfer);
Activity activity_of(const Transfer& transfer);
ContentReport report_of(const Context& context, const Transfer& transfer);
// Nothing unless data is being fetched, checked or sealed.
std::optional<FetchSample> sample_of(const Transfer& transfer);

}  // namespace p2p::engine
