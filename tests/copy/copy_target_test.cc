// Each test plays the engine and the source. Only a comparison uses a real seeder, on loopback.
#include <catch2/catch.hpp>

#include "copy/host/target.h"
#include "engine/local_engine.h"
#include "engine/network.h"
#include "engine/proxy_handle.h"
#include "os/disk_space.h"
#include "tests/copy/copy_job.h"
#include "tests/support/run_until.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;
using test::write_tree;

// Writes nothing. The test ends each download.
class ScriptedEngine : public engine::Engine {
 public:
  class Download : public engine::ProxyHandle {
   public:
    Download(ScriptedEngine& owner, engine::Request request, engine::Events events)
        : ProxyHandle(owner.loop_, std::move(request), std::move(events)) {
      manifest_ = owner.manifest_;
    }

    void complete() {
      engine::FetchProgress done;
      done.path = *request_.target->output;
      emit(events_.on_complete, done);
    }
    void fail(const Error& why) { check(why); }
    std::shared_ptr<ByteSource> bytes() override { return nullptr; }

   private:
    void close() override {}
  };

  ScriptedEngine(net::Loop& loop, std::shared_ptr<const Manifest> manifest)
      : loop_(loop), manifest_(std::move(manifest)) {}

  std::unique_ptr<engine::Handle> attempt(engine::Request request, engine::AttemptNotes,
                                          engine::Events events) override {
    requests.push_back(request);
    auto download = std::make_unique<Download>(*this, std::move(request), std::move(events));
    latest = download.get();
    return download;
  }
  std::unique_ptr<engine::SeedHandle> seed(engine::SeedRequest, engine::SeedEvents) override {
    return nullptr;
  }
  void stop(Duration, std::function<void()> done) override { loop_.post(std::move(done)); }

  std::vector<engine::Request> requests;
  Download* latest = nullptr;

 private:
  net::Loop& loop_;
  const std::shared_ptr<const Manifest> manifest_;
};

struct CopyingHost : test::CopyJob {
  void start() {
    target.emplace(loop, scripted, job, home,
                   CopyTarget::Handlers{[this](const auto& message) { sent.push_back(message); },
                                        [this](const auto& end) { ends.push_back(end); },
                                        [this] { return tunnel; }});
  }

  void serve_source() {
    engine::EngineConfig config;
    config.network.listen = Endpoint{*IpAddress::parse("127.0.0.1"), 0};
    config.network.answers_announces = true;
    seeder.emplace(loop, std::move(config));
    REQUIRE(seeder->start());
    seeding = seeder->seed(
        {.paths = {source}, .link = job.source.link, .scan = std::make_shared<Scan>(scan())}, {});
    job.source.link.seeders = seeder->network().addresses();
  }

  // An update of a target that may be the source itself, through a network file system.
  Marker start_on_shared_disk() {
    write_tree(place, files);
    job.source.disk = kSharedDisk;
    job.placement.updates = job.placement.deletes = true;
    start();
    test::run_loop_until(loop, [&] { return !sent.empty(); });
    return sent.front().get<Marker>();
  }
  bool has_marker(Marker marker) const {
    marker.folder = place;
    return !find_marker(marker).folder.empty();
  }

  const engine::Request& wait_for_request(std::size_t number = 1) {
    test::run_loop_until(loop, [&] { return scripted.requests.size() >= number || !ends.empty(); });
    REQUIRE(scripted.requests.size() == number);
    return scripted.requests.back();
  }
  Result<Done> wait_for_end() {
    test::run_loop_until(loop, [&] { return !ends.empty(); });
    return ends.front();
  }
  ErrorCode wait_for_failure() {
    const Result<Done> end = wait_for_end();
    REQUIRE_FALSE(end);
    return end.error().code;
  }

  net::Loop loop;
  ScriptedEngine scripted{loop, manifest};
  std::optional<engine::LocalEngine> seeder;
  std::unique_ptr<engine::SeedHandle> seeding;
  Result<HostPort> tunnel = unreachable_error("no tunnel");
  std::vector<nlohmann::json> sent;
  std::vector<Result<Done>> ends;
  std::optional<CopyTarget> target;
};

TEST_CASE_METHOD(CopyingHost, "a new target is downloaded, and its end is reported once") {
  job.source.index = 3;
  start();
  CHECK(wait_for_request().target->output == place);
  CHECK(ends.empty());

  scripted.latest->complete();
  scripted.latest->fail(io_error("no longer served"));
  const Done done = wait_for_end().value();
  CHECK(done.index == 3);
  CHECK(done.has_written);
  CHECK(done.counts() == UpdateCounts{.added = 2});
  CHECK(ends.size() == 1);
  CHECK_FALSE(target->interrupt());
}

TEST_CASE_METHOD(CopyingHost, "a target that is in use is tried until it is free") {
  start();
  for (std::size_t attempt = 1; attempt <= 3; ++attempt) {
    wait_for_request(attempt);
    scripted.latest->fail(exists_error(Cause::kInUse, "being written"));
  }
  wait_for_request(4);
  CHECK(target->is_waiting());

  scripted.latest->complete();
  CHECK(wait_for_end().has_value());
  CHECK_FALSE(target->is_waiting());
}

