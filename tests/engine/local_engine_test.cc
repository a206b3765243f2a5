#include "engine/local_engine.h"

#include <catch2/catch.hpp>
#include <deque>

#include "engine/network.h"
#include "engine/notes.h"
#include "tests/engine/hosts.h"

using namespace p2p;
using namespace p2p::engine;
using namespace p2p::engine::test;

TEST_CASE("what was damaged of a complete content goes, where the agent died before it did") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kComplete);
  disk.put_damaged(release);
  {
    Host host(disk);
    host.run_until_served(release);
    CHECK(host.stored_bytes() == 2 * kMiB);
  }
  CHECK_FALSE(disk.has_damaged(release));
  CHECK(fs::is_empty(disk.store() / "removed"));
  CHECK(fs::exists(disk.place_of(release) / "data"));
}

TEST_CASE("it goes also where the agent died before it knew the content to be complete") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kWanted);
  disk.put_damaged(release);
  {
    Host host(disk);
    host.run_until_is(release, Activity::kServing);
    CHECK(host.stored_bytes() == 2 * kMiB);
  }
  CHECK_FALSE(disk.has_damaged(release));
}

TEST_CASE("of a content that was given up what is damaged stays, and counts after a restart") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kPartial, false);
  disk.put_damaged(release);
  {
    Host host(disk);
    host.run_until([&] { return host.stored_bytes() == 2 * kMiB; });
  }
  CHECK(disk.has_damaged(release));
}

TEST_CASE("data that somebody removed leaves nothing that counts as damaged") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kComplete);
  Host host(disk);
  host.run_until_served(release);
  fs::remove(disk.place_of(release) / "data");
  host.want(release);
  host.run_until_reserved(release);
  CHECK(host.stored_bytes() == 2 * kMiB);
}

TEST_CASE("a resting content is served, counted and evicted like any other") {
  const OnDisk disk, other_disk;
  Release release = disk.release("thing", 2 * kMiB);
  Host seeder(other_disk), host(disk, 0, &seeder);
  host.agent().open({.source = seeder.seed(release), .detach = true}, {});
  // Each call stands for one period of the timer. The download ends first, and then it rests.
  for (int period = 0; period < 8; ++period) {
    host.run_until_served(release);
    host.agent().set_limits({});
    CHECK(host.stored_bytes() == 2 * kMiB);
  }
  CHECK(host.agent().disk_bytes() >= 2 * kMiB);

  host.run_until([&] {
    host.agent().set_limits({kMiB});
    return !host.report_of(release);
  });
  CHECK(host.stored_bytes() == 0);
}

TEST_CASE("a content whose manifest is on the disk already has its name and counts") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put_manifest(release);
  Host host(disk);
  host.want(release);
  host.run_until_reserved(release);
  CHECK(host.report_of(release)->record.name == "thing");
  CHECK(host.stored_bytes() == 2 * kMiB);
}

TEST_CASE("what one fetch has borrowed frees space for another") {
  const OnDisk disk;
  Release old = disk.release("thing-1", 2 * kMiB), next = disk.release("thing-2", 2 * kMiB);
  Release other = disk.release("else", 2 * kMiB);
  disk.put(old, State::kComplete);
  disk.put(next, State::kWanted, false);
  disk.put_manifest(other);
  Host host(disk, 5 * kMiB);
  host.run_until_reserved(next);
  REQUIRE(host.report_of(old)->in_use);
  host.want(other);
  host.run_until_reserved(other);
  CHECK_FALSE(host.report_of(old).has_value());
  CHECK(host.report_of(next)->activity == Activity::kFetching);
}

TEST_CASE("what one fetch has borrowed stays where another has no space without it either") {
  const OnDisk disk;
  Release old = disk.release("thing-1", 2 * kMiB), next = disk.release("thing-2", 2 * kMiB);
  Release other = disk.release("else", 4 * kMiB);
  disk.put(old, State::kComplete);
  disk.put(next, State::kWanted, false);
  disk.put_manifest(other);
  Host host(disk, 5 * kMiB);
  host.run_until_reserved(next);
  host.want(other);
  host.run_until([&] { return !host.report_of(other)->problem.empty(); });
  CHECK(host.report_of(other)->problem_kind == Problem::Kind::kNoSpace);
  CHECK(host.report_of(other)->activity == Activity::kIdle);
  CHECK(host.report_of(old)->in_use);
  CHECK(host.report_of(next)->activity == Activity::kFetching);
}

