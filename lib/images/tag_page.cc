#include "images/tag_page.h"

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "base/text.h"
#include "http/message.h"
#include "images/name.h"

namespace p2p::images {

Result<TagPage> tag_page(const std::set<std::string>& tags, std::string_view query) {
  std::size_t most = SIZE_MAX;
  std::string last;
  while (!query.empty()) {
    std::string_view parameter = take_until(query, '&');
    const std::string_view key = take_until(parameter, '=');
    if (parameter.empty()) continue;
    const auto value = http::decode_url(parameter);
    if (!value) return malformed_error("the query has an invalid escape");
    if (key == "last") last = *value;
    if (key == "n" && !absl::SimpleAtoi(*value, &most))
      return malformed_error("n must be a number of tags");
  }

  TagPage page;
  if (most == 0) return page;
  for (auto tag = tags.upper_bound(last); tag != tags.end(); ++tag) {
    if (!is_tag(*tag)) continue;
    if (page.tags.size() == most) {
      page.next_query = absl::StrCat("n=", most, "&last=", page.tags.back());
      break;
    }
    page.tags.push_back(*tag);
  }
  return page;
}

}  // namespace p2p::images
