#include "replica/import_summary.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "base/transformed.h"
#include "replica/imports.h"

namespace p2p::replica {

nlohmann::json summarize_imports(const Ledger& ledger) {
  struct Image {
    std::set<std::string> tags;
    std::uint64_t bytes = 0, complete = 0, version = 0;
  };
  std::map<std::string, Image> images;
  for (const auto& [id, entry] : ledger.entries) {
    const Request& request = *entry.request;
    if (!imported_digest(request) || request.is_withdrawn()) continue;

    Image& image = images[digest_name_of(request)];
    if (is_import_tag(request)) image.tags.insert(request.name);
    image.bytes = request.bytes();
    image.complete = std::max<std::uint64_t>(image.complete, entry.complete);
    image.version = std::max(image.version, request.version);
  }

  auto ordered = transformed(images, [](const auto& each) { return &each; });
  std::ranges::stable_sort(ordered, std::greater(),
                           [](const auto* each) { return each->second.version; });
  return transformed(ordered, [](const auto* each) {
    const auto& [name, image] = *each;
    return nlohmann::json{
        {"name", name}, {"tags", image.tags}, {"bytes", image.bytes}, {"complete", image.complete}};
  });
}

}  // namespace p2p::replica
