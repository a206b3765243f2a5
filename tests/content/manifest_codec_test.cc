// The bytes of a manifest: one encoding each, and nothing else is read.
#include <algorithm>
#include <catch2/catch.hpp>
#include <functional>
#include <set>

#include "base/random.h"
#include "content/file_cuts.h"
#include "content/group_marks.h"
#include "content/manifest.h"
#include "content/name_pattern.h"
#include "content/private_entries.h"
#include "tests/base/msgpack_writer.h"
#include "tests/content/support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

using enum Audience;
using Marks = std::map<std::string_view, Audience>;
using Write = std::function<void(MsgpackWriter&)>;

Write number(std::uint64_t value) {
  return [=](MsgpackWriter& writer) { writer.pack(value); };
}
Write negative(std::int64_t value) {
  return [=](MsgpackWriter& writer) { writer.pack(value); };
}
Write text(std::string value) {
  return [=](MsgpackWriter& writer) { write_str(writer, value); };
}
Write binary(Bytes value) {
  return [=](MsgpackWriter& writer) { write_bin(writer, value); };
}
Write nil() {
  return [](MsgpackWriter& writer) { writer.pack_nil(); };
}
Write raw(Bytes bytes) {
  return [=](MsgpackWriter& writer) {
    writer.pack_str_body(reinterpret_cast<const char*>(bytes.data()),
                         static_cast<std::uint32_t>(bytes.size()));
  };
}
Write array(std::vector<Write> elements) {
  return [=](MsgpackWriter& writer) {
    writer.pack_array(static_cast<std::uint32_t>(elements.size()));
    for (const Write& element : elements) element(writer);
  };
}

using Fields = std::vector<std::pair<Write, Write>>;

Bytes map_of(const Fields& fields) {
  MsgpackBuffer buffer;
  MsgpackWriter writer(buffer);
  writer.pack_map(static_cast<std::uint32_t>(fields.size()));
  for (const auto& [key, value] : fields) {
    key(writer);
    value(writer);
  }
  return to_bytes(buffer);
}

enum Field : std::size_t { kVersion, kName, kRoot, kChunk, kEntries, kHashes };

Write entry(std::uint64_t kind, std::string path, Write detail) {
  return array({number(kind), text(std::move(path)), std::move(detail)});
}