TEST_CASE("requests that arrive together do not count against each other") {
  const OnDisk disk;
  std::vector<Release> releases;
  for (const char* name : {"a", "b", "c", "d"})
    disk.put_manifest(releases.emplace_back(disk.release(name, 2 * kMiB)));
  Host host(disk, 5 * kMiB);
  host.run_until(
      [&] { return std::ranges::none_of(host.agent().report(), &ContentReport::in_use); });
  for (const Release& release : releases) host.want(release);
  const auto count = [&](Problem::Kind kind) {
    return std::ranges::count(host.agent().report(), kind, &ContentReport::problem_kind);
  };
  host.run_until([&] { return count(Problem::Kind::kNoSpace) >= 2; });
  CHECK(count(Problem::Kind::kNone) == 2);
  CHECK(host.stored_bytes() == 4 * kMiB);
}

TEST_CASE("a fetch by a new link does not wait for a detached fetch by the old one") {
  const OnDisk disk, seeder_disk;
  const Release release = disk.release("thing", kMiB);
  Host host(disk), seeder(seeder_disk, 0, &host);
  const Link link = seeder.seed(release);
  Link old_link = release.link();
  old_link.secret = Secret::random();
  host.agent().open({.source = old_link, .detach = true}, {});
  // While this one waits, the swarm cannot change.
  Tracked old_fetch(host.agent(), {.source = old_link});
  host.run_until_is(release, Activity::kFetching);
  const Tracked fetch(host.agent(), {.source = link});
  old_fetch.handle.reset();
  CHECK(fetch.require_complete(host.loop()).bytes_verified == kMiB);
}

TEST_CASE("what was borrowed is given back as soon as nothing was found in it") {
  const OnDisk disk;
  Release old = disk.release("thing-1", 2 * kMiB), next = disk.release("thing-2", 2 * kMiB);
  disk.put(old, State::kComplete);
  disk.put_manifest(next);
  Host host(disk);
  host.run_until_served(old);
  fs::remove(disk.place_of(old) / "data");
  host.want(next);
  host.run_until_is(next, Activity::kFetching);
  host.run_until([&] { return !host.report_of(old)->in_use; });
  CHECK(host.report_of(next)->activity == Activity::kFetching);
}

TEST_CASE("for want of space the older version goes first, then what is damaged") {
  for (const std::uint64_t most : {7, 5, 3}) {
    const OnDisk disk;
    Release old = disk.release("thing-1", 2 * kMiB), next = disk.release("thing-2", 2 * kMiB);
    disk.put(old, State::kComplete);
    disk.put(next, State::kWanted, false);
    disk.put_damaged(next);
    // An intact copy would complete the fetch, and then be removed.
    std::filesystem::resize_file(disk.place_of(next) / "damaged", kMiB);
    {
      Host host(disk, most * kMiB);
      // The damaged copy counts from the start, so only the result shows the reservation.
      host.run_until([&] {
        return host.report_of(old).has_value() == (most == 7) &&
               host.stored_bytes() == (most - 1) * kMiB;
      });
      CHECK(host.report_of(old).has_value() == (most == 7));
      CHECK(host.report_of(next)->activity == Activity::kFetching);
      CHECK(host.stored_bytes() == (most - 1) * kMiB);
    }
    CHECK(disk.has_damaged(next) == (most > 3));
  }
}

TEST_CASE("who is told of progress may release any order of the content") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kWanted, false);
  Host host(disk);
  std::vector<std::unique_ptr<Handle>> handles(3);
  int told = 0;
  Events events;
  events.on_progress = [&](const engine::FetchProgress&) {
    ++told;
    handles.clear();
  };
  for (auto& handle : handles) handle = host.agent().open({release.link()}, events);
  host.run_until([&] { return told > 0; });
  CHECK(told == 1);
}

