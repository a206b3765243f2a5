// The metadata of an archive: its one encoding, its limits, and what is derived from it.
#include "content/archive.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <set>

#include "base/random.h"
#include "content/private_entries.h"
#include "tests/content/support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

Manifest archived(Manifest manifest) {
  Archive archive;
  archive.folders.assign(parent_folders(manifest, true).size(), Metadata{0755});
  for (const Entry& entry : manifest.entries) {
    archive.first_names.push_back(static_cast<std::uint32_t>(archive.entries.size()));
    archive.entries.push_back({entry.kind == Entry::Kind::kSymlink ? 0777U
                               : entry.kind == Entry::Kind::kFile  ? 0644U
                                                                   : 0755U});
  }
  manifest.archive = std::move(archive);
  return manifest;
}

// Numbers of every encoded length.
std::uint64_t any_number(Random& random) { return random.next() >> random.below(64); }

Metadata any_metadata(Random& random, Entry::Kind kind) {
  const auto owner = [&] { return static_cast<std::uint32_t>(any_number(random) % UINT32_MAX); };
  Metadata metadata{static_cast<std::uint32_t>(random.below(010000)), owner(), owner(),
                    static_cast<std::uint32_t>(any_number(random) % 1'000'000'000),
                    static_cast<std::int64_t>(any_number(random))};
  if (kind == Entry::Kind::kFile) metadata.mode &= ~0100U;
  if (kind == Entry::Kind::kExecutable) metadata.mode |= 0100;
  if (kind == Entry::Kind::kSymlink) metadata.mode = 0777;
  if (random.chance(0.7)) metadata.mode |= 0005;
  for (const char* name : {"security.capability", "system.posix_acl_access", "user.a", "user.\xff"})
    if (kind != Entry::Kind::kSymlink && random.chance(0.15))
      metadata.xattrs.push_back({name, std::string(random.below(140), '\0')});
  return metadata;
}

// "a.b" and "a-" sort between "a" and "a/x".
Manifest any_archive(Random& random) {
  std::set<std::string> paths;
  for (auto count = random.below(12); count > 0; --count) {
    std::string path;
    for (auto depth = random.below(4); depth > 0; --depth)
      path += std::vector{"a/", "a.b/", "a-/", "ab/"}[random.below(4)];
    paths.insert(path + std::vector{"0", "a+", "z"}[random.below(3)]);
  }
  std::vector<Entry> entries;
  entries.reserve(paths.size());
  for (const std::string& path : paths)
    entries.push_back(std::vector{file(path, 7), executable(path, 7), empty_folder(path),
                                  symlink_to(path, "x")}[random.below(4)]);
  Manifest manifest = archived(random.chance(0.1) ? single_file("f", 7) : folder_of(entries));
  Archive& archive = *manifest.archive;
  for (Metadata& folder : archive.folders) folder = any_metadata(random, Entry::Kind::kEmptyFolder);
  for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    const std::uint32_t first = archive.first_names[random.below(i + 1)];
    const bool links = first < i && entry.is_file() && manifest.entries[first].kind == entry.kind;
    archive.entries[i] = links ? archive.entries[first] : any_metadata(random, entry.kind);
    if (links) archive.first_names[i] = first;
  }
  return manifest;
}

std::vector<std::string> folders_above(const std::string& path) {
  std::vector<std::string> folders{""};
  for (std::size_t i = 0; i < path.size(); ++i)
    if (path[i] == '/') folders.push_back(path.substr(0, i));
  return folders;
}

// The error for a small archive after `change`; empty if it is still valid.
std::string problem_after(const std::function<void(Archive&)>& change) {
  Manifest manifest = archived(folder_of({file("a", 1), file("b", 1), file("c", 1), file("d/e", 2),
                                          empty_folder("f"), symlink_to("g", "a")}));
  change(*manifest.archive);
  const Status valid = validate_manifest(manifest);
  if (!valid) return valid.error().message;
  CHECK(*decode_manifest(encode_manifest(manifest)) == manifest);
  return "";
}

}  // namespace

