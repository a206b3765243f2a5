#include "engine/cache/entry_record.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::engine;

namespace {

EntryRecord example() {
  EntryRecord record;
  record.content.bytes[3] = 9;
  record.state = EntryRecord::State::kPartial;
  record.psk = Secret::random();
  record.has_link_secret = false;
  record.trackers = {{"tracker.example", 7000}};
  record.seeders = {{"::1", 80}};
  record.members = {{"10.0.0.1", 7946}};
  record.name = "a \"name\"\n";
  record.bytes = std::uint64_t{1} << 42;
  record.pins = {{kOperator, 0}, {"name prod", 3}};
  record.added = 12;
  record.last_used = 34;
  record.used_at = 56;
  record.kind = SeededPath{"/srv/data"};
  return record;
}

}  // namespace

TEST_CASE("a cluster key is saved as a random placeholder, and a link's secret as it is") {
  EntryRecord record = example();
  CHECK(has_cluster_key(record));
  const EntryRecord saved = without_cluster_key(record);
  CHECK_FALSE(has_cluster_key(saved));
  CHECK(saved.psk != without_cluster_key(record).psk);

  record.has_link_secret = true;
  CHECK_FALSE(has_cluster_key(record));
  CHECK(without_cluster_key(record).psk == record.psk);
}

TEST_CASE("what is remembered of a content comes back as it was") {
  const EntryRecord record = example();
  const auto read = decode_record(encode_record(record), record.content);
  REQUIRE(read.has_value());
  CHECK(encode_record(*read) == encode_record(record));
  CHECK(read->content == record.content);
  CHECK(read->psk == record.psk);
  CHECK(read->state == EntryRecord::State::kPartial);
  CHECK(read->trackers == record.trackers);
  CHECK(read->seeders == record.seeders);
  CHECK(read->bytes == record.bytes);
  CHECK(read->used_at == 56);
  CHECK_FALSE(!read->is_seeded());
}

TEST_CASE("a record that was cut off anywhere is refused") {
  const EntryRecord record = example();
  const std::string text = encode_record(record);
  for (std::size_t size = 0; size + 2 < text.size(); ++size)
    CHECK_FALSE(decode_record(text.substr(0, size), record.content).has_value());
}

TEST_CASE("a record with a missing or wrong field is refused") {
  const EntryRecord record = example();
  const std::string text = encode_record(record);
  const auto replaced = [&](std::string_view from, std::string_view to) {
    std::string changed = text;
    const std::size_t at = changed.find(from);
    REQUIRE(at != std::string::npos);
    changed.replace(at, from.size(), to);
    return decode_record(changed, record.content).has_value();
  };
  CHECK_FALSE(replaced("\"version\": 1", "\"version\": 2"));
  CHECK_FALSE(replaced("\"partial\"", "\"perhaps\""));
  CHECK_FALSE(replaced("\"pinned\": true", "\"pinned\": 1"));
  CHECK_FALSE(replaced("\"psk\"", "\"other\""));
  CHECK_FALSE(replaced(record.psk.reveal(), "short"));
  CHECK_FALSE(replaced("tracker.example:7000", "tracker.example"));
}

TEST_CASE("fields that a later version adds are skipped, and those it added are not asked for") {
  EntryRecord record = example();
  record.used_at.reset();
  const std::string text = encode_record(record);
  CHECK(text.find("used_at") == text.npos);
  const auto read = decode_record("{\"colour\": [1, {}], " + text.substr(1), record.content);
  REQUIRE(read.has_value());
  CHECK_FALSE(read->used_at.has_value());
  CHECK(encode_record(*read) == text);
}

TEST_CASE("of a record of another version what can be made out is kept") {
  const EntryRecord record = example();
  std::string text = encode_record(record);
  text.replace(text.find("\"version\": 1"), 12, "\"version\": 9");
  const EntryRecord salvaged = salvage_record(text, record.content);
  CHECK(salvaged.content == record.content);
  CHECK(salvaged.state == EntryRecord::State::kPartial);
  CHECK(salvaged.name == record.name);
  CHECK(salvaged.bytes == record.bytes);
  CHECK(salvaged.is_pinned());
  CHECK(salvaged.source() == record.source());
  CHECK(salvage_record("nonsense", record.content).content == record.content);
  CHECK(salvage_record("{\"name\": 7, \"pinned\": \"no\"}", record.content).name.empty());
}

TEST_CASE("detached parts and the transient flag are saved only when they are set") {
  EntryRecord record = example();
  const std::string plain = encode_record(record);
  CHECK(plain.find("detached_parts") == plain.npos);
  CHECK(plain.find("transient") == plain.npos);
  CHECK_FALSE(decode_record(plain, record.content).value().is_transient);

  record.detached_parts = {{.only = {"*.bin", "a \"b\""}}, {.except = {"logs/"}}};
  record.is_transient = true;
  const EntryRecord read = decode_record(encode_record(record), record.content).value();
  CHECK(read.detached_parts == record.detached_parts);
  CHECK(read.is_transient);

  for (const char* wrong : {R"({"transient": 1,)", R"({"detached_parts": [7],)",
                            R"({"detached_parts": [{"only": [1], "except": []}],)"})
    CHECK_FALSE(decode_record(wrong + plain.substr(1), record.content).has_value());
}

TEST_CASE("an only copy is saved in a state that earlier agents do not download") {
  EntryRecord record = example();
  record.kind = StoredContent();
  record.state = EntryRecord::State::kComplete;
  record.move_to_target("/models/m");
  const std::string text = encode_record(record);
  CHECK_THAT(text, Catch::Contains(R"("state": "partial")"));
  CHECK(decode_record(text, record.content)->target()->path == "/models/m");
}

TEST_CASE("a record remembers its users and why it is superseded") {
  EntryRecord record = example();
  record.exposure = GENERATE(Exposure::kUndecided, Exposure::kRestricted, Exposure::kOpen);
  record.users = {1000, 4'000'000'000};
  record.places = {UINT64_MAX, 1};
  record.is_superseded = true;
  record.base = {"name prod", 3};

  const auto read = decode_record(encode_record(record), record.content);
  REQUIRE(read);
  CHECK(read->exposure == record.exposure);
  CHECK(read->places == record.places);
  CHECK((read->is_superseded && read->base == record.base && !read->expires()));
  CHECK((read->admits(std::nullopt) && read->admits(User{4'000'000'000})));
  CHECK(read->admits(User{1001}) == (record.exposure == Exposure::kOpen));
}
