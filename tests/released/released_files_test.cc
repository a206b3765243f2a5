// Each kind of file that a released version keeps on disk is read whole by this one. README.md says
// where they come from; the tests in tests/e2e/upgrade run programs on them.
#include <algorithm>
#include <catch2/catch.hpp>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <optional>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "content/invite.h"
#include "content/private_entries.h"
#include "crypto/digest.h"
#include "crypto/keyring.h"
#include "engine/cache/catalog.h"
#include "release/path_record.h"
#include "storage/download/journal.h"
#include "storage/records/hash_cache.h"
#include "tests/support/temp_folder.h"
#include "tracker/store_record.h"

using namespace p2p;
using namespace p2p::test;

namespace {

namespace fs = std::filesystem;

constexpr std::uint64_t kUnfinishedBytes = 1'200'000;  // as contents.py has it

std::string read_file(const fs::path& path) {
  std::ifstream file(path, std::ios::binary);
  REQUIRE(file.good());
  return {std::istreambuf_iterator<char>(file), {}};
}

template <typename IdType>
IdType id_of(const std::string& hex) {
  const auto id = IdType::from_bytes(bytes_of(absl::HexStringToBytes(hex)));
  REQUIRE(id.has_value());
  return *id;
}

// The unpacked archive of each release from the commit `since` on; by default, of all.
std::vector<fs::path> stored(const std::optional<std::string>& since = std::nullopt) {
  const std::vector<std::string> commits = absl::StrSplit(P2P_RELEASES, ',');
  std::vector<fs::path> folders;
  for (auto commit = since ? std::ranges::find(commits, *since) : commits.begin();
       commit != commits.end(); ++commit)
    folders.push_back(fs::path(P2P_STORED) / *commit);
  REQUIRE_FALSE(folders.empty());
  return folders;
}

// The records of a store's contents, by name.
std::map<std::string, engine::EntryRecord> records_of(const fs::path& store) {
  std::map<std::string, engine::EntryRecord> found;
  for (const auto& entry : fs::directory_iterator(store / "contents")) {
    const auto id = id_of<ContentId>(entry.path().filename().string());
    const auto record = engine::decode_record(read_file(entry.path() / "holding"), id);
    REQUIRE(record.has_value());
    found.emplace(record->name, *record);
  }
  return found;
}

}  // namespace

TEST_CASE("a store's records, manifests and hashes are read") {
  using State = engine::EntryRecord::State;
  for (const fs::path& folder : stored()) {
    CAPTURE(folder);
    const TempFolder copy;
    fs::copy(folder / "store", copy.path() / "store",
             fs::copy_options::recursive | fs::copy_options::copy_symlinks);
    const auto catalog = engine::Catalog::open(copy.path() / "store");
    REQUIRE(catalog.has_value());
    const auto contents = records_of(folder / "store");
    REQUIRE(contents.size() == 3);
    CHECK(contents.at("tree").is_pinned());
    CHECK_FALSE(contents.at("small.txt").is_pinned());
    CHECK(contents.at("unfinished.txt").state == State::kWanted);
    for (const auto& [name, record] : contents) {
      CAPTURE(name);
      CHECK(record.has_link_secret);
      CHECK(record.seeders.size() == 1);
      CHECK(record.added > 0);
      const auto held = catalog->load_manifest({record.content});
      REQUIRE(held.has_value());
      CHECK(held->manifest->name == name);
      if (record.state != State::kComplete) continue;
      const auto hashes = catalog->load_hashes(record.content);
      REQUIRE(hashes.has_value());
      CHECK(hashes->chunk_hashes == held->manifest->chunk_hashes);
      CHECK(hashes->files.front().stamp().mtime_ns > 0);
    }
  }
}

TEST_CASE("the file indexes of stores since 0.3.0 are read") {
  const fs::path store = GENERATE(from_range(stored("6581126"))) / "cluster-store";
  CAPTURE(store);
  const TempFolder copy;
  fs::copy(store, copy.path() / "store", fs::copy_options::recursive);
  const auto catalog = engine::Catalog::open(copy.path() / "store");
  REQUIRE(catalog.has_value());
  const auto contents = records_of(store);
  REQUIRE(contents.size() == 2);
  for (const auto& [name, record] : contents) {
    CAPTURE(name);
    const auto index = catalog->load_index(record);
    REQUIRE(index != nullptr);
    std::uint64_t bytes = 0;
    for (const IndexedFile& file : *index) bytes += file.bytes;
    CHECK(bytes == record.bytes);
  }
}

TEST_CASE("the unsigned proofs of 0.5.0 are read, and signed for a peer") {
  const fs::path entry = fs::directory_iterator(fs::path(P2P_STORED) / "2c84110/unsigned")->path();
  const auto content = id_of<ContentId>(entry.filename().string());
  const auto manifest = decode_manifest(bytes_of(read_file(entry / "manifest")));
  REQUIRE(manifest.has_value());
  const std::vector<Digest>& hashes = manifest->chunk_hashes;

  const auto proofs = ChunkProofs::decode(bytes_of(read_file(entry / "proofs")), content, hashes);
  REQUIRE(proofs.has_value());
  CHECK_FALSE((*proofs)->find(0)->proof.is_signed());

  ChunkProofs peer(content, static_cast<ChunkIndex>(hashes.size()));
  CHECK(peer.accept(0, hashes[0], *(*proofs)->proof_of(0)));
}

