#include "copy/messages.h"

#include <catch2/catch.hpp>

#include "base/random.h"
#include "copy/listed_source.h"

using namespace p2p;
using namespace p2p::copy;

namespace {

template <typename Message>
Message as_received(const Message& sent) {
  std::optional<Message> received;
  REQUIRE(dispatch<Message>(frame_of(sent), [&](const Message& each) { received = each; }));
  return received.value();
}

}  // namespace

TEST_CASE("a host gets the rules for deletions and access with its job") {
  for (bool Placement::*const flag :
       {&Placement::deletes_excluded, &Placement::deletes_before, &Placement::allows_empty}) {
    FetchJob job;
    CHECK_FALSE(as_received(job).placement.*flag);
    job.placement.*flag = true;
    CHECK(as_received(job).placement.*flag);
  }

  using Choice = std::optional<PrivateEntries>;
  for (const Choice choice : {Choice(), {PrivateEntries::kKeep}, {PrivateEntries::kOpen}}) {
    FetchJob job;
    job.placement.private_entries = choice;
    CHECK((as_received(job).placement.private_entries == choice));
  }
}

TEST_CASE("a survey that finds nothing lacking differs from the result of a host that made none") {
  using Lacking = std::optional<EntryRanges>;
  for (const Lacking& lacking :
       {Lacking(), Lacking(EntryRanges()), Lacking(EntryRanges{{0, 2}, {5, 6}})}) {
    Done done;
    done.lacking = lacking;
    CHECK((as_received(done).lacking == lacking));
  }
}

TEST_CASE("a job names its step and its staged objects") {
  FetchJob job;
  CHECK_FALSE(as_received(job).listed);

  using enum ListedSource::Step;
  for (const auto& [step, number] : {std::pair(kSurvey, 0), {kPreview, 1}, {kCopy, 2}}) {
    job.listed = ListedSource{.step = step, .staged = {{1, 3}}, .only = {"*.pt"}};
    CHECK(nlohmann::json(job).at("listed").at("step") == number);
    const ListedSource listed = as_received(job).listed.value();
    CHECK((listed.step == step && listed.staged == job.listed->staged &&
           listed.only == job.listed->only));
  }
  CHECK(attach_objects(job, "no list").error().code == ErrorCode::kMalformed);
}

TEST_CASE("a message with a missing or mistyped key is refused") {
  for (const char* text :
       {R"({"op":"objects"})", R"({"op":"fetch","listed":{"step":0}})",
        R"({"op":"fetch","allows_empty":"no"})", R"({"op":"done","lacking":[[1]]})",
        R"({"op":"done","lacking":[["a","b"]]})"}) {
    CAPTURE(text);
    CHECK_FALSE(
        dispatch<Objects, FetchJob, Done>({Frame::Type::kMessage, 0, text}, [](const auto&) {}));
  }
}

TEST_CASE("ranges give the objects that they were made from, and none beyond the list") {
  Random random(4);
  for (int round = 0; round < 300; ++round) {
    Bitfield objects(static_cast<ChunkIndex>(random.below(140))), again(objects.size());
    for (ChunkIndex i = 0; i < objects.size(); ++i)
      if (random.chance(round % 5 / 4.0)) objects.set(i);
    set_ranges(again, ranges_of(objects));
    REQUIRE((again == objects));
  }

  Bitfield objects(10);
  set_ranges(objects, {{5, 2}, {0, 1}, {1, 2}, {8, SIZE_MAX}, {SIZE_MAX - 1, SIZE_MAX}});
  CHECK(ranges_of(objects) == EntryRanges{{0, 2}, {8, 10}});
}
