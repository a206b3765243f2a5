#include "images/hub_json.h"

#include <mutex>
#include <nlohmann/json.hpp>

#include "base/json.h"

namespace p2p::images {
namespace {

using nlohmann::ordered_json;

constexpr char kXetField[] = "xetHash";

// A parsed document takes many times the memory of its text, so only one exists at a time.
std::mutex parsing_hub_json;

void remove_xet_field(ordered_json& json) {
  if (json.is_object()) json.erase(kXetField);
  if (json.is_structured())
    for (ordered_json& item : json) remove_xet_field(item);
}

}  // namespace

SharedText without_xet(SharedText json) {
  if (json->find(kXetField) == std::string::npos || is_nested_too_deeply(*json)) return json;
  const std::lock_guard lock(parsing_hub_json);
  ordered_json parsed = ordered_json::parse(*json, nullptr, false);
  remove_xet_field(parsed);
  Buffer edited(2 * json->size());
  return !parsed.is_discarded() && edited.append(bytes_of(parsed.dump())) ? edited.text() : json;
}

bool is_hub_response(std::string_view json) {
  const std::lock_guard lock(parsing_hub_json);
  const nlohmann::json parsed = parse_untrusted_json(json);
  return parsed.is_array() || parsed.contains("sha") || parsed.contains("id");
}

RepositoryInfo parse_repository_info(std::string_view json) {
  const std::lock_guard lock(parsing_hub_json);
  const nlohmann::json parsed = parse_untrusted_json(json);
  RepositoryInfo info{.commit = json_text(parsed, "sha")};
  if (parsed.contains("private") && parsed.contains("gated"))
    info.is_open = parsed["private"] == false && parsed["gated"] == false;
  return info;
}

}  // namespace p2p::images
