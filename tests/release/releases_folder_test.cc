#include "release/releases_folder.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <fstream>

#include "base/random.h"
#include "os/remove_tree.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
namespace fs = std::filesystem;

namespace {

using Ids = std::vector<ContentId>;

ContentId id(std::uint64_t number) { return ContentId{{static_cast<std::uint8_t>(number)}}; }

struct LockedFolder {
  void install(const ContentId& content, std::size_t keep = 3) {
    fs::create_directories(folder.path_of(content));
    REQUIRE(folder.switch_to(content, keep, false));
  }
  void prune() {
    const auto obsolete = folder.obsolete().value();
    for (const ContentId& content : obsolete) {
      const auto paths = folder.retire(content).value();
      for (const fs::path& path : paths) REQUIRE(remove_tree(path));
    }
  }

  test::TempFolder temp;
  release::ReleasesFolder folder{temp.path()};
  Fd lock = folder.lock().value();
};

}  // namespace

TEST_CASE("random releases, rollbacks and interrupted switches match a model") {
  Random random(GENERATE(1u, 2u, 3u));
  LockedFolder host;
  Ids model = {id(0)};
  host.install(id(0));
  for (int i = 0; i < 200; ++i) {
    const ContentId content = id(random.next() % 6);
    if (random.chance(0.2)) {
      // A crash after the history was written, and a line of garbage.
      fs::create_directories(host.folder.path_of(content));
      std::ofstream(host.temp / "history", std::ios::app) << content.hex() << "\n"
                                                          << random.next() << "\n";
    } else if (random.chance(0.3)) {
      REQUIRE(host.folder.roll_back(false).has_value() == (model.size() > 1));
      if (model.size() > 1) model.pop_back();
    } else {
      const std::size_t keep = 1 + random.next() % 4;
      std::erase(model, content);
      model.push_back(content);
      while (model.size() > keep) model.erase(model.begin());
      host.install(content, keep);
      host.prune();
      REQUIRE(std::distance(fs::directory_iterator(host.temp / "releases"), {}) ==
              std::ssize(model));
    }
    REQUIRE(host.folder.current() == model.back());
    REQUIRE(host.folder.kept().value() == model);
  }
}

TEST_CASE("a release whose removal was interrupted is gone, and is cleaned up later") {
  LockedFolder host;
  host.install(id(1));
  host.install(id(2), 1);
  REQUIRE(host.folder.retire(id(1)));
  CHECK_FALSE(host.folder.has(id(1)));
  CHECK(host.folder.obsolete().value().contains(id(1)));
  host.prune();
  CHECK(host.folder.obsolete().value().empty());
}

TEST_CASE("a history over the limit is an error, and makes no release obsolete") {
  LockedFolder host;
  host.install(id(1));
  host.install(id(2));
  fs::resize_file(host.temp / "history", release::kMaxHistoryBytes + 1);
  CHECK_FALSE(host.folder.obsolete());
  CHECK_FALSE(host.folder.switch_to(id(1), 3, false));
  CHECK(host.folder.current() == id(2));
}
