// The tree of a manifest, beside one that is built the plain way.
#include "mount/tree.h"

#include <catch2/catch.hpp>
#include <filesystem>
#include <map>
#include <set>

#include "base/random.h"
#include "tests/content/support.h"

using namespace p2p;
using namespace p2p::test;
using mount::Item;
using mount::kRoot;
using mount::Node;
using mount::Tree;

namespace {

std::shared_ptr<const Manifest> shared(Manifest manifest) {
  return std::make_shared<const Manifest>(std::move(manifest));
}

// Names and numbers of what is in a folder, as listing it gives them.
std::vector<std::pair<std::string, Node>> list(const Tree& tree, Node folder) {
  std::vector<std::pair<std::string, Node>> found;
  std::uint64_t place = 0;
  while (const auto child = tree.child(folder, place)) {
    found.emplace_back(child->name, child->node);
    place = child->next;
  }
  return found;
}

// All paths below a folder, and their numbers.
void walk(const Tree& tree, Node folder, const std::string& path,
          std::map<std::string, Node>& found) {
  for (const auto& [name, node] : list(tree, folder)) {
    CHECK(tree.find(folder, name) == node);
    const std::string inner = (std::filesystem::path(path) / name).string();
    CHECK(found.emplace(inner, node).second);
    if (tree.look(node)->kind != Item::Kind::kFolder) continue;
    if (!list(tree, node).empty()) CHECK(tree.parent(node) == folder);
    walk(tree, node, inner, found);
  }
}

}  // namespace

TEST_CASE("a tree has what the manifest says", "[tree]") {
  const Tree tree(shared(folder_of({file("a", 10), file("b-c", 1), executable("b/c/d", 5),
                                    symlink_to("b/e", "../a"), file("b0", 0), empty_folder("f")})));
  const auto look = [&](std::initializer_list<const char*> names) {
    Node node = kRoot;
    for (const char* name : names) node = tree.find(node, name).value();
    return tree.look(node).value();
  };
  CHECK(look({}).kind == Item::Kind::kFolder);
  CHECK(look({"b"}).kind == Item::Kind::kFolder);
  CHECK(look({"f"}).kind == Item::Kind::kFolder);
  CHECK(look({"a"}).size_bytes == 10);
  CHECK_FALSE(look({"a"}).is_executable);
  const Item deep = look({"b", "c", "d"});
  CHECK(deep.kind == Item::Kind::kFile);
  CHECK(deep.is_executable);
  CHECK(deep.first_byte == 11);
  const Item link = look({"b", "e"});
  CHECK(link.kind == Item::Kind::kSymlink);
  CHECK(*link.target == "../a");
  CHECK(link.size_bytes == 4);
  CHECK(tree.total_bytes() == 16);
  for (const char* none : {"", "b-", "b-cc", "c", "b/", "g", "B"})
    CHECK_FALSE(tree.find(kRoot, none).has_value());
  CHECK_FALSE(tree.find(*tree.find(kRoot, "a"), "a").has_value());
  CHECK_FALSE(tree.find(*tree.find(kRoot, "f"), "a").has_value());
}

TEST_CASE("a part of an archive keeps its metadata, and counts the hard links that it shows",
          "[tree]") {
  Manifest manifest =
      folder_of({file("a/x", 10), file("b-c/x", 10), file("b/c/x", 10), file("b/y", 1)});
  manifest.archive = {
      {{0640}, {0640}, {0640}, {0600}}, {0, 0, 0, 3}, {{0750}, {0751}, {0752}, {0753}, {0754}}};
  REQUIRE(validate_manifest(manifest).has_value());
  const Tree tree(shared(manifest), {false, true, true, true});
  std::map<std::string, Node> nodes;
  walk(tree, kRoot, "", nodes);
  std::map<std::string, std::uint32_t> modes;
  for (const auto& [path, node] : nodes) modes[path] = tree.look(node)->metadata->mode;
  CHECK(modes == std::map<std::string, std::uint32_t>{{"b-c", 0752},
                                                      {"b-c/x", 0640},
                                                      {"b", 0753},
                                                      {"b/c", 0754},
                                                      {"b/c/x", 0640},
                                                      {"b/y", 0600}});
  CHECK(tree.look(kRoot)->metadata->mode == 0750);
  CHECK(nodes["b-c/x"] == nodes["b/c/x"]);
  CHECK(tree.look(nodes["b/c/x"])->links == 2);
  CHECK(tree.look(nodes["b/c/x"])->first_byte == 10);  // only shown files are fetched
  CHECK(tree.look(nodes["b/y"])->links == 1);
}

