#include "storage/reuse/file_source.h"

#include <catch2/catch.hpp>

using namespace p2p;

namespace {

// Each letter is a file. `loads` gets "i" for each load of an index, and "m" for a manifest.
FileSource unloaded_source(const std::string& files, std::string& loads) {
  const auto manifest = std::make_shared<Manifest>(Manifest{Manifest::Root::kFolder});
  const auto index = std::make_shared<FileIndex>();
  for (const char file : files) {
    manifest->entries.push_back({.path = {file}, .size_bytes = static_cast<std::uint64_t>(file)});
    index->push_back({1, 1, FileId::key_of_version(std::string{file})});
  }

  FileSource source{.data = files, .by_version = true, .by_bytes = true};
  source.manifest_loader = [manifest, &loads] {
    loads += "m";
    return manifest;
  };
  source.index_loader = [index, &loads] {
    loads += "i";
    return index;
  };
  return source;
}

}  // namespace

TEST_CASE("only the lists that add a wanted file stay loaded") {
  std::string loads, ignored;
  std::vector<FileSource> sources;
  for (const char* files : {"ab", "abx", "c", "ac"})
    sources.push_back(unloaded_source(files, loads));

  SECTION("by key") {
    sources =
        load_sources_by_key(sources, {FileId::key_of_version("a"), FileId::key_of_version("c")});
    CHECK(loads == "imiim");
  }
  SECTION("by path") {
    sources =
        load_sources_for(sources, *unloaded_source("acz", ignored).manifest_loader(), nullptr);
  }
  REQUIRE(sources.size() == 2);
  CHECK(sources[0].data == "ab");
  CHECK(sources[1].data == "c");
  CHECK(sources[1].manifest->entries.size() == 1);
}
