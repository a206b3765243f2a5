// One page of /v2/NAME/tags/list, by the OCI distribution specification.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace p2p::images {

struct TagPage {
  std::vector<std::string> tags;  // in ASCII order
  std::string next_query;         // for the Link header; empty on the last page
};

// `query` is URL-encoded, and may have `n` and `last`. Skips invalid tags. Error: kMalformed.
Result<TagPage> tag_page(const std::set<std::string>& tags, std::string_view query);

}  // namespace p2p::images
