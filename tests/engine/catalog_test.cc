#include "engine/cache/catalog.h"

#include <sys/stat.h>

#include <catch2/catch.hpp>
#include <fstream>

#include "crypto/digest.h"
#include "engine/cache/cache.h"
#include "storage/scan/scan.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
using namespace p2p::engine;

namespace {

namespace fs = std::filesystem;

void write(const fs::path& path, const std::string& text) {
  fs::create_directories(path.parent_path());
  std::ofstream(path) << text;
}

// A content that lies in the catalog as if it had been fetched.
struct Stored {
  explicit Stored(const Catalog& catalog, const fs::path& folder, const std::string& text) {
    write(folder / "source" / "a", text);
    write(folder / "source" / "b" / "tool", "run me");
    chmod((folder / "source" / "b" / "tool").c_str(), 0755);
    auto scan = scan_path(folder / "source", {});
    REQUIRE(scan.has_value());
    manifest = scan->manifest;
    encoded = encode_manifest(*manifest);
    record.content = content_id_of(encoded);
    record.state = EntryRecord::State::kComplete;
    record.psk = Secret::random();
    record.bytes = manifest->layout().total_bytes;
    REQUIRE(catalog.save(record).has_value());
    REQUIRE(catalog.save_manifest(record.content, encoded).has_value());
    fs::copy(folder / "source", catalog.data_of(record), fs::copy_options::recursive);
    REQUIRE(catalog.seal(record, manifest).has_value());
  }
  Bytes read(const Catalog& catalog) const {
    auto files = catalog.open_files(record, manifest);
    REQUIRE(files.has_value());
    Bytes bytes(manifest->layout().length_of(0));
    return (*files)->read(0, 0, bytes) ? bytes : Bytes();
  }
  std::shared_ptr<const Manifest> manifest;
  Bytes encoded;
  EntryRecord record;
};

}  // namespace

TEST_CASE(
    "what a catalog holds is there again when it is opened anew, and is read without a hash") {
  const p2p::test::TempFolder folder;
  std::optional<Stored> stored;
  {
    const auto catalog = Catalog::open(folder.path() / "store");
    REQUIRE(catalog.has_value());
    stored.emplace(*catalog, folder.path(), "some text");
  }
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const auto all = catalog->load().value();
  REQUIRE(all.size() == 1);
  CHECK_FALSE(all[0].problem.has_value());
  CHECK(encode_record(all[0].record) == encode_record(stored->record));
  const auto held = catalog->load_manifest({stored->record.content});
  REQUIRE(held.has_value());
  CHECK(held->encoded_manifest == stored->encoded);
  CHECK(stored->read(*catalog).size() == stored->record.bytes);
}

TEST_CASE("the files of a store are read-only, and may be run where the content says so") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  struct stat status {};
  REQUIRE(stat((catalog->data_of(stored.record) / "a").c_str(), &status) == 0);
  CHECK((status.st_mode & 0777) == 0444);
  REQUIRE(stat((catalog->data_of(stored.record) / "b/tool").c_str(), &status) == 0);
  CHECK((status.st_mode & 0777) == 0555);
}

TEST_CASE("a stored file that was changed since is not read") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const fs::path file = catalog->data_of(stored.record) / "a";
  chmod(file.c_str(), 0644);
  write(file, "tex!");
  CHECK(stored.read(*catalog).empty());
}

TEST_CASE("a second agent does not get the same store") {
  const p2p::test::TempFolder folder;
  const auto first = Catalog::open(folder.path() / "store");
  REQUIRE(first.has_value());
  const auto second = Catalog::open(folder.path() / "store");
  REQUIRE_FALSE(second.has_value());
  CHECK(second.error().code == ErrorCode::kExists);
}