TEST_CASE("what is removed while it is fetched, and wanted again at once, is fetched") {
  const OnDisk disk, seeding;
  Release release = disk.release("thing", 2 * kMiB);
  Host seeder(seeding);
  const Link link = seeder.seed(release);
  disk.put_manifest(release);
  Host host(disk, 0, &seeder);
  Tracked first(host.agent(), {link});
  host.run_until_is(release, Activity::kFetching);
  Status gone = Error{};
  host.agent().remove(release.id(), [&](const Status& done) { gone = done; });
  Tracked second(host.agent(), {link});
  CHECK(first.require_failure(host.loop()).code == ErrorCode::kInterrupted);
  second.require_complete(host.loop());
  CHECK(gone.has_value());
}

TEST_CASE("whoever asks for a content, or seeds it, while it is checked and sealed is answered") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kWanted);
  Host host(disk);
  std::deque<Tracked> requests;
  std::size_t seeded = 0;
  host.run_until([&] {  // at each step of it
    requests.emplace_back(host.agent(), Request{release.link()});
    host.agent().seeder().seed({{release.source}},
                               [&](const Result<Link>& link) { seeded += link.has_value(); });
    return host.report_of(release)->activity == Activity::kServing;
  });
  for (const Tracked& request : requests) request.require_complete(host.loop());
  host.run_until([&] { return seeded == requests.size(); });
}

TEST_CASE("what was answered is on the disk, whatever else is being written") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB), other = disk.release("other", kMiB);
  disk.put(release, State::kWanted);
  disk.put(other, State::kComplete);
  Host host(disk);
  const auto on_disk = [&](const Release& one) {
    std::ifstream file(disk.place_of(one) / "holding");
    const std::string text(std::istreambuf_iterator<char>(file), {});
    return decode_record(text, one.id());
  };
  CHECK(host.answer_to([&](auto done) { host.agent().set_pinned(release.id(), {true}, done); }));
  CHECK(on_disk(release)->is_pinned());
  host.run_until_is(release, Activity::kServing);
  // A pin that comes while the content is sealed does not bring its old state back.
  CHECK(host.answer_to([&](auto done) { host.agent().set_pinned(release.id(), {false}, done); }));
  CHECK_FALSE(on_disk(release)->is_pinned());
  CHECK(on_disk(release)->state == State::kComplete);
  CHECK(host.answer_to([&](auto done) { host.agent().remove(other.id(), done); }));
  CHECK_FALSE(fs::exists(disk.place_of(other)));
  CHECK_FALSE(host.answer_to([&](auto done) { host.agent().remove(other.id(), done); }));
  CHECK_FALSE(
      host.answer_to([&](auto done) { host.agent().set_pinned(other.id(), {true}, done); }));
}

TEST_CASE("no clock of the machine makes a content old, and the time that agents ran does") {
  const OnDisk disk;
  constexpr std::int64_t kDay = 24 * 3600;
  Release old = disk.release("old", kMiB), odd = disk.release("odd", kMiB);
  Release released = disk.release("released", kMiB);
  old.record.used_at = 0;
  odd.record.used_at = 29 * kDay;
  odd.record.last_used = -5;         // used in 1969
  released.record.last_used = kDay;  // as an older version has it, without the store's clock
  for (Release* const each : {&old, &odd, &released}) disk.put(*each, State::kComplete);
  std::ofstream(disk.store() / "clock") << 31 * kDay;
  Host host(disk);
  for (const Release* const each : {&old, &odd, &released}) host.run_until_served(*each);
  CHECK(host.report_of(odd)->idle_seconds / kDay == 2);
  CHECK(host.report_of(released)->idle_seconds < kDay);
  host.agent().set_limits({.max_idle_seconds = 30 * kDay});
  CHECK_FALSE(host.report_of(old).has_value());
  CHECK(host.report_of(odd).has_value());
  CHECK(host.report_of(released).has_value());
}

TEST_CASE("nothing goes for a fetch that does not fit, and that takes no space of others") {
  const OnDisk disk;
  Release small = disk.release("small", kMiB), large = disk.release("large", 4 * kMiB);
  disk.put(small, State::kComplete);
  disk.put_manifest(large);
  Host host(disk, 3 * kMiB);
  host.run_until_served(small);
  CHECK(Tracked(host.agent(), {large.link()}).require_failure(host.loop()).code ==
        ErrorCode::kLimit);
  CHECK(host.report_of(large)->problem_kind == Problem::Kind::kNoSpace);
  CHECK(host.stored_bytes() == kMiB);
  host.agent().set_limits({3 * kMiB});  // tidies up
  CHECK(host.report_of(small).has_value());
}

