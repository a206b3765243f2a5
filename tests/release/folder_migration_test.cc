#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <csignal>

#include "base/fields.h"
#include "os/private_file.h"
#include "release/follower.h"
#include "tests/release/fake_host.h"
#include "tests/release/rollout_fixtures.h"

namespace p2p::release {
namespace {

// Release 1 was current, and release 2, whose canaries are the zone `canary`, is current now. As
// version 0.1 leaves it, the folder has a record but no memory.
struct OldFolder {
  OldFolder() {
    init_crypto();
    list.origin.reset();
    const Fd lock = releases.lock().value();
    for (const Release& release : list.releases) {
      std::filesystem::create_directory(releases.path_of(release.content));
      REQUIRE(releases.switch_to(release.content, 3, false));
    }
    save_record(releases.path() / ".last-word",
                SignedRecord::sign(Appointment::make(root, root.id(), 1), root, link.key(), 2,
                                   link.secret, list.encode()));
    claim();  // makes the host's key
  }

  // As version 0.2 writes it, after the canary stage has passed.
  void add_short_memory() const {
    const Bytes bytes = FieldWriter::encode([&](FieldWriter& fields) {
      const std::vector<ReleaseTag> rejected = {9};
      fields.record("", [&] {
        fields.numbers("", 40u, 2u, 7u, list.newest()->tag(), list.newest()->tag(), 0u);
        fields.list(rejected, 1, "", [&](ReleaseTag tag) { fields.numbers("", tag); });
        fields.clipped(std::string("why"), kMaxWhyBytes, "");
        fields.clipped(std::string("output"), kMaxOutputBytes, "");
        fields.bytes(ByteView(), ContentId::kSize, "");
        fields.numbers("", 0u);
      });
    });
    REQUIRE(write_private_file(memory_file(), std::string(text_of(bytes)), Replace::kYes));
  }

  FollowedFolder claim() const { return FollowedFolder::claim(releases.path(), link).value(); }
  std::filesystem::path memory_file() const { return releases.path() / ".rollout"; }

  // Returns the memory that the next start reads.
  HostMemory migrate(const std::string& zone) const {
    REQUIRE(claim().migrate(zone));
    return claim().memory.value();
  }

  // Migrates in a process that may write only so many bytes to a file, and returns its wait status.
  // `on_limit` is SIG_DFL for a crash, or SIG_IGN for a write error. The exit code is 1 after an
  // error that has left a complete memory in the process.
  int migrate_within(rlim_t bytes, sighandler_t on_limit) const {
    FollowedFolder folder = claim();
    const pid_t child = fork();
    if (child == 0) {
      const rlimit no_core{0, 0}, size{bytes, bytes};
      setrlimit(RLIMIT_CORE, &no_core);
      setrlimit(RLIMIT_FSIZE, &size);
      std::signal(SIGXFSZ, on_limit);
      const Status migrated = folder.migrate("canary");
      _exit(migrated ? 0 : folder.memory && folder.memory->previous ? 1 : 2);
    }
    int status = 0;
    REQUIRE(waitpid(child, &status, 0) == child);
    return status;
  }

  test::TempFolder temp;
  ReleasesFolder releases{temp / "app"};
  ReleaseList list = fixtures::list_of("pc");
  const Signer root = Signer::random();
  const NameLink link{"app", root.id(), {}, Secret::random()};
};

}  // namespace

TEST_CASE("a canary of 0.1 stays a canary, and bakes again") {
  const OldFolder old;
  const HostMemory memory = old.migrate("canary");
  CHECK(memory.canary_number == 2);
  CHECK(memory.canary_tag == old.list.newest()->tag());
  CHECK(memory.outcome.stage == 0);
  CHECK(memory.previous.value().content == fixtures::content(1));

  HostRollout rollout({{old.claim().host_key.id(), memory.machine}, "other"}, memory,
                      fixtures::content(2));
  rollout.on_releases({1, 2}, old.list, {});
  rollout.on_installed(std::nullopt, true, {});
  SendReport last;
  while (const auto action = rollout.poll_action())
    if (const auto* sent = std::get_if<SendReport>(&*action)) last = *sent;
  CHECK(last.report.is_canary);
  CHECK(last.report.state == FollowerState::kCurrent);
  CHECK_FALSE(last.report.has_just_joined);
  CHECK(last.shown.bake_left == fixtures::kBakeSeconds);
}

TEST_CASE("another host of 0.1 that runs the release shows that its stage has passed") {
  const OldFolder old;
  const HostMemory memory = old.migrate("other");
  CHECK(memory.canary_number == 0);
  CHECK(memory.outcome == StageOutcome{old.list.newest()->attempt(), kFleetStage});
}

TEST_CASE("a lost or corrupt memory of a later version passes no stage") {
  const OldFolder old;
  SECTION("lost") { std::filesystem::create_directory(old.releases.records()); }
  SECTION("corrupt") { REQUIRE(write_private_file(old.memory_file(), "?", Replace::kYes)); }
  CHECK(old.migrate("other") == HostMemory{.previous = Installation{fixtures::content(1)}});
}

TEST_CASE("a memory of 0.2 keeps all its fields, and gains the previous release") {
  const OldFolder old;
  old.add_short_memory();
  const ReleaseTag tag = old.list.newest()->tag();
  CHECK(old.migrate("other") == HostMemory{.machine = 7,
                                           .run = 40,
                                           .canary_number = 2,
                                           .canary_tag = tag,
                                           .rejected = {9},
                                           .why = "why",
                                           .output = "output",
                                           .previous = Installation{fixtures::content(1)},
                                           .outcome = {tag, kFleetStage}});
}

TEST_CASE("a memory that has its installation is not migrated") {
  const OldFolder old;
  const HostMemory memory{.machine = 7, .installed = Installation{fixtures::content(2), 2}};
  REQUIRE(
      write_private_file(old.memory_file(), std::string(text_of(memory.encode())), Replace::kYes));
  CHECK(old.migrate_within(0, SIG_DFL) == 0);
  CHECK(old.claim().memory == memory);
}

TEST_CASE("a folder's migration survives a crash or a write error at any byte") {
  const OldFolder old;
  const bool has_memory = GENERATE(false, true), crashes = GENERATE(false, true);
  if (has_memory) old.add_short_memory();
  const std::optional<HostMemory> before = old.claim().memory;
  FollowedFolder undisturbed = old.claim();
  REQUIRE(undisturbed.migrate("canary"));
  undisturbed.lock = Fd();
  std::filesystem::remove(old.memory_file());
  if (has_memory) old.add_short_memory();

  for (rlim_t bytes = 0; bytes < undisturbed.memory.value().encode().size(); ++bytes) {
    CAPTURE(bytes);
    const int status = old.migrate_within(bytes, crashes ? SIG_DFL : SIG_IGN);
    REQUIRE((crashes ? WTERMSIG(status) == SIGXFSZ : WEXITSTATUS(status) == 1));
    REQUIRE(old.claim().memory == before);
  }
  CHECK(old.migrate("canary") == undisturbed.memory);

  // After a crash that follows the write, nothing is left to write.
  std::filesystem::create_directory(old.releases.records());
  CHECK(old.migrate_within(0, SIG_DFL) == 0);
  CHECK(old.claim().memory == undisturbed.memory);
}

}  // namespace p2p::release