TEST_CASE("a record that is damaged, of another version or lost leaves its content in sight") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const ContentId id = stored.record.content;
  const fs::path contents = folder.path() / "store/contents",
                 record = contents / id.hex() / "holding";
  write(contents / "not-an-id" / "holding", "{}");
  for (const std::string text :
       {"{\"version\": 1", "{\"version\": 2, \"pinned\": false}", "[]", ""}) {
    INFO(text);
    write(record, text);
    const auto all = catalog->load().value();
    REQUIRE(all.size() == 1);
    CHECK(all[0].problem.has_value());
    CHECK(all[0].record.content == id);
    CHECK(all[0].record.name == "source");
    CHECK(all[0].record.bytes == stored.record.bytes);
    CHECK(all[0].record.is_pinned() == (text.find("pinned") == text.npos));
    CHECK(fs::exists(record));
  }
  fs::remove(record);
  CHECK(catalog->load().value().size() == 1);
}

TEST_CASE("a folder with neither record nor data, as a death leaves it, is removed") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const fs::path place = folder.path() / "store/contents" / stored.record.content.hex();
  fs::remove(place / "holding");
  fs::remove_all(place / "data");
  CHECK(catalog->load().value().empty());
  CHECK_FALSE(fs::exists(place));
}

TEST_CASE(
    "what was sealed just before its agent died is known to be complete, and what changed not") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  EntryRecord before = stored.record;
  before.state = EntryRecord::State::kWanted;
  CHECK(catalog->look(before).files != nullptr);
  const fs::path file = catalog->data_of(before) / "a";
  chmod(file.c_str(), 0644);
  write(file, "other");
  const Found found = catalog->look(before);
  CHECK(found.files == nullptr);
  CHECK(found.has_data);
}

TEST_CASE("a damaged manifest is refused, and without the record of its files they are hashed") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const fs::path place = folder.path() / "store/contents" / stored.record.content.hex();
  fs::resize_file(place / "files", fs::file_size(place / "files") - 1);
  CHECK(stored.read(*catalog).size() == stored.record.bytes);
  const fs::path file = catalog->data_of(stored.record) / "a";
  chmod(file.c_str(), 0644);
  write(file, "tex!");
  CHECK(stored.read(*catalog).empty());
  fs::resize_file(place / "manifest", fs::file_size(place / "manifest") - 1);
  CHECK_FALSE(catalog->load_manifest({stored.record.content}).has_value());
}

TEST_CASE(
    "what is removed is gone at once, also twice, and its space when the removed are emptied") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  for (int i = 0; i < 2; ++i) {
    REQUIRE(catalog->save(stored.record).has_value());
    REQUIRE(catalog->remove(stored.record.content).has_value());
    CHECK(catalog->load().value().empty());
  }
  CHECK(catalog->remove(stored.record.content).has_value());  // nothing there
  CHECK_FALSE(fs::is_empty(folder.path() / "store/removed"));
  REQUIRE(catalog->empty_removed().has_value());
  CHECK(fs::is_empty(folder.path() / "store/removed"));
}

TEST_CASE("damaged data is set aside, in place of what was, and removed alone") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const ContentId id = stored.record.content;
  const fs::path data = catalog->data_of(stored.record), damaged = catalog->damaged_of(id);
  CHECK(catalog->set_aside_damaged(id).has_value());
  CHECK_FALSE(fs::exists(data));
  CHECK(fs::exists(damaged / "b" / "tool"));
  CHECK(catalog->set_aside_damaged(id).has_value());  // there is no data any more
  CHECK(fs::exists(damaged / "b" / "tool"));
  write(data / "c", "other");
  CHECK(catalog->set_aside_damaged(id).has_value());
  CHECK_FALSE(fs::exists(damaged / "b"));
  write(data / "d", "another");
  CHECK(catalog->set_aside_damaged(id).has_value());
  CHECK(fs::exists(damaged / "d"));
  CHECK_FALSE(fs::exists(damaged / "c"));
  CHECK(catalog->remove_damaged(id).has_value());
  CHECK_FALSE(fs::exists(damaged));
  CHECK(catalog->load_manifest({id}).has_value());
  CHECK(catalog->empty_removed().has_value());
}