TEST_CASE_METHOD(CopyingHost, "a target that has appeared is tried only once more") {
  start();
  for (std::size_t attempt = 1; attempt <= 2; ++attempt) {
    wait_for_request(attempt);
    scripted.latest->fail(exists_error("exists"));
  }
  CHECK(wait_for_failure() == ErrorCode::kExists);
}

TEST_CASE_METHOD(CopyingHost, "an unreachable source is tried through a tunnel, if there is one") {
  const HostPort address{"127.0.0.1", 7001};
  tunnel = address;
  start();
  wait_for_request();
  scripted.latest->fail(unreachable_error("no route"));
  CHECK(wait_for_request(2).link()->seeders == std::vector{address});

  tunnel = unreachable_error("no other tunnel");
  scripted.latest->fail(unreachable_error("no route"));
  CHECK(wait_for_failure() == ErrorCode::kUnreachable);
}

TEST_CASE_METHOD(CopyingHost, "an interrupted target is not tried again") {
  start();
  wait_for_request();
  const bool has_failed_first = GENERATE(false, true);
  if (has_failed_first) scripted.latest->fail(exists_error(Cause::kInUse, "being written"));

  CHECK(target->interrupt());
  CHECK(wait_for_failure() == (has_failed_first ? ErrorCode::kExists : ErrorCode::kInterrupted));
  CHECK(scripted.requests.size() == 1);
}

TEST_CASE_METHOD(CopyingHost,
                 "a shared target is written only once the source has not found its marker") {
  Marker marker = start_on_shared_disk();
  CHECK(marker.folder == source);
  CHECK(has_marker(marker));
  CHECK(scripted.requests.empty());

  target->on_marker({marker.id + 1, source});  // for another target
  marker.folder = "";
  target->on_marker(marker);
  CHECK(wait_for_request().target->placement.deletes);
  CHECK_FALSE(has_marker(marker));
}

TEST_CASE_METHOD(CopyingHost, "a target whose marker the source finds in itself is never written") {
  const Marker marker = start_on_shared_disk();
  target->on_marker(marker);

  CHECK_FALSE(wait_for_end().value().has_written);
  CHECK(scripted.requests.empty());
  CHECK_FALSE(has_marker(marker));
}

TEST_CASE_METHOD(CopyingHost, "an interrupted target removes its marker") {
  const Marker marker = start_on_shared_disk();
  CHECK_FALSE(target->interrupt());
  CHECK_FALSE(has_marker(marker));
}

TEST_CASE_METHOD(CopyingHost, "a half-saved file does not replace a longer copy") {
  write_tree(place, {{"a", "a longer version"}});
  job.placement.updates = true;
  job.source.round.half_saved = {{"a", 5}};
  start();
  test::run_loop_until(loop, [&] { return !sent.empty(); });

  CHECK(sent.front().get<Shrunk>().earlier_sizes == FileSizes{{"a", 16}});
  CHECK(scripted.requests.empty());
  CHECK(ends.empty());
}

TEST_CASE_METHOD(CopyingHost, "a round that withholds deletions only counts them") {
  write_tree(place, files);
  write_tree(place, {{"surplus", "old"}});
  job.placement.updates = job.placement.deletes = true;
  job.source.round = {.number = 2, .kind = Round::Kind::kWithheldDeletions, .skipped = {{0, 2}}};
  serve_source();
  start();

  const Done done = wait_for_end().value();
  CHECK(done.round == 2);
  CHECK(done.withheld_deletions == 1);
  CHECK(scripted.requests.empty());
  CHECK(fs::exists(place / "surplus"));
}

TEST_CASE_METHOD(CopyingHost, "without --update, an existing target is compared first") {
  write_tree(place, files);
  serve_source();

  SECTION("an equal one is done") {
    start();
    CHECK_FALSE(wait_for_end().value().has_written);
    CHECK(scripted.requests.empty());
  }
  SECTION("another one is refused") {
    write_tree(place, {{"a", "other"}});
    start();
    CHECK(wait_for_failure() == ErrorCode::kExists);
    CHECK(scripted.requests.empty());
  }
  SECTION("--overwrite replaces another one") {
    write_tree(place, {{"surplus", "old"}});
    job.overwrite = true;
    start();
    CHECK(wait_for_request().target->overwrite);
    scripted.latest->complete();
    CHECK(wait_for_end().value().counts().deleted == 1);
  }
}

TEST_CASE_METHOD(CopyingHost, "a dry run reports its changes, and creates nothing") {
  job.dry_run = true;
  serve_source();
  start();

  CHECK_FALSE(wait_for_end().value().has_written);
  std::vector<std::string> paths;
  paths.reserve(sent.size());
  for (const nlohmann::json& line : sent) paths.push_back(line.get<PendingChange>().path);
  CHECK(paths == std::vector<std::string>{"./", "a", "b"});
  CHECK(scripted.requests.empty());
  CHECK_FALSE(fs::exists(destination));
}

}  // namespace
}  // namespace p2p::copy
