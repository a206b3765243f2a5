#include "release/deployment.h"

#include <catch2/catch.hpp>

#include "tests/release/fake_host.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;
using Catch::Matchers::Contains;
using test::file_text;

struct Deploying : test::FakeHost {
  void start() {
    outcome.reset();
    deployment.emplace(loop, thread, folder, backend(), options,
                       DeployEvents{[this](const Result<Outcome>& done) { outcome = done; }});
  }
  Result<Outcome> wait() {
    run_until([this] { return outcome.has_value(); });
    return *outcome;
  }

  Result<Outcome> install(const ContentId& id) {
    start();
    deployment->install(Link{id});
    return wait();
  }
  Result<Outcome> roll_back() {
    start();
    deployment->roll_back(bad, [this](const ContentId& id) { return Supply{backend(), Link{id}}; });
    return wait();
  }
  void install_both() {
    REQUIRE(install(good));
    REQUIRE(install(bad));
    engine.downloads = 0;
  }

  // The files of each share one chunk.
  const ContentId good = build({{".env", "sample"},
                                {"cache/own", "first"},
                                {"cache/routes", "warm"},
                                {"log/.keep", ""},
                                {"version", "1"}});
  const ContentId bad = build({{".env", "sample"},
                               {"cache/own", "other"},
                               {"cache/routes", "warm"},
                               {"log/.keep", ""},
                               {"version", "2"}});
  const fs::path kept = folder.path_of(good);
  DeployOptions options;
  net::JobThreads thread{loop, 1, kFolderJobsTimeout};
  std::optional<Deployment> deployment;
  std::optional<Result<Outcome>> outcome;
};

std::string in_release(const std::string& script) { return "cd $P2P_RELEASE_PATH && " + script; }

}  // namespace

TEST_CASE_METHOD(Deploying, "a file that has become a symlink needs no download") {
  options.restores = GENERATE(false, true);
  options.command = in_release("ln -sf ../shared/.env .env");
  install_both();
  REQUIRE((GENERATE(false, true) ? roll_back() : install(good)));
  CHECK(folder.current() == good);
  CHECK(fs::is_symlink(kept / ".env"));
  CHECK(engine.downloads + engine.reads == 0);
}

TEST_CASE_METHOD(Deploying, "a hook's edit beside a linked file is made only once") {
  options.restores = true;
  options.command = in_release("ln -sf ../shared/.env .env && echo more >>version");
  install_both();
  REQUIRE(install(good));
  CHECK(file_text(kept / "version") == "1more\n");
}

TEST_CASE_METHOD(Deploying, "a hook that has written into a file needs its published bytes") {
  options.restores = GENERATE(false, true);
  options.command = in_release("grep -qx sample .env && echo secret >.env");
  install_both();

  engine.is_online = false;
  const Result<Outcome> refused = install(good);
  REQUIRE_FALSE(refused);
  CHECK(refused.error().code == ErrorCode::kCorrupt);
  CHECK(deployment->has_skipped_command() == options.restores);
  CHECK_FALSE(deployment->failed_command());
  CHECK(folder.current() == (options.restores ? good : bad));

  engine.is_online = true;
  REQUIRE(install(good));

  // The fetched file is kept.
  REQUIRE(install(bad));
  engine.is_online = false;
  CHECK(install(good));
}

TEST_CASE_METHOD(Deploying, "an edit is not mistaken for a change by a later hook") {
  options.command = in_release("echo x >>cache/own");
  install_both();
  std::ofstream(kept / "version") << "x";
  fs::last_write_time(kept / "version", {});
  REQUIRE(roll_back());
  CHECK(file_text(kept / "version") == "x");
  CHECK_THAT(install(good).error().message, Contains("version") && Contains("--overwrite"));

  options.overwrite = true;
  REQUIRE(install(good));
  CHECK(file_text(kept / "version") == "1");
  CHECK(check_release(folder, good));
  CHECK_FALSE(has_changed_files(folder, good));
}

TEST_CASE_METHOD(Deploying, "a damaged record of paths blocks only a hook that needs it") {
  const bool changes_files = GENERATE(false, true);
  options.command = in_release(changes_files ? "ln -sf version .env" : "true");
  install_both();
  const auto manifest = engine.builds[good].manifest;
  const auto tree = ReleaseTree::open(folder, good, *manifest);
  REQUIRE(PathRecord::load(folder, good, tree.value()).value());

  fs::resize_file(folder.paths_of(good), fs::file_size(folder.paths_of(good)) - 1);
  CHECK_FALSE(PathRecord::load(folder, good, tree.value()).value());
  CHECK(roll_back().has_value() != changes_files);
}

