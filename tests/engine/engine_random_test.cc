// An agent that is asked for anything in any order, whose files are changed, and that dies at any
// moment. What it has answered with success is to hold, also for the next agent with its store.
#include <catch2/catch.hpp>
#include <functional>
#include <map>
#include <set>

#include "tests/engine/hosts.h"
#include "tests/support/file_text.h"

using namespace p2p;
using namespace p2p::engine;
using namespace p2p::engine::test;
using namespace std::chrono_literals;

namespace {

constexpr int kReleases = 5;
constexpr int kSteps = 120;
constexpr std::uint64_t kReleaseBytes = 3 * kMinChunkBytes + 100;

Bytes bytes_of_file(const fs::path& path) {
  const std::string text = p2p::test::file_text(path);
  return {text.begin(), text.end()};
}

// The store as a death at this moment leaves it. Files are shared with the first store, since an
// agent knows its own by their numbers; but not those that it writes to in their place.
void leave(const fs::path& from, const fs::path& to, bool may_share = true) {
  std::error_code ignored;  // what is renamed just now is there or not
  fs::create_directory(to, ignored);
  // A journal is never ahead of its data.
  if (fs::exists(from / "journal", ignored))
    fs::copy_file(from / "journal", to / "journal", ignored);
  ignored.clear();
  for (fs::directory_iterator each(from, ignored), end; !ignored && each != end;
       each.increment(ignored)) {
    const fs::path name = each->path().filename();
    std::error_code gone;
    if (each->is_directory(gone))
      leave(each->path(), to / name, may_share && name.extension() != ".p2p-partial");
    else if (may_share && name != "lock")
      fs::create_hard_link(each->path(), to / name, gone);
    else
      fs::copy_file(each->path(), to / name, gone);
  }
}

// Something that was promised, until somebody asks for something else.
template <typename T>
class Promise {
 public:
  // The answer to the question that is asked now.
  std::function<void(T)> ask() {
    known_.reset();
    return [this, number = ++asked_](T value) {
      if (number == asked_) known_ = value;
    };
  }
  void doubt() { ask(); }
  int asked() const { return asked_; }
  const std::optional<T>& known() const { return known_; }

 private:
  int asked_ = 0;
  std::optional<T> known_;
};

struct Thing {
  explicit Thing(Release made) : release(std::move(made)) {}
  Release release;
  std::optional<Link> link;  // with its seeder
  Promise<bool> is_here, is_pinned;
  bool is_seeded = false;  // by the host, from a path that changes
  int scans = 0;           // that may bring it back whatever was asked since
};

class Life {
 public:
  explicit Life(std::uint64_t seed) : random_(seed) {
    for (const char* name : {"seeder", "store0", "mine"}) fs::create_directory(folder_ / name);
    start(seeder_, "seeder");
    for (int i = 0; i < kReleases; ++i) {
      Thing& thing = things_
                         .emplace_back(std::make_unique<Thing>(
                             Release(folder_.path(), "thing" + std::to_string(i), kReleaseBytes)))
                         .
                         operator*();
      seeder_->seeder().seed({{thing.release.source}, thing.release.link()},
                             [&](Result<Link> link) { thing.link = *std::move(link); });
      run_until([&] { return thing.link.has_value(); });
    }
    start(host_, store());
  }
  ~Life() { handles_.clear(), host_.reset(), seeder_.reset(); }