TEST_CASE("an archive is encoded as the protocol says") {
  Manifest manifest = archived(folder_of({file("a", 1), file("b", 1)}));
  Archive& archive = *manifest.archive;
  archive.folders[0] = {0700, 1, 2, 3, -1};
  archive.entries[0] = archive.entries[1] = {0, 300, 0, 0, 5, {{"user.k", "v"}}};
  archive.first_names[1] = 0;
  const std::string root = "\xc0\x03\x01\x02" + std::string(9, '\xff') + std::string("\1\3\0", 3);
  const std::string each("\0\xac\x02\0\5\0\1\6user.k\1v", 16);
  CHECK(text_of(encode_archive(archive)) == root + '\0' + each + '\1' + each);
  CHECK(version_of(manifest) == 3);
}

TEST_CASE("random archives survive a round trip, and a mutation is refused or canonical") {
  Random random(1);
  std::size_t accepted = 0, refused = 0;
  for (int round = 0; round < 300; ++round) {
    const Manifest manifest = any_archive(random);
    const Bytes encoded = encode_manifest(manifest);
    REQUIRE(encoded_manifest_bytes(manifest) == encoded.size());
    REQUIRE(*decode_manifest(encoded) == manifest);
    for (int mutation = 0; mutation < 40; ++mutation) {
      Bytes bytes = encoded;
      const auto at = bytes.begin() + static_cast<std::ptrdiff_t>(random.below(bytes.size()));
      if (random.chance(0.8))
        *at ^= static_cast<std::uint8_t>(1U << random.below(8));
      else
        random.chance(0.5) ? bytes.erase(at) : bytes.insert(at, 0x80);
      const auto decoded = decode_manifest(bytes);
      ++(decoded ? accepted : refused);
      if (decoded) REQUIRE((encode_manifest(*decoded) == bytes && *decoded != manifest));
    }
  }
  CHECK(accepted > 1000);
  CHECK(refused > 1000);
}

TEST_CASE("a padded number, a cut and a trailing byte in an archive are refused") {
  const Manifest manifest = archived(single_file("f", 0));
  const Bytes metadata = encode_archive(*manifest.archive);
  const auto is_accepted = [&](const Bytes& other) {
    Bytes bytes = encode_manifest(manifest);
    auto at = std::search(bytes.begin(), bytes.end(), metadata.begin(), metadata.end());
    *(at - 1) = static_cast<std::uint8_t>(other.size());
    at = bytes.erase(at, at + static_cast<std::ptrdiff_t>(metadata.size()));
    bytes.insert(at, other.begin(), other.end());
    return decode_manifest(bytes).has_value();
  };
  CHECK(is_accepted(metadata));
  Bytes longer = metadata;
  longer.push_back(0);
  CHECK_FALSE(is_accepted(longer));
  longer[longer.size() - 2] = 0x80;
  CHECK_FALSE(is_accepted(longer));
  CHECK_FALSE(is_accepted({metadata.begin(), metadata.end() - 1}));
}

TEST_CASE("parent folders and private entries agree with their definitions") {
  Random random(2);
  for (int round = 0; round < 1000; ++round) {
    const Manifest manifest = any_archive(random);
    const bool is_folder = manifest.root == Manifest::Root::kFolder;
    std::vector<std::string> folders(is_folder ? 1 : 0);
    std::vector<bool> is_private;
    for (std::size_t i = 0; i < manifest.entries.size(); ++i) {
      is_private.push_back((manifest.archive->entries[i].mode & 0004) == 0);
      if (!is_folder) continue;
      for (const std::string& folder : folders_above(manifest.entries[i].path)) {
        const auto index = static_cast<std::size_t>(
            std::find(folders.begin(), folders.end(), folder) - folders.begin());
        if (index == folders.size()) folders.push_back(folder);
        if ((manifest.archive->folders.at(index).mode & 0001) == 0) is_private.back() = true;
      }
    }
    const std::vector<std::string_view> found = parent_folders(manifest);
    REQUIRE(std::vector<std::string>(found.begin(), found.end()) == folders);
    REQUIRE(private_entries(manifest) == is_private);
  }
  CHECK(private_entries(folder_of({file("a", 1)})) == std::vector{false});
}

