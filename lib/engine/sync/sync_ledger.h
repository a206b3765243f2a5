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
//   on_listed()                                next() is Read, Probe, Commit or Fail
//   for Read: on_read() or on_unread() for each of its objects, and next() again
//   for Probe: on_probed(), and next() again
//
// After Commit, the download runs. The rule for --delete: it is suspended while an object is listed
// but not found, unless all such objects are new, small, and still appear after
// kMaxObjectAttempts attempts. storage/update/sync_rule.h applies that to the kinds of targets.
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
// If more objects stay listed but are not found, by both measures, the server is at fault.
inline constexpr std::size_t kMaxSkippedObjects = 2, kMaxSkippedPercent = 10;
inline constexpr std::size_t kMaxServerProbes = 16;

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
    kMissing,  // the attempt goes on without it
  };
  struct Object {
    std::string path;
    // In the first attempt, the previous one and this one. Nothing where it is not listed.
    std::optional<Version> first = {}, last = {}, now = {};
    bool was_needed = false;  // by the previous download
    Stage stage = Stage::kListed;

    bool differs_from(const std::optional<Version>& earlier) const;
  };
  // The objects that a fetch may leave out if they are not found.
  enum class Skips {
    kNone,     // it is for a single object
    kChanged,  // its command cannot be told which are missing
    kAny,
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
  // Does the server find any of these?
  struct Probe {
    std::vector<std::size_t> objects;
  };
  struct ListAgain {};
  struct Commit {
    std::vector<std::string> missing;  // unless it is empty, nothing may be deleted
  };
  struct Fail {
    enum class Reason {
      kKeepsChanging,  // `names` is empty if the object is unknown
      kNeverVerified,  // it was spooled, but its check has needed another read
      kReadFailed,     // the error of its last read explains it
      kTooManyMissing,
    };
    Reason reason;
    std::vector<std::string> names;
  };
  using Action = std::variant<Read, Probe, ListAgain, Commit, Fail>;

  // The target's file of this object fails its checksum.
  void on_damaged(const std::string& path) { damaged_.insert(path); }
  // An attempt has failed. `paths` is empty if it does not know which object has changed.
  void on_changed(std::set<std::string> paths);
  // `objects` are sorted by path. `chunk_bytes` is that of the previous download.
  void on_listed(std::vector<Object> objects, std::uint64_t chunk_bytes, Skips skips);
  void on_read(std::size_t object, Version version);
  void on_unread(std::size_t object, ReadFailure why);
  void on_probed(bool has_found) {
    server_ = has_found ? Server::kFindsOthers : Server::kFindsNothing;
  }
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
  enum class Server { kUnprobed, kFindsOthers, kFindsNothing };

  unsigned failures_of(const std::string& path) const;
  bool may_skip(const Object& object) const;
  bool is_short_lived(const Object& object) const;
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
  bool has_missed_objects_ = false;

  // These describe the current attempt.
  bool is_listed_ = false;
  std::vector<Object> objects_;
  std::set<std::string> unusable_;
  std::uint64_t chunk_bytes_ = 0;
  Skips skips_ = Skips::kNone;
  Server server_ = Server::kUnprobed;
};

}  // namespace p2p::engine