TEST_CASE("a content whose record is of another version is counted, listed and can be had again") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB), gone = disk.release("gone", kMiB);
  for (Release* const each : {&release, &gone}) {
    disk.put(*each, State::kComplete);
    std::ofstream(disk.place_of(*each) / "holding") << "{\"version\": 2}";
  }
  Host host(disk);
  CHECK(host.stored_bytes() == 3 * kMiB);
  CHECK(host.report_of(release)->problem_kind == Problem::Kind::kUnreadable);
  CHECK(host.report_of(release)->record.name == "thing");
  CHECK_FALSE(host.agent().link_of(release.id()).has_value());
  CHECK_FALSE(
      host.answer_to([&](auto done) { host.agent().set_pinned(release.id(), {true}, done); }));
  CHECK(host.answer_to([&](auto done) { host.agent().remove(gone.id(), done); }));
  host.want(release);
  host.run_until_is(release, Activity::kServing);
  CHECK(host.report_of(release)->problem.empty());
  CHECK(host.report_of(release)->record.state == State::kComplete);
}

TEST_CASE("a seeded path that is gone is said to be, and served again when it is back") {
  const OnDisk disk;
  Release release = disk.release("thing", kMiB);
  const fs::path away = release.source.string() + ".away";
  bool seeded = false;
  {
    Host host(disk);
    host.agent().seeder().seed({{release.source}},
                               [&](const Result<Link>& link) { seeded = link.has_value(); });
    host.run_until([&] { return seeded; });
  }
  fs::rename(release.source, away);
  Host host(disk);
  host.run_until([&] { return host.report_of(release)->problem_kind == Problem::Kind::kMissing; });
  CHECK(host.report_of(release)->activity == Activity::kIdle);
  fs::rename(away, release.source);
  host.run_until([&] {
    host.agent().set_limits({});  // looks after all
    return host.report_of(release)->activity == Activity::kServing;
  });
  CHECK(host.report_of(release)->problem.empty());
}

TEST_CASE("what is removed and wanted again at once is not taken for what lies there still") {
  const OnDisk disk;
  Release release = disk.release("thing", kMiB);
  disk.put(release, State::kComplete);
  Host host(disk);
  host.run_until_served(release);
  bool removed = false;
  host.agent().remove(release.id(), [&](const Status& done) { removed = done.has_value(); });
  host.want(release);
  host.run_until_is(release, Activity::kFetching);
  CHECK(removed);
  CHECK(host.report_of(release)->record.state == State::kWanted);
}

TEST_CASE(
    "a copy of a seeded path into the store holds its space, and leaves nothing if it fails") {
  const OnDisk disk;
  const Release release = disk.release("thing", 2 * kMiB);
  Host host(disk);
  host.seed(release);
  std::optional<Status> copied;
  // Posted tasks run in order, so `action` comes after the reservation and before the copy ends.
  const auto copy_and = [&](const std::function<void()>& action) {
    host.agent().seeder().copy_to_cache(release.id(), [&](const Status& done) { copied = done; });
    const std::function<void()> poll = [&] {
      if (host.stored_bytes() == 0 && !copied) return host.loop().post(poll);
      CHECK(host.stored_bytes() == 2 * kMiB);
      CHECK_FALSE(host.agent().report(release.id())->record.in_store());
      action();
    };
    host.loop().post(poll);
    host.run_until([&] { return copied.has_value(); });
  };
  SECTION("undisturbed") {
    copy_and([] {});
    CHECK(copied->has_value());
    CHECK(!host.report_of(release)->record.is_seeded());
    CHECK(host.stored_bytes() == 2 * kMiB);
    return;
  }
  SECTION("removed meanwhile") {
    copy_and([&] { host.agent().remove(release.id(), nullptr); });
    REQUIRE_FALSE(copied->has_value());
    CHECK(copied->error().cause == Cause::kNotFound);
    CHECK_FALSE(fs::exists(disk.place_of(release)));
  }
  SECTION("stopped meanwhile") {
    copy_and([&] { host.agent().stop(Duration::zero(), [] {}); });
    REQUIRE_FALSE(copied->has_value());
    CHECK(copied->error().code == ErrorCode::kInterrupted);
  }
  SECTION("changed since it was seeded") {
    std::ofstream(release.source) << std::string(2 * kMiB, 'x');
    copy_and([] {});
    REQUIRE_FALSE(copied->has_value());
    CHECK(copied->error().code == ErrorCode::kCorrupt);
  }
  CHECK(host.stored_bytes() == 0);
  CHECK_FALSE(fs::exists(disk.place_of(release) / "data"));
}

