#include "origin/xml.h"

#include <expat.h>

#include <climits>
#include <memory>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/limits.h"

namespace p2p::origin {
namespace {

constexpr std::size_t kMaxXmlPathBytes = 4096;

struct XmlReader {
  XML_Parser parser;
  const std::function<void(const std::string&, std::string)>& on_element;
  std::string path = {}, text = {};
  std::size_t depth = 0;

  static XmlReader& of(void* self) { return *static_cast<XmlReader*>(self); }

  static void on_start(void* self, const XML_Char* qualified_name, const XML_Char** attributes) {
    XmlReader& reader = of(self);
    const std::string_view name = qualified_name;
    reader.path.append("/").append(name.substr(name.rfind(':') + 1));
    reader.text.clear();
    if (++reader.depth > kMaxNesting || reader.path.size() > kMaxXmlPathBytes)
      XML_StopParser(reader.parser, XML_FALSE);
    else
      for (; *attributes != nullptr; attributes += 2)
        reader.on_element(reader.path + "/@" + attributes[0], attributes[1]);
  }
  static void on_end(void* self, const XML_Char*) {
    XmlReader& reader = of(self);
    reader.on_element(reader.path, std::exchange(reader.text, {}));
    reader.path.resize(reader.path.rfind('/'));
    --reader.depth;
  }
  static void on_text(void* self, const XML_Char* data, int bytes) {
    of(self).text.append(data, static_cast<std::size_t>(bytes));
  }
  static void on_doctype(void* self, const XML_Char*, const XML_Char*, const XML_Char*, int) {
    XML_StopParser(of(self).parser, XML_FALSE);
  }
};

}  // namespace

Status read_xml(std::string_view text,
                const std::function<void(const std::string& path, std::string text)>& on_element) {
  const std::unique_ptr<XML_ParserStruct, decltype(&XML_ParserFree)> parser(
      XML_ParserCreate(nullptr), XML_ParserFree);
  P2P_CHECK(parser != nullptr && text.size() <= INT_MAX);
  XmlReader reader{parser.get(), on_element};
  XML_SetUserData(parser.get(), &reader);
  XML_SetElementHandler(parser.get(), XmlReader::on_start, XmlReader::on_end);
  XML_SetCharacterDataHandler(parser.get(), XmlReader::on_text);
  XML_SetStartDoctypeDeclHandler(parser.get(), XmlReader::on_doctype);
  if (XML_Parse(parser.get(), text.data(), static_cast<int>(text.size()), XML_TRUE) ==
      XML_STATUS_OK)
    return {};
  const XML_Error error = XML_GetErrorCode(parser.get());
  return malformed_error(error == XML_ERROR_ABORTED
                             ? "the XML has a DOCTYPE or is nested too deeply"
                             : absl::StrCat("invalid XML: ", XML_ErrorString(error)));
}

std::map<std::string, std::string> xml_fields(std::string_view text) {
  std::map<std::string, std::string> fields;
  (void)read_xml(text, [&](const std::string& path, std::string value) {
    fields.emplace(path.substr(path.rfind('/') + 1), std::move(value));
  });
  return fields;
}

}  // namespace p2p::origin
