// Links as they come out of mail, chats, documents and terminals.
#pragma once

#include <string_view>

#include "content/link.h"

namespace p2p {

// The link in `text`, also where it came with blanks, quotes, angle brackets or a full stop around
// it, was broken into lines, or was saved with a byte-order mark. Errors as Link::parse(), or that
// there are two.
Result<Link> parse_pasted_link(std::string_view text);

// Is `text` meant as a link, right or wrong, and not as a path or a number?
bool is_meant_as_link(std::string_view text);

}  // namespace p2p