TEST_CASE("an agent deletes a copy of a seeded path that it had not recorded when it died") {
  const OnDisk disk;
  const Release release = disk.release("thing", kMiB);
  Host{disk}.seed(release);
  fs::copy_file(release.source, disk.place_of(release) / "data");
  Host host(disk);
  host.run_until([&] { return !fs::exists(disk.place_of(release) / "data"); });
  host.run_until_served(release);
  CHECK(fs::exists(release.source));
}

TEST_CASE("a seeded path whose manifest is lost serves a request, however soon after the start") {
  const OnDisk disk;
  const Release release = disk.release("thing", kMiB);
  Host{disk}.seed(release);
  const fs::path manifest = disk.place_of(release) / "manifest";
  fs::resize_file(manifest, 1);
  if (GENERATE(false, true)) fs::remove(manifest);
  Host host(disk);
  if (GENERATE(false, true))
    host.run_until([&] { return !host.report_of(release)->problem.empty(); });
  Request request{release.link()};
  request.reads = true;
  const Tracked fetch(host.agent(), request);
  fetch.require_complete(host.loop());
  fetch.check_read(host.loop(), release, 0, kMiB);
  CHECK(host.report_of(release)->record.is_seeded());
}

TEST_CASE("a seed just after the start restores the lost manifest of a stored copy") {
  const OnDisk disk;
  Release release = disk.release("thing", kMiB);
  disk.put(release, State::kComplete);
  fs::remove(disk.place_of(release) / "manifest");
  Host host(disk);
  // The loop stalls, so that the scan tends to end before the agent has looked at its store.
  host.loop().post([] { std::this_thread::sleep_for(std::chrono::milliseconds(200)); });
  host.seed(release);
  REQUIRE(fs::exists(disk.place_of(release) / "manifest"));
  Tracked(host.agent(), {release.link()}).require_complete(host.loop());
  CHECK(host.report_of(release)->record.in_store());
}

TEST_CASE("a seed just after the start keeps the path's earlier seed with other options") {
  const OnDisk disk;
  const Release release = disk.release("thing", kMiB);
  Host{disk}.seed(release);
  Host host(disk);
  SeedRequest renamed{{release.source}};
  renamed.name = "other";
  bool is_seeded = false;
  host.agent().seeder().seed(renamed, [&](const Result<Link>& link) { is_seeded = bool(link); });
  host.run_until([&] { return is_seeded; });
  REQUIRE(host.report_of(release).has_value());
  Tracked(host.agent(), {release.link()}).require_complete(host.loop());
}

TEST_CASE("a seed keeps the path's earlier seed with other options, whose manifest is lost") {
  const OnDisk disk;
  const Release release = disk.release("thing", kMiB);
  Host{disk}.seed(release);
  fs::remove(disk.place_of(release) / "manifest");
  Host host(disk);
  SeedRequest renamed{{release.source}};
  renamed.name = "other";
  bool is_seeded = false;
  host.agent().seeder().seed(renamed, [&](const Result<Link>& link) { is_seeded = bool(link); });
  host.run_until([&] { return is_seeded; });
  REQUIRE(host.report_of(release).has_value());
  Tracked(host.agent(), {release.link()}).require_complete(host.loop());
}