TEST_CASE("a single file is in a folder", "[tree]") {
  const Tree tree(shared(single_file("big.iso", 70'000)));
  const auto all = list(tree, kRoot);
  REQUIRE(all.size() == 1);
  CHECK(all.front().first == "big.iso");
  CHECK(tree.look(all.front().second)->size_bytes == 70'000);
}

TEST_CASE("an empty content is an empty folder", "[tree]") {
  const Tree tree(shared(folder_of({})));
  CHECK(list(tree, kRoot).empty());
  CHECK_FALSE(tree.find(kRoot, "a").has_value());
}

TEST_CASE("numbers that nobody was given are nothing", "[tree]") {
  const Tree tree(shared(folder_of({file("a/b", 1)})));
  for (const Node node : {Node{0}, Node{4}, Node{5}, ~Node{0}, ~Node{0} - 1}) {
    CHECK_FALSE(tree.look(node).has_value());
    CHECK_FALSE(tree.find(node, "b").has_value());
    CHECK_FALSE(tree.child(node, 0).has_value());
  }
  CHECK_FALSE(tree.child(kRoot, ~std::uint64_t{0}).has_value());
}

TEST_CASE("random trees are as their paths say", "[tree]") {
  Random random(1);
  for (int round = 0; round < 300; ++round) {
    // Few signs, among them those that sort around '/'.
    const std::string signs = "a-.0\xC3\xA9";
    std::set<std::string> folders, paths;
    for (std::uint64_t count = random.below(40); count > 0; --count) {
      std::string path;
      for (std::uint64_t depth = 1 + random.below(4); depth > 0; --depth) {
        path += path.empty() ? "x" : "/x";
        for (std::uint64_t length = random.below(3); length > 0; --length)
          path += signs[random.below(4)];
      }
      bool fits = !folders.contains(path) && !paths.contains(path);
      for (std::size_t slash = path.find('/'); slash != path.npos;
           slash = path.find('/', slash + 1))
        fits &= !paths.contains(path.substr(0, slash));
      if (!fits) continue;
      paths.insert(path);
      for (std::size_t slash = path.find('/'); slash != path.npos;
           slash = path.find('/', slash + 1))
        folders.insert(path.substr(0, slash));
    }
    std::vector<Entry> entries;
    entries.reserve(paths.size());
    for (const std::string& path : paths) entries.push_back(file(path, random.below(100)));
    const auto manifest = shared(folder_of(entries));
    REQUIRE(validate_manifest(*manifest).has_value());
    const Tree tree(manifest);
    std::map<std::string, Node> found;
    walk(tree, kRoot, "", found);
    CHECK(found.size() == paths.size() + folders.size());
    std::uint64_t first_byte = 0;
    for (const Entry& entry : entries) {
      REQUIRE(found.contains(entry.path));
      const Item item = tree.look(found[entry.path]).value();
      CHECK(item.kind == Item::Kind::kFile);
      CHECK(item.size_bytes == entry.size_bytes);
      CHECK(item.first_byte == first_byte);
      first_byte += entry.size_bytes;
    }
    for (const std::string& folder : folders) {
      REQUIRE(found.contains(folder));
      CHECK(tree.look(found[folder])->kind == Item::Kind::kFolder);
    }
  }
}

TEST_CASE("a tree of some entries hides the others and keeps the offsets", "[tree]") {
  const auto manifest = shared(
      folder_of({file("a", 1), file("b/c", 2), file("b/d/e", 4), file("f/g", 8), file("h", 16)}));
  for (unsigned mask = 1; mask < 32; ++mask) {
    CAPTURE(mask);
    std::vector<bool> shown(manifest->entries.size());
    for (std::size_t i = 0; i < shown.size(); ++i) shown[i] = (mask >> i & 1) != 0;
    const Tree tree(manifest, shown);
    std::map<std::string, Node> found;
    walk(tree, kRoot, "", found);
    CHECK(tree.total_bytes() == mask);
    CHECK(found.contains("b") == (shown[1] || shown[2]));
    CHECK(found.contains("f") == shown[3]);
    for (std::size_t i = 0; i < shown.size(); ++i) {
      const Entry& entry = manifest->entries[i];
      REQUIRE(found.contains(entry.path) == shown[i]);
      if (shown[i]) CHECK(tree.look(found[entry.path])->first_byte == entry.size_bytes - 1);
    }
  }
}