  void live() {
    for (int step = 0; step < kSteps; ++step) {
      act(*things_[random_.below(things_.size())]);
      if (random_.chance(0.5)) run_for(std::chrono::microseconds(random_.below(20'000)));
    }
    settle();
  }

 private:
  void start(std::optional<LocalEngine>& agent, const std::string& store) {
    agent.emplace(loop_, agent_config(folder_ / store));
    REQUIRE(agent->start().has_value());
  }
  std::string store() const { return "store" + std::to_string(life_); }
  fs::path mine(const Thing& thing) const {
    return folder_ / "mine" / thing.release.source.filename();
  }

  void act(Thing& thing) {
    switch (random_.below(12)) {
      case 0:
      case 1:
      case 2:
        return fetch(thing);
      case 3:
        return release_one();
      case 4:
      case 5:
        return pin(thing, random_.chance(0.5));
      case 6:
        return remove(thing);
      case 7:
        return seed(thing);
      case 8:
        return change(thing);
      case 9:
        return read(thing);
      case 10:
        return random_.chance(0.2) ? collect() : settle();
      default:
        return random_.chance(0.3) ? die() : settle();
    }
  }

  void fetch(Thing& thing) {
    const bool pins = random_.chance(0.3);
    const auto here = thing.is_here.ask();
    const auto pinned = pins ? thing.is_pinned.ask() : std::function<void(bool)>();
    const int number = ++requests_;
    const int asked = thing.is_here.asked();
    Events events;
    events.on_complete = [=, this, &thing](const engine::FetchProgress& done) {
      waiting_.erase(number);
      if (thing.is_here.asked() != asked) return;
      const bool is_good = bytes_of_file(done.path) == bytes_of_file(thing.release.source);
      INFO(done.path << (thing.is_seeded ? ", seeded" : ""));
      CHECK(is_good);
      here(true);
      if (pinned) pinned(true);
    };
    events.on_failed = [=, this, &thing](const Error& why) {
      waiting_.erase(number);
      // Only what somebody meddled with may fail.
      INFO(why.message);
      CHECK((thing.is_here.asked() != asked || thing.is_seeded));
    };
    if (random_.chance(0.2)) host_->open({.source = *thing.link, .detach = true}, {});
    handles_[number] = host_->open({.source = *thing.link, .pin = pins}, std::move(events));
    waiting_.insert(number);
  }

  void release_one() {
    if (handles_.empty()) return;
    const auto which =
        std::next(handles_.begin(), static_cast<std::ptrdiff_t>(random_.below(handles_.size())));
    waiting_.erase(which->first);
    handles_.erase(which);
  }

  void pin(Thing& thing, bool pinned) {
    const auto done = thing.is_pinned.ask();
    ++unanswered_;
    host_->set_pinned(thing.release.id(), {pinned}, [=, this, &thing](const Status& saved) {
      --unanswered_;
      if (saved && thing.scans == 0) done(pinned);  // a seed that ends later pins it
    });
  }

  void remove(Thing& thing) {
    const auto here = thing.is_here.ask();
    thing.is_pinned.doubt();
    ++unanswered_;
    host_->remove(thing.release.id(), [=, this, &thing](const Status& removed) {
      --unanswered_;
      if (!removed || thing.scans > 0) return;
      here(false);
      if (thing.is_here.known() == false) thing.is_seeded = false;
    });
  }

  void seed(Thing& thing) {
    std::error_code ignored;
    const bool is_whole = random_.chance(0.8);
    if (is_whole)
      fs::copy_file(thing.release.source, mine(thing), fs::copy_options::overwrite_existing,
                    ignored);
    const auto here = thing.is_here.ask();
    const int asked = thing.is_here.asked();
    thing.is_pinned.doubt();  // what the store holds already is pinned
    thing.is_seeded = true;
    ++thing.scans;
    ++unanswered_;
    host_->seeder().seed({{mine(thing)}}, [=, this, &thing](Result<Link> link) {
      --unanswered_;
      --thing.scans;
      if (thing.is_here.asked() != asked) return;
      if (is_whole) CHECK(link.has_value());
      if (link && link->content == thing.release.id()) here(true);
    });
  }

  // Of what lies in the store, or was seeded. Not while the agent itself puts it there: then nobody
  // could say whose bytes they are.
  void change(Thing& thing) {
    for (const ContentReport& report : host_->report())
      if (report.record.content == thing.release.id() && report.activity == Activity::kFetching)
        return;
    thing.is_here.doubt();
    const fs::path stored = folder_ / store() / "contents" / thing.release.id().hex() / "data";
    std::error_code ignored;
    for (const fs::path& path : {stored, mine(thing)}) {
      if (!fs::exists(path, ignored)) continue;
      if (random_.chance(0.3)) {
        fs::remove(path, ignored);
        continue;
      }
      fs::permissions(path, fs::perms::owner_write, fs::perm_options::add, ignored);
      std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
      file.seekp(static_cast<std::streamoff>(random_.below(kReleaseBytes)));
      file << "changed";
      file.close();
      // A file's time moves in steps, and nobody else is as quick as this.
      fs::last_write_time(path, fs::file_time_type::clock::now() + ++changes_ * 1s, ignored);
    }
  }

  void read(Thing& thing) {
    if (random_.chance(0.5)) return read_.clear();
    host_->read({.source = StoredSource{thing.release.id().hex()}, .demand = Demand::kOnRead},
                [this](Result<std::shared_ptr<Reader>> reader, const auto&) {
                  if (reader) read_.push_back(*std::move(reader));
                });
  }

  void collect() {
    for (const auto& thing : things_) thing->is_here.doubt();
    ++unanswered_;
    host_->remove_unused([this](std::uint64_t) { --unanswered_; });
  }

  void settle() {
    run_until([&] { return waiting_.empty() && unanswered_ == 0; });
    check();
  }

  void die() {
    const std::string before = store();
    ++life_;
    leave(folder_ / before, folder_ / store());
    read_.clear();
    handles_.clear();
    host_.reset();
    fs::remove_all(folder_ / before);
    waiting_.clear();
    for (const auto& thing : things_) thing->scans = 0;
    unanswered_ = 0;
    start(host_, store());
    check();
  }

  void check() {
    std::map<ContentId, EntryRecord> there;
    for (const ContentReport& report : host_->report())
      there.emplace(report.record.content, report.record);
    for (const auto& thing : things_) {
      const auto found = there.find(thing->release.id());
      INFO("life " << life_ << ", " << thing->release.record.name);
      if (thing->is_here.known() == false) CHECK(found == there.end());
      if (thing->is_here.known() != true) continue;
      REQUIRE(found != there.end());
      CHECK(found->second.state == State::kComplete);
      if (const auto& pinned = thing->is_pinned.known())
        CHECK(found->second.is_pinned() == *pinned);
    }
  }

  void run_for(Duration time) {
    net::Timer timer(loop_, [&] { loop_.stop(); });
    timer.arm(net::Loop::now() + time);
    loop_.run();
  }
  void run_until(const std::function<bool()>& done) {
    const Time deadline = net::Loop::now() + 60s;
    while (!done()) {
      REQUIRE(net::Loop::now() < deadline);
      run_for(1ms);
    }
  }

  Random random_;
  TempFolder folder_;
  net::Loop loop_;
  std::vector<std::unique_ptr<Thing>> things_;
  std::optional<LocalEngine> seeder_, host_;
  std::vector<std::shared_ptr<engine::Reader>> read_;
  std::map<int, std::unique_ptr<Handle>> handles_;
  std::set<int> waiting_;  // of them, without an answer
  int requests_ = 0, unanswered_ = 0, life_ = 0, changes_ = 0;
};

}  // namespace

// Each seed is a test case, so that they run in parallel.
TEMPLATE_TEST_CASE_SIG(
    "whatever an agent is asked for in whatever order, it lives and keeps its word", "",
    ((int seed), seed), 1, 2, 3, 4, 5, 6, 7, 8) {
  Life(seed).live();
}