TEST_CASE_METHOD(Deploying, "missing files come from another release, whatever a hook has edited") {
  options.before = "echo secret >.env; touch made; " + hook();
  install_both();
  fs::remove(kept / "cache/routes");
  engine.is_online = false;

  REQUIRE(roll_back());
  CHECK(file_text(kept / "cache/routes") == "warm");
  CHECK(file_text(kept / ".env") == "secret\n");
  CHECK(fs::exists(kept / "made"));
  CHECK(hook_log() == "start end start end ");
  CHECK(engine.downloads + engine.reads == 0);
  CHECK_FALSE(has_changed_files(folder, good));
}

TEST_CASE_METHOD(Deploying, "a file that differs in the other release comes from the engine") {
  options.before = hook();
  install_both();
  fs::remove_all(kept / "cache");
  const bool is_rollback = GENERATE(false, true);
  const auto go_back = [&] { return is_rollback ? roll_back() : install(good); };

  engine.is_online = false;
  const Result<Outcome> refused = go_back();
  REQUIRE_FALSE(refused);
  CHECK(refused.error().code == (is_rollback ? ErrorCode::kCorrupt : ErrorCode::kUnreachable));
  CHECK_THAT(refused.error().message,
             Contains("cache/own and 1 more file") && !Contains("corrupt"));
  CHECK_FALSE(fs::exists(kept / "cache"));
  CHECK(folder.current() == bad);

  engine.is_online = true;
  REQUIRE(go_back());
  CHECK(file_text(kept / "cache/own") == "first");
  CHECK(hook_log() == "start end start end ");
  CHECK(engine.downloads == 0);
}

TEST_CASE_METHOD(Deploying, "wrong bytes from the engine are not put back") {
  install_both();
  fs::remove(kept / "cache/own");
  engine.builds[good].bytes[6] ^= 1;
  CHECK_FALSE(roll_back());
  CHECK_FALSE(fs::exists(kept / "cache/own"));
}

TEST_CASE_METHOD(Deploying, "nothing is put back through a symlink, or over other data") {
  install_both();
  fs::remove_all(kept / "cache");
  fs::remove(kept / "version");
  SECTION("symlink") {
    fs::create_directory(temp / "outside");
    fs::create_directory_symlink(temp / "outside", kept / "cache");
    REQUIRE(roll_back());
    CHECK(file_text(kept / "version") == "1");
    CHECK(fs::is_symlink(kept / "cache"));
    CHECK(fs::is_empty(temp / "outside"));
  }
  SECTION("file") {
    std::ofstream(kept / "cache") << "data";
    CHECK_FALSE(roll_back());
    CHECK(file_text(kept / "cache") == "data");
  }
}

TEST_CASE_METHOD(Deploying, "only wrong bytes are called corrupt") {
  install_both();
  const auto time = fs::last_write_time(kept / "version");
  std::ofstream(kept / "version") << "x";
  fs::last_write_time(kept / "version", time);
  CHECK_THAT(roll_back().error().message, Contains("is corrupt"));
}

TEST_CASE_METHOD(Deploying, "a failed switch takes the restored files back") {
  options.command = in_release("test -f log/.keep && rm -r log && ln -s ../../data log");
  install_both();
  const fs::path obstacle = folder.path() / ".current.next";
  fs::remove(obstacle);
  fs::create_directory(obstacle);

  CHECK_FALSE(roll_back());
  CHECK(folder.current() == bad);
  CHECK(fs::read_symlink(kept / "log") == "../../data");

  fs::remove(obstacle);
  REQUIRE(roll_back());
  CHECK(folder.current() == good);
}

TEST_CASE_METHOD(Deploying, "an abandoned deployment records its hook, and does not switch") {
  REQUIRE(install(good));
  const ContentId slow = build({{"slow", "1"}});
  options.before = hook();
  start();
  deployment->install(Link{slow});
  CHECK_FALSE(deployment->abandon_after_before());
  run_until([this] { return hook_log() == "start "; });

  CHECK(deployment->abandon_after_before());
  finish_hook();
  CHECK(wait().value() == Outcome::kUnchanged);
  CHECK(folder.current() == good);

  CHECK(install(slow).value() == Outcome::kSwitched);
  CHECK(hook_log() == "start end ");
}

}  // namespace p2p::release
