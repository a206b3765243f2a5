// Reads the XML documents of S3, STS and Azure with Expat.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p::origin {

// Calls `on_element` at the end of each element, with its path ("/Error/Code", without namespace
// prefixes) and the text after its last child; before that, for each attribute ("/Name/@Encoded").
// kMalformed: not well-formed, nested deeper than kMaxNesting, or with a DOCTYPE, which could
// declare entities.
Status read_xml(std::string_view text,
                const std::function<void(const std::string& path, std::string text)>& on_element);

// The text of the first element of each name, as far as the document is well-formed.
std::map<std::string, std::string> xml_fields(std::string_view text);

}  // namespace p2p::origin