// A folder of one file of two chunks, field by field.
Fields good_fields() {
  return {{text("v"), number(1)},
          {text("name"), text("folder")},
          {text("root"), number(1)},
          {text("chunk"), number(65536)},
          {text("entries"), array({entry(0, "a", number(70'000))})},
          {text("hashes"), binary(Bytes(64, 0x11))}};
}

// The good fields with one value replaced.
Bytes with(Field field, Write value) {
  Fields fields = good_fields();
  fields[field].second = std::move(value);
  return map_of(fields);
}

std::string refusal(ByteView bytes) {
  const auto manifest = decode_manifest(bytes);
  return manifest ? "" : manifest.error().message;
}

bool is_read(ByteView bytes) { return decode_manifest(bytes).has_value(); }

bool says(ByteView bytes, const std::string& part) {
  const std::string message = refusal(bytes);
  INFO(message);
  return message.find(part) != std::string::npos;
}

Manifest every_kind() {
  return folder_of({file("a", 5), executable("b/c", 70'000), file("d", 0), empty_folder("e"),
                    symlink_to("f", "../x")});
}

Manifest with_marks_and_excludes() {
  Manifest manifest = every_kind();
  for (const std::size_t entry : {0, 3}) manifest.entries[entry].audience = kOwner;
  manifest.entries[1].audience = kGroup;
  manifest.private_folders = {{0, kOwner}, {1, kGroup}};
  manifest.excludes = {".env", "!logs/keep"};
  return manifest;
}

// The good fields in version 5, or in version 6, which has the same root.
Bytes with_root_of_5(Bytes folders, std::vector<Write> excludes, std::uint64_t kind = 0,
                     std::uint64_t version = 5) {
  Fields fields = good_fields();
  fields[kVersion].second = number(version);
  fields[kRoot].second =
      array({number(1), binary({}), binary(std::move(folders)), array(std::move(excludes))});
  fields[kEntries].second = array({entry(kind, "a/b", number(70'000))});
  return map_of(fields);
}

std::string random_name(Random& random) {
  static const std::vector<std::string> kParts = {"a",      "b.txt",  "foo... bar",
                                                  "\u00e9", "\u65e5", std::string(40, 'x')};
  return kParts[random.below(kParts.size())] + std::to_string(random.below(50));
}

Entry random_entry(Random& random, const std::string& path) {
  const std::uint64_t size_bytes = random.below(2u << random.below(22));
  switch (random.below(5)) {
    case 0:
      return executable(path, size_bytes);
    case 1:
      return empty_folder(path);
    case 2:
      return symlink_to(path, "../" + random_name(random));
    default:
      return file(path, size_bytes);
  }
}

Manifest random_plain_manifest(Random& random) {
  if (random.chance(0.2)) return single_file(random_name(random), random.below(5'000'000));
  const bool has_cuts = random.chance(0.5);
  std::set<std::string> paths;
  for (auto count = random.below(40); count > 0; --count) {
    // Folders and leaves are named apart, so that nothing is below a leaf.
    std::string path = "leaf " + random_name(random);
    for (auto depth = random.below(4); depth > 0; --depth)
      path.insert(0, "folder " + random_name(random) + "/");
    if (const auto byte = static_cast<char>(1 + random.below(255)); has_cuts && byte != '/')
      path += byte;
    paths.insert(path);
  }
  std::vector<Entry> entries;
  for (const std::string& path : paths) entries.push_back(random_entry(random, path));
  Manifest manifest = folder_of(std::move(entries));
  manifest.chunk_bytes = kMinChunkBytes << random.below(7);
  if (has_cuts) manifest.cuts = cut_at_files(manifest.entries, manifest.chunk_bytes);
  return with_hashes(std::move(manifest));
}

Manifest random_manifest(Random& random) {
  Manifest manifest = random_plain_manifest(random);
  const auto random_mark = [&] { return random.chance(0.5) ? kGroup : kOwner; };
  if (random.chance(0.3))
    for (Entry& each : manifest.entries)
      if (each.kind != Entry::Kind::kSymlink && random.chance(0.3)) each.audience = random_mark();
  const std::size_t folders = random.chance(0.3) ? parent_folders(manifest).size() : 0;
  for (std::uint32_t i = 0; i < folders; ++i)
    if (random.chance(0.3)) manifest.private_folders.emplace(i, random_mark());
  while (manifest.root == Manifest::Root::kFolder && random.chance(0.3))
    manifest.excludes.push_back("*" + random_name(random));
  return manifest;
}

}  // namespace

TEST_CASE("every manifest comes back from its bytes, and its bytes from it") {
  const std::uint64_t seed = 81;
  CAPTURE(seed);
  Random random(seed);
  for (int round = 0; round < 500; ++round) {
    CAPTURE(round);
    const Manifest manifest = random_manifest(random);
    const Bytes bytes = encode_manifest(manifest);
    REQUIRE(bytes.size() == encoded_manifest_bytes(manifest));
    const auto decoded = decode_manifest(bytes);
    REQUIRE(decoded.has_value());
    REQUIRE(*decoded == manifest);
    REQUIRE(encode_manifest(*decoded) == bytes);
  }
}

TEST_CASE("the length of an encoding is known beforehand, at every edge of msgpack's forms") {
  for (const std::uint64_t edge : {0x1full, 0x7full, 0xffull, 0xfffull, 0xffffull, 0xffffffffull}) {
    for (const std::uint64_t value : {edge, edge + 1}) {
      CAPTURE(value);
      Manifest sized = folder_of({});
      sized.chunk_bytes = kMaxChunkBytes;
      sized.entries = {file("a", value)};
      sized = with_hashes(std::move(sized));
      CHECK(encode_manifest(sized).size() == encoded_manifest_bytes(sized));
      if (value <= 4095) {
        const Manifest linked = folder_of({symlink_to("a", std::string(value, 'x'))});
        CHECK(encode_manifest(linked).size() == encoded_manifest_bytes(linked));
      }
      if (value <= 70'000) {
        Manifest many = folder_of({});
        for (std::uint64_t i = 0; i < value; ++i)
          many.entries.push_back(file(std::to_string(100'000 + i), 0));
        CHECK(encode_manifest(many).size() == encoded_manifest_bytes(many));
      }
    }
  }
  for (const std::uint64_t chunks : {7u, 8u, 2047u, 2048u}) {
    const Manifest manifest = single_file("a", chunks * kMinChunkBytes);
    CHECK(encode_manifest(manifest).size() == encoded_manifest_bytes(manifest));
  }
}

TEST_CASE("the encoding of a manifest is fixed") {
  Manifest manifest = folder_of({file("a", 70'000)});
  for (Digest& digest : manifest.chunk_hashes) digest.bytes.fill(0x11);
  CHECK(encode_manifest(manifest) == map_of(good_fields()));

  Manifest kinds = every_kind();
  CHECK(encode_manifest(kinds) ==
        map_of({{text("v"), number(1)},
                {text("name"), text("folder")},
                {text("root"), number(1)},
                {text("chunk"), number(65536)},
                {text("entries"), array({entry(0, "a", number(5)), entry(1, "b/c", number(70'000)),
                                         entry(0, "d", number(0)), entry(2, "e", number(0)),
                                         entry(3, "f", text("../x"))})},
                {text("hashes"), [](MsgpackWriter& writer) {
                   Bytes hashes(32, 1);
                   hashes.insert(hashes.end(), 32, 2);
                   write_bin(writer, hashes);
                 }}}));

  CHECK(encode_manifest(single_file("x", 0)) ==
        map_of({{text("v"), number(1)},
                {text("name"), text("x")},
                {text("root"), number(0)},
                {text("chunk"), number(65536)},
                {text("entries"), array({entry(0, "", number(0))})},
                {text("hashes"), binary({})}}));
}

TEST_CASE("a manifest truncated at any offset is refused") {
  for (const Manifest& manifest :
       {every_kind(), with_marks_and_excludes(), single_file("a", 200'000), folder_of({})}) {
    const Bytes bytes = encode_manifest(manifest);
    for (std::size_t size = 0; size < bytes.size(); ++size)
      REQUIRE_FALSE(is_read(ByteView(bytes).first(size)));
  }
}

TEST_CASE("a manifest with a byte behind it is refused") {
  for (int byte = 0; byte < 256; ++byte) {
    Bytes bytes = encode_manifest(every_kind());
    bytes.push_back(static_cast<std::uint8_t>(byte));
    REQUIRE_FALSE(is_read(bytes));
  }
}

TEST_CASE("whatever becomes of a byte, a manifest that is read has exactly these bytes") {
  for (const Manifest& manifest :
       {every_kind(), with_marks_and_excludes(), single_file("a", 70'000), folder_of({})}) {
    const Bytes bytes = encode_manifest(manifest);
    for (std::size_t offset = 0; offset < bytes.size(); ++offset) {
      for (int value = 0; value < 256; ++value) {
        Bytes changed = bytes;
        changed[offset] = static_cast<std::uint8_t>(value);
        const auto decoded = decode_manifest(changed);
        if (decoded) REQUIRE(encode_manifest(*decoded) == changed);
      }
    }
  }
}

TEST_CASE("the keys of a manifest are these, in this order, each once") {
  REQUIRE(is_read(map_of(good_fields())));
  for (std::size_t i = 0; i < good_fields().size(); ++i) {
    CAPTURE(i);
    Fields fields = good_fields();
    fields.erase(fields.begin() + static_cast<std::ptrdiff_t>(i));
    CHECK_FALSE(is_read(map_of(fields)));  // missing

    fields = good_fields();
    fields.insert(fields.begin() + static_cast<std::ptrdiff_t>(i), fields[i]);
    CHECK_FALSE(is_read(map_of(fields)));  // twice

    fields = good_fields();
    fields[i] = fields[(i + 1) % fields.size()];
    CHECK_FALSE(is_read(map_of(fields)));  // twice, and one missing

    fields = good_fields();
    std::swap(fields[i], fields[(i + 1) % fields.size()]);
    CHECK_FALSE(is_read(map_of(fields)));  // another order

    for (const Write& key : {text("x"), text(""), number(0), nil(), binary({'v'})}) {
      fields = good_fields();
      fields.insert(fields.begin() + static_cast<std::ptrdiff_t>(i), {key, number(0)});
      CHECK_FALSE(is_read(map_of(fields)));  // unknown
      fields = good_fields();
      fields[i].first = key;
      CHECK_FALSE(is_read(map_of(fields)));  // renamed
    }
  }
  Fields fields = good_fields();
  fields.emplace_back(text("zz"), nil());
  CHECK(says(map_of(fields), "map of 6 keys"));
  fields = good_fields();
  fields.pop_back();
  CHECK(says(map_of(fields), "map of 6 keys"));
  CHECK_FALSE(is_read(map_of({})));
}

TEST_CASE("a value of the wrong type is refused, and its field named") {
  const char* names[] = {"'v'", "'name'", "'root'", "'chunk'", "entr", "'hashes'"};
  for (std::size_t i = 0; i < std::size(names); ++i) {
    const auto field = static_cast<Field>(i);
    for (const Write& value : {nil(), negative(-1), array({nil()}), array({array({})}), text("1"),
                               binary({1}), Write([](MsgpackWriter& w) { w.pack(true); }),
                               Write([](MsgpackWriter& w) { w.pack_map(0); })}) {
      const std::string message = refusal(with(field, value));
      CAPTURE(i, message);
      if (field == kName && message.empty()) continue;  // "1" is a fine name
      CHECK(message.find(field == kHashes ? "hashes" : names[i]) != std::string::npos);
    }
  }
  // 65536, as floating point numbers.
  CHECK_FALSE(is_read(with(kChunk, raw({0xca, 0x47, 0x80, 0, 0}))));
  CHECK_FALSE(is_read(with(kChunk, raw({0xcb, 0x40, 0xf0, 0, 0, 0, 0, 0, 0}))));
}

TEST_CASE("a later version is refused, and the refusal says what to do") {
  CHECK(says(with(kVersion, number(7)), "version 7 (this p2p reads up to version 6)"));
  CHECK_FALSE(is_read(with(kVersion, number(0))));
  CHECK_FALSE(is_read(with(kVersion, number(UINT64_MAX))));
}

TEST_CASE("a name with a backslash takes version 2, and nothing else does") {
  const std::string name = "dev-disk-by\\x2duuid.swap";
  const auto read = [&](std::uint64_t version, Field field, Write value) {
    Fields fields = good_fields();
    fields[kVersion].second = number(version);
    fields[field].second = std::move(value);
    return is_read(map_of(fields));
  };
  const Write entries = array({entry(0, name, number(70'000))});
  CHECK(read(2, kEntries, entries));
  CHECK_FALSE(read(1, kEntries, entries));
  CHECK(read(2, kName, text(name)));
  CHECK_FALSE(read(1, kName, text(name)));
  CHECK_FALSE(read(2, kName, text("folder")));  // a content has one encoding
  // Where a symlink leads was free in version 1.
  CHECK(read(1, kEntries, array({entry(0, "a", number(70'000)), entry(3, "b", text("x\\y"))})));
  // It still leads nowhere else.
  for (const std::string path : {"../a\\b", "a\\b/../c", "/a\\b", "C:\\b"})
    CHECK_FALSE(read(2, kEntries, array({entry(0, path, number(70'000))})));
}

TEST_CASE("private marks and excludes take version 5, and nothing else does") {
  const auto marked = decode_manifest(with_root_of_5({0, 0, 0, 1}, {text("*.log")}, 5));
  REQUIRE(marked.has_value());
  CHECK(marked->entries ==
        std::vector<Entry>{{Entry::Kind::kExecutable, "a/b", 70'000, "", kOwner}});
  CHECK(marks_below_top(*marked) == Marks{{"a", kOwner}, {"a/b", kOwner}});
  CHECK(marked->excludes == std::vector<std::string>{"*.log"});

  CHECK(is_read(with_root_of_5({}, {}, 4)));
  CHECK(is_read(with_root_of_5({0, 0, 0, 0}, {})));
  CHECK(is_read(with_root_of_5({}, {text("x")})));
  CHECK(says(with_root_of_5({}, {}), "canonical"));
  CHECK_FALSE(is_read(with(kVersion, number(5))));
  CHECK(may_have_private_entries(with_root_of_5({}, {}, 4)));
}

TEST_CASE("marks and excludes that make no sense are refused") {
  CHECK(says(with_root_of_5({0, 0, 0, 2}, {}), "does not exist"));
  CHECK(says(with_root_of_5({0, 0, 0, 1, 0, 0, 0, 1}, {}), "not sorted"));
  CHECK(says(with_root_of_5({0, 0, 0}, {}), "incomplete"));
  CHECK(says(with_root_of_5({}, {text("")}), "exclude"));
  CHECK(says(with_root_of_5({}, {}, 8), "kind of a manifest entry"));
  CHECK(is_read(with_root_of_5({}, std::vector(kMaxExcludes, text("x")))));
  CHECK_FALSE(is_read(with_root_of_5({}, std::vector(kMaxExcludes + 1, text("x")))));
  CHECK_FALSE(is_read(with_root_of_5({}, {text("x"), text(std::string(kMaxExcludeBytes, 'x'))})));

  Manifest link = every_kind(), single = single_file("a", 1);
  link.entries.back().audience = kOwner;
  single.excludes = {"x"};
  CHECK_FALSE(validate_manifest(link).has_value());
  CHECK_FALSE(validate_manifest(single).has_value());
}

TEST_CASE("group marks are run lengths in a first exclude") {
  const std::pair<const char*, std::vector<Audience>> rows[] = {
      {"!/.p2p-group/3", {kGroup, kGroup, kGroup}},
      {"!/.p2p-group/1", {kGroup, kOwner, kOwner}},
      {"!/.p2p-group/0-2-1", {kOwner, kOwner, kGroup}},
      {"!/.p2p-group/0-1-1", {kOwner, kGroup, kOwner}},
      {"!/.p2p-group/1-1-1", {kGroup, kOwner, kGroup}},
  };
  for (const auto& [pattern, marks] : rows) {
    CAPTURE(pattern);
    const Bytes bytes = with_root_of_5({0, 0, 0, 0, 0, 0, 0, 1}, {text(pattern), text("x")}, 4);
    const Manifest manifest = decode_manifest(bytes).value();
    CHECK(marks == std::vector{mark_of_folder(manifest, 0), mark_of_folder(manifest, 1),
                               manifest.entries[0].audience});
    CHECK(manifest.excludes == std::vector<std::string>{"x"});
    CHECK(encode_manifest(manifest) == bytes);
  }
}

TEST_CASE("an exclude that is not the canonical encoding of group marks stays a pattern") {
  const auto check_patterns = [](const std::vector<std::string>& excludes) {
    CAPTURE(excludes);
    std::vector<Write> texts;
    for (const std::string& each : excludes) texts.push_back(text(each));
    const Manifest manifest = decode_manifest(with_root_of_5({0, 0, 0, 1}, texts, 4)).value();
    CHECK(manifest.excludes == excludes);
    CHECK(marks_below_top(manifest) == Marks{{"a", kOwner}, {"a/b", kOwner}});
  };
  for (const std::string runs : {"", "0", "3", "1-1", "0-2", "1-0-1", "0-0-2", "1-1-1", "01", "+1",
                                 " 1", "1-", "-1", "x", "4294967297"})
    check_patterns({"!/.p2p-group/" + runs});
  check_patterns({"/.p2p-group/1"});
  check_patterns({"x", "!/.p2p-group/1"});
}

TEST_CASE("group marks take version 6 only if they do not fit version 5") {
  const auto version_read = [](const Manifest& manifest) {
    const auto decoded = decode_manifest(encode_manifest(manifest));
    REQUIRE(decoded.has_value());
    CHECK((*decoded == manifest));
    return version_of(*decoded);
  };

  Manifest single = single_file("a", 1);
  single.entries[0].audience = kOwner;
  CHECK(version_read(single) == 5);
  single.entries[0].audience = kGroup;
  CHECK(version_read(single) == 6);

  Manifest folder = folder_of({file("a", 1)});
  folder.entries[0].audience = kGroup;
  folder.excludes.assign(kMaxExcludes - 1, "x");
  CHECK(version_read(folder) == 5);
  folder.excludes.emplace_back("x");
  CHECK(version_read(folder) == 6);
  folder.excludes.assign(kMaxExcludeBytes / 1024, std::string(1024, 'x'));
  CHECK(version_read(folder) == 6);

  // Each run takes two bytes of the pattern, which has at most kMaxPathBytes after its "!/".
  for (const auto& [runs, version] : {std::pair(2043, 5U), {2045, 6U}}) {
    Manifest mixed = folder_of({});
    for (int i = 0; i < runs; ++i)
      mixed.entries.push_back(
          {.path = std::to_string(10'000 + i), .audience = i % 2 == 0 ? kGroup : kOwner});
    CHECK(version_read(mixed) == version);
  }

  CHECK(says(with_root_of_5({}, {text("!/.p2p-group/1")}, 4, 6), "canonical"));
  CHECK(says(with_root_of_5({}, {}, 4, 6), "canonical"));
}

TEST_CASE("a reader without group marks finds the owner's marks, and the same excluded paths") {
  Random random(82);
  int checked = 0;
  for (int round = 0; round < 200; ++round) {
    CAPTURE(round);
    const Manifest manifest = random_manifest(random);
    const std::string marks = encode_group_marks(manifest);
    if (marks.empty() || version_of(manifest) != 5) continue;
    ++checked;

    Manifest older = manifest;
    set_all_marks(older, kOwner);
    older.excludes.insert(older.excludes.begin(), marks);
    REQUIRE(validate_manifest(older).has_value());
    REQUIRE(encode_manifest(older) == encode_manifest(manifest));

    const std::string path = marks.substr(2);
    REQUIRE(parse_excludes(older.excludes)->match(path, false) ==
            parse_excludes(manifest.excludes)->match(path, false));
  }
  CHECK(checked > 20);
}

TEST_CASE("an entry is private by its own mark, or by that of a folder above it") {
  Manifest manifest = folder_of({file("a", 1), file("b/c/d", 1), file("b.txt", 1), file("e", 1)});
  std::ranges::sort(manifest.entries, {}, &Entry::path);
  manifest.entries[0].audience = GENERATE(kGroup, kOwner);
  manifest.private_folders = {{1, manifest.entries[0].audience}};
  CHECK(private_entries(manifest) == std::vector{true, false, true, false});
  CHECK(is_in_private_subfolder(manifest, "b/c"));
  CHECK_FALSE(is_in_private_subfolder(manifest, "b"));

  set_top_mark(manifest, kGroup);
  CHECK(private_entries(manifest) == std::vector(4, true));
  CHECK_FALSE(is_in_private_subfolder(manifest, "e"));
}

TEST_CASE("an entry is a kind, a path and what goes with the kind") {
  const auto reads = [](Write value) { return is_read(with(kEntries, array({std::move(value)}))); };
  REQUIRE(reads(entry(0, "a", number(70'000))));
  CHECK(reads(entry(1, "a", number(70'000))));
  CHECK_FALSE(reads(array({})));
  CHECK_FALSE(reads(array({number(0), text("a")})));
  CHECK_FALSE(reads(array({number(0), text("a"), number(70'000), nil()})));
  CHECK_FALSE(reads(entry(4, "a", number(70'000))));
  CHECK_FALSE(reads(entry(UINT64_MAX, "a", number(70'000))));
  CHECK_FALSE(reads(array({negative(-1), text("a"), number(70'000)})));
  CHECK_FALSE(reads(array({text("0"), text("a"), number(70'000)})));
  CHECK_FALSE(reads(array({number(0), binary({'a'}), number(70'000)})));
  CHECK_FALSE(reads(array({number(0), number(1), number(70'000)})));
  for (const Write& size : {negative(-1), negative(INT64_MIN), number(UINT64_MAX), text("70000"),
                            number(kMaxContentBytes + 1), number(140'000), number(60'000), nil()})
    CHECK_FALSE(reads(entry(0, "a", size)));

  const auto reads_empty = [](Write value) {
    Fields fields = good_fields();
    fields[kEntries].second = array({std::move(value)});
    fields[kHashes].second = binary({});
    return is_read(map_of(fields));
  };
  CHECK(reads_empty(entry(0, "a", number(0))));
  CHECK(reads_empty(entry(2, "a", number(0))));
  CHECK_FALSE(reads_empty(entry(2, "a", number(1))));
  CHECK_FALSE(reads_empty(entry(2, "a", text(""))));
  CHECK(reads_empty(entry(3, "a", text("b"))));
  CHECK_FALSE(reads_empty(entry(3, "a", text(""))));
  CHECK_FALSE(reads_empty(entry(3, "a", number(0))));
  CHECK_FALSE(reads_empty(entry(3, "a", text(std::string(4096, 'a')))));
  CHECK_FALSE(reads_empty(entry(0, "../a", number(0))));
  CHECK_FALSE(reads_empty(entry(0, std::string(5000, 'a'), number(0))));
  CHECK(says(with(kEntries, array({entry(0, "a", number(1)), entry(9, "b", number(1))})),
             "kind of a manifest entry"));
}

TEST_CASE("every chunk size but a power of two within the limits is refused") {
  for (const std::uint64_t bytes : {0ull, 1ull, 3ull, 65535ull, 65537ull, 32768ull, 1ull << 23,
                                    1ull << 31, 1ull << 32, (1ull << 32) + 65536, ~0ull})
    CHECK_FALSE(is_read(with(kChunk, number(bytes))));
}

TEST_CASE("hashes that do not match the sizes are refused") {
  for (const std::size_t bytes : {0, 1, 31, 32, 63, 65, 95, 96, 128})
    CHECK_FALSE(is_read(with(kHashes, binary(Bytes(bytes, 0x11)))));
  CHECK(says(with(kHashes, binary(Bytes(65, 0x11))), "an incomplete item"));
  CHECK(says(with(kHashes, binary(Bytes(96, 0x11))), "3 chunk hashes for 2 chunks"));
}

TEST_CASE("a number or length in a longer form than it needs is refused") {
  REQUIRE(is_read(with(kVersion, raw({0x01}))));
  for (const Bytes& one : {Bytes{0xcc, 1}, Bytes{0xcd, 0, 1}, Bytes{0xce, 0, 0, 0, 1},
                           Bytes{0xcf, 0, 0, 0, 0, 0, 0, 0, 1}, Bytes{0xd0, 1}, Bytes{0xd1, 0, 1},
                           Bytes{0xd2, 0, 0, 0, 1}, Bytes{0xd3, 0, 0, 0, 0, 0, 0, 0, 1}}) {
    CHECK(says(with(kVersion, raw(one)), "canonical"));
    CHECK(says(with(kRoot, raw(one)), "canonical"));
  }
  // As long as the proper form, but of the signed kind.
  CHECK(says(with(kChunk, raw({0xd2, 0x00, 0x01, 0x00, 0x00})), "canonical"));
  CHECK(is_read(with(kName, raw({0xa1, 'x'}))));
  CHECK(says(with(kName, raw({0xd9, 1, 'x'})), "canonical"));
  CHECK(says(with(kName, raw({0xda, 0, 1, 'x'})), "canonical"));
  CHECK(says(with(kName, raw({0xdb, 0, 0, 0, 1, 'x'})), "canonical"));

  // The head of the map.
  Bytes bytes = map_of(good_fields());
  REQUIRE(bytes[0] == 0x86);
  for (const Bytes& head : {Bytes{0xde, 0, 6}, Bytes{0xdf, 0, 0, 0, 6}}) {
    Bytes longer = head;
    longer.insert(longer.end(), bytes.begin() + 1, bytes.end());
    CHECK(says(longer, "canonical"));
  }
}

TEST_CASE("huge claims are refused at once") {
  for (const std::uint8_t form : {0xdd, 0xdf, 0xc6, 0xdb, 0xc9}) {
    const Bytes claim = {form, 0xff, 0xff, 0xff, 0xff};
    CHECK_FALSE(is_read(claim));
    for (std::size_t field = kVersion; field <= kHashes; ++field)
      CHECK_FALSE(is_read(with(static_cast<Field>(field), raw(claim))));
  }
  CHECK_FALSE(is_read(Bytes(100'000, 0x91)));  // arrays of one array of one array of ...
  CHECK_FALSE(is_read(Bytes(100'000, 0x81)));
}

TEST_CASE("a manifest that would become many times larger in memory is refused before it does") {
  // Nulls, each claimed and there: 24 bytes of memory for each byte.
  Bytes nulls = {0xdd, 0x03, 0xff, 0xff, 0xfb};
  nulls.resize(kMaxSmallManifestBytes, 0xc0);
  CHECK(says(nulls, "map of 6 keys"));
  // The same in pairs.
  nulls[0] = 0xdf;
  nulls[1] = 0x01;
  CHECK(says(nulls, "map of 6 keys"));
}

TEST_CASE("a manifest over the size limit is refused, and one with the most chunks is read") {
  const auto untouched = std::make_unique_for_overwrite<std::uint8_t[]>(kMaxManifestBytes + 1);
  CHECK(decode_manifest({untouched.get(), kMaxManifestBytes + 1}).error().code ==
        ErrorCode::kLimit);

  Manifest manifest = single_file("a", 0);
  manifest.chunk_bytes = kMaxChunkBytes;
  manifest.entries[0].size_bytes = kMaxContentBytes;
  manifest.chunk_hashes.resize(kMaxChunks);
  const Bytes bytes = encode_manifest(manifest);
  CHECK(bytes.size() > kMaxSmallManifestBytes);
  CHECK_FALSE(may_have_private_entries(bytes));
  const auto decoded = decode_manifest(bytes);
  REQUIRE(decoded.has_value());
  CHECK(*decoded == manifest);
}

TEST_CASE("only a manifest above the limits of 0.5.0 is refused for its memory") {
  constexpr std::uint64_t kMemory = std::uint64_t{512} << 20;
  CHECK(check_manifest_memory(kMaxSmallEntries, kMaxSmallManifestBytes, 1).has_value());
  CHECK(check_manifest_memory(1'280'000, 50'000'000, kMemory).has_value());
  CHECK_FALSE(check_manifest_memory(0, kMaxManifestBytes, kMemory).has_value());

  const Error why = check_manifest_memory(kMaxEntries, 0, kMemory).error();
  CHECK(why.code == ErrorCode::kLimit);
  CHECK(why.cause == Cause::kOutOfResources);
  CHECK_THAT(why.message, Catch::Contains("10000000 entries") && Catch::Contains("512"));
}
