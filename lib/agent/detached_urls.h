// DetachedUrls: runs `fetch URL --detach` in the agent. The objects of a URL may change, so the
// request itself is saved, in the store's file `detached`, and each attempt lists them again.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "engine/local_engine.h"
#include "net/state/saved_state.h"

namespace p2p::agent {

// All saved requests together. One with a bundle of certificates has about 220 KiB.
inline constexpr std::size_t kMaxDetachedUrlBytes = std::size_t{16} * 1024 * 1024;

class DetachedUrls {
 public:
  using OnAccepted = std::function<void(const Result<ContentId>&)>;

  // Resumes the saved requests. The engine must be started.
  explicit DetachedUrls(engine::LocalEngine& engine);

  // `done` follows when the origin has granted access, and the request survives a crash.
  Status add(const engine::Request& request, OnAccepted done);

 private:
  struct Fetch {
    std::unique_ptr<engine::Handle> handle;  // null until the next retry
    std::vector<OnAccepted> waiting;
    bool is_saved = false;
  };

  void open(const std::string& line);
  void on_open(const std::string& line);
  void on_failed(const std::string& line, const Error& why);
  void retry();
  void save(engine::OnDone done = nullptr);

  engine::LocalEngine& engine_;
  net::SavedState file_;
  std::map<std::string, Fetch> fetches_;  // by the request, as a line of JSON
  net::Timer retry_timer_{engine_.loop(), [this] { retry(); }};
};

}  // namespace p2p::agent
