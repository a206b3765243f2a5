// AccessCheck: the objects of one request that the origin has yet to let its caller read. A store
// may let a caller list objects that it may not read. Thread-safe.
//
// Order of calls: begin(), then any of the others. A download with the caller's credentials is its
// own check, and reports it by on_read(). Bytes from anywhere else need check() or check_rest().
#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "content/object_list.h"
#include "engine/url/sync/allowed_reads.h"
#include "origin/listing.h"
#include "origin/url.h"

namespace p2p::engine {

// Objects that are tried for one uniform prefix, since the first ones may have vanished.
inline constexpr std::size_t kMaxUniformProbes = 16;

class AccessCheck {
 public:
  enum class State : std::uint8_t {
    kExempt,  // the caller gets no bytes of it
    kPending,
    kAllowedBefore,  // by an earlier check, or by a uniform prefix
    kAllowed,
  };
  struct Config {
    std::shared_ptr<origin::Client> client;
    std::shared_ptr<const origin::Listing> listing;
    FileIds ids;
    std::shared_ptr<AllowedReads> remembered;
    std::vector<origin::BucketUrl> uniform_prefixes;  // see EngineConfig
    Duration timeout;
    unsigned connections;
    // The right to read an object's present version also counts for the listed one.
    bool accepts_replaced = false;
  };

  explicit AccessCheck(Config config);

  // These block. A changed object is reported only if all others may be read.
  // begin() applies what is remembered, and checks the objects that are likely to be refused.
  Status begin(const std::function<State(std::size_t object)>& state_of, bool probes_first,
               const std::stop_token& stop);
  Status check(std::size_t object, const std::stop_token& stop);
  Status check_rest(const std::stop_token& stop);
  void on_read(std::size_t object) { allow(object, State::kAllowed); }

  bool is_pending(std::size_t object) const { return states_[object] == State::kPending; }
  bool has_passed() const { return pending_ == 0; }
  bool has_found_change() const { return has_found_change_; }
  std::vector<Digest> allowed_keys() const { return keys_from(State::kAllowedBefore); }

 private:
  std::vector<std::size_t> pending() const;
  std::vector<Digest> keys_from(State least) const;
  void allow(std::size_t object, State state);
  Status check_all(const std::vector<std::size_t>& objects, const std::stop_token& stop);
  Status check_prefix(const origin::BucketUrl& prefix, const std::stop_token& stop);
  Result<bool> may_read_any(const std::vector<std::size_t>& objects, const std::stop_token& stop);

  const Config config_;
  std::vector<std::atomic<State>> states_;
  std::atomic<std::size_t> pending_ = 0;
  std::atomic<bool> has_found_change_ = false;
  std::uint64_t number_ = 0;  // in AllowedReads
};

}  // namespace p2p::engine
