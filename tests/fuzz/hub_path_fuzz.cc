// The paths that clients ask a hub mirror for, and the queries of tag lists.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "images/hub_path.h"
#include "images/tag_page.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string text(data, data + size);
  if (p2p::images::is_safe_path(text))
    P2P_CHECK(("/" + text + "/").find("/../") == std::string::npos);
  if (const auto path = p2p::images::parse_hub_path(text))
    P2P_CHECK(path->repository + "/resolve/" + path->revision + "/" + path->file == text);
  if (const auto path = p2p::images::parse_hub_api_path(text))
    P2P_CHECK(text.find(path->repository) != std::string::npos &&
              text.ends_with(path->revision == "main" ? "" : path->revision));
  if (const auto page = p2p::images::tag_page({"a", "b", "c"}, text))
    P2P_CHECK(page->next_query.empty() || page->next_query.ends_with(page->tags.back()));
  return 0;
}