TEST_CASE("a seeded path that is put back serves the retry of a failed fetch") {
  const bool has_manifest = GENERATE(true, false);
  const OnDisk disk;
  const Release release = disk.release("thing", kMiB);
  const fs::path moved = release.source.string() + ".moved";
  Host{disk}.seed(release);
  fs::rename(release.source, moved);
  if (!has_manifest) fs::remove(disk.place_of(release) / "manifest");
  Host host(disk);
  Request request{release.link()};
  request.timeout = std::chrono::milliseconds(200);
  CHECK(Tracked(host.agent(), request).require_failure(host.loop()).code ==
        ErrorCode::kUnreachable);
  fs::rename(moved, release.source);
  Tracked(host.agent(), {release.link()}).require_complete(host.loop());
  CHECK(host.report_of(release)->record.is_seeded());
}

TEST_CASE("a seed warns if its path replaces a pinned copy") {
  const bool is_pinned = GENERATE(false, true), is_intact = GENERATE(false, true);
  CAPTURE(is_pinned, is_intact);
  const OnDisk disk;
  Release release = disk.release("thing", kMiB);
  disk.put(release, State::kComplete);
  if (!is_intact) fs::remove_all(disk.place_of(release) / "data");
  Host host(disk);
  host.agent().set_pinned(release.id(), {is_pinned}, nullptr);
  std::vector<std::string> warnings;
  SeedEvents events;
  events.on_warning = [&](const std::string& text) { warnings.push_back(text); };
  bool is_seeded = false;
  host.agent().seeder().seed(
      {{release.source}, release.link(), {}, kMinChunkBytes},
      [&](const Result<Link>& link) { is_seeded = bool(link); }, events);
  host.run_until([&] { return is_seeded; });
  CHECK(host.report_of(release)->record.in_store() == is_intact);
  REQUIRE(warnings.size() == (is_pinned && !is_intact ? 1 : 0));
  for (const std::string& each : warnings) CHECK_THAT(each, Catch::Contains("pinned copy"));
}

TEST_CASE("an agent that stops gives up what it hashes") {
  const OnDisk disk;
  const fs::path large = disk.store() / "large";
  std::ofstream(large).flush();
  fs::resize_file(large, 1'000'000 * kMiB);  // a hole: longer to hash than the test may take
  Host host(disk);
  SeedRequest order;
  order.paths = {large};
  std::optional<Result<Link>> answer;
  host.agent().seeder().seed(order, [&](Result<Link> link) { answer = std::move(link); });
  bool is_stopped = false;
  host.agent().stop(Duration::zero(), [&] { is_stopped = true; });
  host.run_until([&] { return is_stopped && answer.has_value(); });
  CHECK(answer->error().code == ErrorCode::kInterrupted);
}

TEST_CASE("what is seeded and lies in the store already stays there, as its path would") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  disk.put(release, State::kComplete);
  Host host(disk);
  host.run_until_served(release);
  SeedRequest order;
  order.paths = {release.source};
  order.chunk_bytes = kMinChunkBytes;
  std::optional<Result<Link>> answer;
  host.agent().seeder().seed(order, [&](Result<Link> link) { answer = std::move(link); });
  host.run_until([&] { return answer.has_value(); });
  REQUIRE(answer->has_value());
  CHECK((*answer)->content == release.id());
  CHECK(!host.report_of(release)->record.is_seeded());
  CHECK(host.report_of(release)->record.is_pinned());
}

TEST_CASE("contents of an older version's store are idle from their first start on, not each") {
  const OnDisk disk;
  Release release = disk.release("thing", 2 * kMiB);
  REQUIRE_FALSE(release.record.used_at.has_value());
  disk.put(release, State::kComplete);
  { Host host(disk); }
  const auto catalog = Catalog::open(disk.store());
  REQUIRE(catalog.has_value());
  CHECK(catalog->load().value().at(0).record.used_at.has_value());
}

TEST_CASE("a link may name the swarm of a note, before or after that is offered") {
  const OnDisk disk, seeder_disk;
  Release release = disk.release("thing", 1000);
  Host host(disk), seeder(seeder_disk, 0, &host);
  release.record.psk = host.agent().network().public_psk();
  const Link link = seeder.seed(release);
  host.agent().notes().offer(release.id(), Bytes(1));
  const Tracked fetch(host.agent(), {.source = link});
  CHECK(fetch.require_complete(host.loop()).bytes_total == 1000);
  host.agent().notes().offer(release.id(), Bytes(1));
  host.run_until_is(release, Activity::kServing);
}