TEST_CASE("what was changed while it was checked is not sealed") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const auto files =
      FileSet::open(stored.manifest, catalog->data_of(stored.record), FileSet::Mode::kRead);
  REQUIRE(files.has_value());
  const auto before = (*files)->take_stamps();
  REQUIRE(before.has_value());
  CHECK(catalog->seal(stored.record, stored.manifest, *before).has_value());
  const fs::path file = catalog->data_of(stored.record) / "a";
  fs::last_write_time(file, fs::last_write_time(file) + std::chrono::seconds(1));
  const auto sealed = catalog->seal(stored.record, stored.manifest, *before);
  REQUIRE_FALSE(sealed.has_value());
  CHECK(sealed.error().code == ErrorCode::kCorrupt);
}

TEST_CASE("a content is closed to other users until its record shows that it is open") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const auto mode_of = [](const fs::path& path) {
    return static_cast<unsigned>(fs::status(path).permissions()) & 0777;
  };
  const bool is_private = GENERATE(false, true);
  Manifest manifest = *Stored(*catalog, folder.path(), "text").manifest;
  manifest.archive = {{{0644}, {04755}}, {0, 1}, {{0755}, {is_private ? 0750U : 0755U}}};
  const Bytes encoded = encode_manifest(manifest);
  EntryRecord record;
  record.content = content_id_of(encoded);
  const fs::path data = catalog->data_of(record), place = data.parent_path();

  REQUIRE(catalog->make_place(record.content).has_value());
  CHECK(mode_of(place) == 0700);
  REQUIRE(catalog->save_manifest(record.content, encoded).has_value());
  CHECK(mode_of(place) == 0700);
  record.exposure = is_private ? Exposure::kRestricted : Exposure::kOpen;
  REQUIRE(catalog->save(record).has_value());
  CHECK(mode_of(place) == (is_private ? 0700 : 0755));
  fs::copy(folder.path() / "source", data, fs::copy_options::recursive);
  REQUIRE(catalog->seal(record, std::make_shared<const Manifest>(manifest)).has_value());
  CHECK(mode_of(data / "a") == 0444);
  CHECK(fs::status(data / "b/tool").permissions() == fs::perms(is_private ? 0500 : 0555));
}

TEST_CASE("what is sealed has its manifest on the disk, or is not sealed") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), "text");
  const fs::path manifest = catalog->manifest_path(stored.record.content);
  fs::remove(manifest);
  REQUIRE(catalog->seal(stored.record, stored.manifest).has_value());
  CHECK(catalog->load_manifest({stored.record.content}).has_value());
  fs::remove(manifest);
  write(manifest / "in-the-way", "");
  CHECK_FALSE(catalog->seal(stored.record, stored.manifest).has_value());
}

TEST_CASE(
    "emptying what was removed tells how much space each file gives back, and links give none") {
  const p2p::test::TempFolder folder;
  const auto catalog = Catalog::open(folder.path() / "store");
  REQUIRE(catalog.has_value());
  const Stored stored(*catalog, folder.path(), std::string(200'000, 'x'));
  fs::create_hard_link(catalog->data_of(stored.record) / "b/tool", folder.path() / "copy");
  REQUIRE(catalog->remove_data(stored.record.content).has_value());
  std::vector<std::uint64_t> freed;
  REQUIRE(catalog->empty_removed([&](std::uint64_t bytes) { freed.push_back(bytes); }).has_value());
  REQUIRE(freed.size() == 1);
  CHECK(freed[0] >= 200'000);
}

TEST_CASE("pending bytes are those that removals have not freed yet, and 0 when all have ended") {
  PendingRemovals removals;
  const auto pending = [&] { return removals.totals().expected - removals.totals().freed; };
  removals.begin(100);
  removals.begin(50);
  removals.freed(30);
  CHECK(pending() == 120);
  removals.end();
  CHECK(pending() == 120);
  removals.freed(1000);
  CHECK(pending() == 0);
  removals.begin(7);
  removals.end();
  removals.end();
  CHECK(pending() == 0);
}
