// SyncLedger: decides how a fetch from a bucket goes on when objects change or vanish under it. It
// has no sockets, threads or clock, and a fetch that meets no change never calls it.
//
// An attempt downloads all objects but those that have changed since its listing, and fails. The
// next one lists again, and first reads what the download would still need into a spool, each
// object by one request and in whichever version it has then. A spooled object is not read again,
// so the attempts end while producers go on.
//
// Order of calls, for each failed attempt:
//
//   on_changed(), perhaps after on_damaged()   next() is ListAgain or Fail
//   on_listed()                                next() is Read, Confirm, Commit or Fail
//   for Read: on_read() or on_unread() for each of its objects, and next() again
//   for Confirm: on_confirmed(), and next() again
//
// After Commit, the download runs. An object that is not found fails the fetch, unless it is small
// and a later listing shows that it was deleted.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

namespace p2p::engine {

// A fetch fails once one object has changed during this many attempts.
inline constexpr unsigned kMaxObjectAttempts = 5;
// Deleted objects with a larger share of the bytes may have been replaced by unlisted ones.
inline constexpr std::size_t kMaxVanishedPercent = 10;

class SyncLedger {
 public:
  struct Version {
    std::uint64_t tag = 0, bytes = 0;  // equal tags stand for equal versions
  };
  enum class Stage : std::uint8_t {
    kListed,
    kNotFoundOnce,
    kLeftToDownload,
    kSpooled,
    kMissing,   // it is not found, and no further attempt is made for it
    kVanished,  // it has left the listing too, so the attempt goes on without it
  };
  struct Object {
    std::string path;
    // In the first attempt, the previous one and this one. Nothing where it is not listed.
    std::optional<Version> first = {}, last = {}, now = {};
    bool was_needed = false;  // by the previous download
    Stage stage = Stage::kListed;

    bool differs_from(const std::optional<Version>& earlier) const;
  };
  enum class ReadFailure {
    kNotFound,
    kUnusable,  // the response is not that object, or there is no space for it
    kOther,
  };

  // Objects are numbered as in on_listed().
  struct Read {
    std::vector<std::size_t> objects;
    bool pauses_first = false;  // a 404 may be brief
  };
  // Does a new listing still have the missing objects?
  struct Confirm {};
  struct ListAgain {};
  struct Commit {};
  struct Fail {
    enum class Reason {
      kKeepsChanging,  // `names` is empty if the object is unknown
      kNeverVerified,  // it was spooled, but its check has needed another read
      kReadFailed,     // the error of its last read explains it
      kMissing,
      kTooManyVanished,
    };
    Reason reason;
    std::vector<std::string> names;
  };
  using Action = std::variant<Read, Confirm, ListAgain, Commit, Fail>;

  // The target's file of this object fails its checksum.
  void on_damaged(const std::string& path) { damaged_.insert(path); }
  // An attempt has failed. `paths` is empty if it does not know which object has changed.
  void on_changed(std::set<std::string> paths);
  // `objects` are sorted by path. `chunk_bytes` is that of the previous download.
  void on_listed(std::vector<Object> objects, std::uint64_t chunk_bytes);
  void on_read(std::size_t object, Version version);
  void on_unread(std::size_t object, ReadFailure why);
  void on_confirmed(const std::set<std::string>& listed);
  void on_spool_lost() { spooled_.clear(); }

  Action next() const;

  unsigned failed_attempts() const { return failed_attempts_; }
  const std::set<std::string>& damaged() const { return damaged_; }
  // From on_listed() to on_changed().
  const std::vector<Object>& objects() const { return objects_; }
  // False for an object that is read only as a neighbour.
  bool has_changed(const Object& object) const;
  // Another change of it would fail the fetch.
  bool is_last_chance(const Object& object) const;

 private:
  unsigned failures_of(const std::string& path) const;
  bool is_404_final(const Object& object) const;
  Action after_failure() const;
  Read second_reads() const;
  Read first_reads() const;
  Action after_reads() const;

  // These span all attempts.
  unsigned failed_attempts_ = 0, unnamed_failures_ = 0;
  std::map<std::string, unsigned> failures_;
  std::set<std::string> spooled_, damaged_;

  // These describe the previous attempt.
  std::set<std::string> stale_;
  bool had_vanished_objects_ = false;

  // These describe the current attempt.
  bool is_listed_ = false;
  std::vector<Object> objects_;
  std::set<std::string> unusable_;
  std::uint64_t chunk_bytes_ = 0;
  bool is_confirmed_ = false;
};

}  // namespace p2p::engine
