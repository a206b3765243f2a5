// A releases folder whose engine copies from local builds, and whose hooks the test controls.
#pragma once

#include <algorithm>
#include <catch2/catch.hpp>
#include <fstream>
#include <map>
#include <string>
#include <vector>

#include "crypto/digest.h"
#include "engine/proxy_handle.h"
#include "net/log.h"
#include "release/deployment.h"
#include "storage/scan/scan.h"
#include "tests/support/file_text.h"
#include "tests/support/run_until.h"
#include "tests/support/temp_folder.h"

namespace p2p::test {

using Files = std::map<std::string, std::string>;

struct Build {
  std::filesystem::path path;
  std::shared_ptr<const Manifest> manifest;
  std::string bytes;
};

class FakeEngine : public engine::Engine {
 public:
  explicit FakeEngine(net::Loop& loop) : loop_(loop) {}

  std::unique_ptr<engine::Handle> attempt(engine::Request request, engine::AttemptNotes,
                                          engine::Events events) override {
    const auto found = builds.find(request.link()->content);
    const bool is_local = request.link()->local_copy.has_value();
    downloads += request.target.has_value();
    reads += request.reads;
    const Build* build =
        found != builds.end() && (is_online || is_local) ? &found->second : nullptr;
    return std::make_unique<FakeHandle>(loop_, std::move(request), std::move(events), build);
  }
  std::unique_ptr<engine::SeedHandle> seed(engine::SeedRequest, engine::SeedEvents) override {
    return nullptr;
  }
  void stop(Duration, std::function<void()> done) override { loop_.post(std::move(done)); }

  std::map<ContentId, Build> builds;
  bool is_online = true;
  int downloads = 0, reads = 0;

 private:
  struct FakeBytes : ByteSource {
    void read(Read, std::uint64_t offset, std::size_t count, Done done) override {
      done(bytes_of(text).subspan(offset, count));
    }
    void cancel(Read) override {}

    std::string text;
  };

  class FakeHandle : public engine::ProxyHandle {
   public:
    FakeHandle(net::Loop& loop, engine::Request request, engine::Events events, const Build* build)
        : ProxyHandle(loop, std::move(request), std::move(events)) {
      if (build == nullptr) {
        emit(events_.on_failed, unreachable_error("no peer has it"));
        return;
      }

      content_ = request_.link()->content;
      manifest_ = build->manifest;
      bytes_->text = build->bytes;
      if (request_.target)
        std::filesystem::copy(build->path, *request_.target->output,
                              std::filesystem::copy_options::recursive);
      emit(events_.on_open);
      if (!request_.reads) emit(events_.on_complete, engine::FetchProgress());
    }

    std::shared_ptr<ByteSource> bytes() override { return bytes_; }

   private:
    void close() override {}

    const std::shared_ptr<FakeBytes> bytes_ = std::make_shared<FakeBytes>();
  };

  net::Loop& loop_;
};

class FakeHost {
 public:
  FakeHost() {
    init_crypto();
    net::set_log_level(net::LogLevel::kError);
  }

  ContentId build(const Files& files) {
    Build made{temp / ("build-" + std::to_string(engine.builds.size()))};
    for (const auto& [name, text] : files) {
      std::filesystem::create_directories((made.path / name).parent_path());
      std::ofstream(made.path / name) << text;
      made.bytes += text;
    }
    made.manifest = scan_path(made.path, {}).value().manifest;
    const ContentId id = content_id_of(encode_manifest(*made.manifest));
    engine.builds[id] = made;
    return id;
  }

  release::Backend backend() {
    return {[this] { return Result<engine::Engine*>(&engine); }};
  }

  void run_until(const std::function<bool()>& is_done) { run_loop_until(loop, is_done); }

  // Notes "start" and "end" in hook_log(). In a release with a file `slow`, it waits in between for
  // finish_hook().
  std::string hook() const {
    return "log=" + (temp / "log").string() +
           "; printf 'start ' >>$log; while [ -e slow ] && [ ! -e " + (temp / "go").string() +
           " ]; do sleep 0.01; done; printf 'end ' >>$log";
  }
  std::string hook_log() const { return file_text(temp / "log"); }
  void finish_hook() const { std::ofstream(temp / "go") << "go"; }

  TempFolder temp;
  release::ReleasesFolder folder{temp / "app"};
  net::Loop loop;
  FakeEngine engine{loop};
};

}  // namespace p2p::test