TEST_CASE("a manifest of version 5 is read, and has the same encoding") {
  const fs::path store = GENERATE(from_range(stored("7a118de"))) / "project-store";
  CAPTURE(store);
  const std::string encoded =
      read_file(fs::directory_iterator(store / "contents")->path() / "manifest");
  const auto manifest = decode_manifest(bytes_of(encoded));
  REQUIRE(manifest.has_value());
  CHECK(version_of(*manifest) == 5);
  CHECK(std::ranges::equal(encode_manifest(*manifest), bytes_of(encoded)));

  constexpr Audience kOwner = Audience::kOwner;
  CHECK(marks_below_top(*manifest) == std::map<std::string_view, Audience>{{".env", kOwner},
                                                                           {"keys", kOwner},
                                                                           {"keys/host", kOwner}});
  CHECK(manifest->private_folders.size() == 1);
  CHECK(manifest->entries.size() == 3);
  CHECK(manifest->excludes == std::vector<std::string>{"*.log"});
}

TEST_CASE("the keys that 0.9.0 added to a cache entry are read") {
  const fs::path folder = GENERATE(from_range(stored("7a118de")));
  CAPTURE(folder);
  const auto seeded = records_of(folder / "seeding-store");
  CHECK(std::get<engine::SeededPath>(seeded.at("project").kind).tree ==
        TreeOptions{.excludes = {"*.log"},
                    .cuts_at_files = true,
                    .private_entries = PrivateEntries::kKeep,
                    .records_excludes = true});

  const auto parts = records_of(folder / "leftover-store");
  CHECK(parts.at("unfinished.txt").is_leftover);
  CHECK_FALSE(parts.at("dataset-1").is_leftover);

  const auto running = records_of(folder / "running-store");
  REQUIRE(running.size() > 1);
  for (const auto& [name, record] : running) CHECK((record.runs_until > 0) == (name != "tree"));
}

TEST_CASE("the path record of a release of 0.9.0 names the file that its hook has edited") {
  const release::ReleasesFolder folder(fs::path(P2P_STORED) / "hosts/7a118de/rendered");
  const auto id = id_of<ContentId>(fs::read_symlink(folder.path() / "current").filename().string());
  const auto manifest = decode_manifest(bytes_of(read_file(folder.manifest_of(id))));
  REQUIRE(manifest.has_value());
  const auto tree = release::ReleaseTree::open(folder, id, *manifest);
  REQUIRE(tree.has_value());
  const auto loaded = release::PathRecord::load(folder, id, *tree);
  REQUIRE((loaded.has_value() && loaded->has_value()));

  const release::PathRecord& record = **loaded;
  CHECK(record.knows_all_hooks);
  CHECK_FALSE(record.running);
  std::map<std::string, release::PathRecord::Path> paths;
  for (std::size_t i = 0; i < record.paths.size(); ++i)
    paths[tree->paths[i].name] = record.paths[i];
  CHECK(paths.at("server").hooks.empty());
  CHECK(paths.at("log").last.target == "../../shared/log");

  // RENDER of contents.py.
  const Digest hook = release::hook_id(
      "sed -i 's/$/ and rendered/' rendered/current/config/.env && test ! -e rendered/broken && "
      "cat rendered/current/version >>rendered/restarts");
  const release::PathRecord::Path& edited = paths.at("config/.env");
  CHECK(edited.hooks == std::vector{hook});
  CHECK(edited.is_published);
  CHECK(edited.original.kind == release::PathKind::kFile);
}

TEST_CASE("the journal of an unfinished fetch is read") {
  for (const fs::path& folder : stored()) {
    CAPTURE(folder);
    const fs::path partial = folder / ".unfinished.txt.p2p-partial";
    const auto content = id_of<ContentId>(read_file(partial / "content"));
    constexpr ChunkIndex kChunks = (kUnfinishedBytes + kMinChunkBytes - 1) / kMinChunkBytes;
    const auto verified =
        decode_journal(bytes_of(read_file(partial / "journal")), content, kChunks);
    REQUIRE(verified.has_value());
    CHECK_FALSE(verified->none());
    CHECK_FALSE(verified->all());
  }
}

TEST_CASE("the hashes of what was seeded are read") {
  for (const fs::path& folder : stored()) {
    CAPTURE(folder);
    const fs::path hashes = folder / "state/p2p/hashes";
    const auto file = fs::directory_iterator(hashes)->path();
    const auto record =
        decode_hash_record(bytes_of(read_file(file)), id_of<Digest>(file.stem().string()));
    REQUIRE(record.has_value());
    REQUIRE(record->files.size() == 1);
    CHECK(record->files[0].size_bytes() == kUnfinishedBytes);
    CHECK(record->chunk_bytes == kMinChunkBytes);
  }
}

TEST_CASE("a key file is read") {
  for (const fs::path& folder : stored()) {
    CAPTURE(folder);
    const auto keys = Keyring::parse(read_file(folder / "cluster.key"));
    REQUIRE(keys.has_value());
    CHECK(keys->size() == 2);
  }
}

TEST_CASE("an expiring invite of 0.5.0 is read, and matches its cluster key") {
  const fs::path folder = fs::path(P2P_STORED) / "2c84110/operators";
  const auto keys = Keyring::parse(read_file(folder / "cluster.key"));
  const auto invite = Invite::parse(read_file(folder / "expiring-invite"));
  REQUIRE(keys.has_value());
  REQUIRE(invite.has_value());

  CHECK(invite->expires);
  CHECK(invite->is_for((*keys)[0]));
}

TEST_CASE("a record that a tracker wrote into a shared store is read") {
  for (const fs::path& folder : stored()) {
    CAPTURE(folder);
    const auto message =
        tracker::decode_store_message(bytes_of(read_file(folder / "redis-record")));
    REQUIRE(message.has_value());
    const auto& record = std::get<tracker::StoreRecord>(*message);
    CHECK("p2p:swarm:" + record.swarm.hex() == read_file(folder / "redis-key"));
    CHECK(record.peer.complete);
    CHECK(record.peer.endpoint.address.is_loopback());
  }
}