TEST_CASE("invalid metadata is refused by name") {
  using Catch::Contains;
  const auto with = [](const Metadata& metadata) {
    return problem_after([&](Archive& archive) { archive.folders[1] = metadata; });
  };
  CHECK(with({07777, UINT32_MAX - 1, UINT32_MAX - 1, 999'999'999, INT64_MIN}).empty());
  CHECK_THAT(with({010000}), Contains("'d' has an invalid mode"));
  CHECK_THAT(with({0, UINT32_MAX}), Contains("invalid owner"));
  CHECK_THAT(with({0, 0, UINT32_MAX}), Contains("invalid owner"));
  CHECK_THAT(with({0, 0, 0, 1'000'000'000}), Contains("invalid time"));
  const std::string name = "user." + std::string(kMaxXattrNameBytes - 5, 'n');
  const std::string value(kMaxXattrValueBytes, 'v');
  CHECK(with({0, 0, 0, 0, 0, {{name, value}}}).empty());
  for (const Xattr& bad : std::vector<Xattr>{{name + "n", ""},
                                             {name, value + "v"},
                                             {"user.", ""},
                                             {"system.other", ""},
                                             {std::string("user.a\0b", 8), ""}})
    CHECK_THAT(with({0, 0, 0, 0, 0, {bad}}), Contains("invalid extended attribute"));
  for (const char* second : {"user.a", "user.b"})
    CHECK_THAT(with({0, 0, 0, 0, 0, {{"user.b", ""}, {second, ""}}}), Contains("unsorted"));
  CHECK_THAT(problem_after([](Archive& a) { a.entries[5].mode = 0755; }), Contains("symlink"));
  CHECK_THAT(problem_after([](Archive& a) { a.entries[0].mode = 0744; }), Contains("executable"));
  CHECK_THAT(problem_after([](Archive& a) { a.folders.pop_back(); }), Contains("does not match"));
}

TEST_CASE("a hard link names an earlier first name of an equal file") {
  const auto linked = [](const std::vector<std::uint32_t>& first_names) {
    return problem_after([&](Archive& archive) { archive.first_names = first_names; });
  };
  CHECK(linked({0, 0, 0, 3, 4, 5}).empty());
  for (const auto& bad : std::vector<std::vector<std::uint32_t>>{{1, 1, 2, 3, 4, 5},
                                                                 {0, 0, 1, 3, 4, 5},
                                                                 {0, 1, 2, 0, 4, 5},
                                                                 {0, 1, 2, 3, 0, 5},
                                                                 {0, 1, 2, 3, 4, 99}})
    CHECK_THAT(linked(bad), Catch::Contains("invalid hard link"));
  CHECK_THAT(problem_after([](Archive& archive) {
               archive.first_names[1] = 0;
               archive.entries[1].uid = 1;
             }),
             Catch::Contains("invalid hard link"));
}

TEST_CASE("an archive has at most kMaxArchiveFolders folders") {
  std::string chain;
  for (int i = 0; i < 99; ++i) chain += "/d";
  // With the root, one too many.
  std::vector<Entry> entries;
  for (std::size_t i = 0; i < kMaxArchiveFolders / 100; ++i)
    entries.push_back(file(std::to_string(100'000 + i) + chain + "/f", 0));
  Manifest over = folder_of(entries);
  over.archive.emplace();
  CHECK(validate_archive(over).error().code == ErrorCode::kLimit);
  CHECK(decode_archive({}, over).error().code == ErrorCode::kLimit);
  entries.back().path.resize(entries.back().path.size() - 2);
  CHECK(decode_archive({}, folder_of(entries)).error().code == ErrorCode::kMalformed);
}

TEST_CASE("an archive has at most kMaxXattrs extended attributes") {
  Manifest manifest = archived(folder_of({file("a", 0)}));
  std::vector<Xattr>& xattrs = manifest.archive->folders[0].xattrs;
  xattrs.reserve(kMaxXattrs);
  for (std::size_t i = 0; i < kMaxXattrs; ++i)
    xattrs.push_back({"user." + std::to_string(10'000'000 + i), ""});
  CHECK(validate_archive(manifest).has_value());
  manifest.archive->entries[0].xattrs = {{"user.a", ""}};
  CHECK(validate_archive(manifest).error().code == ErrorCode::kLimit);
}
