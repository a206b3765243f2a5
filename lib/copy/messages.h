// The messages between `p2p cp` and `p2p cp-host`. Unknown ops and keys are skipped.
//
// The source gets a SeedJob for each path. It sends Progress, and a Seeding for each in order.
// A host gets a FetchJob for each. It sends Progress, Listening, any changes, and a Done for each.
// Both may send Failed instead, and a Warning at any time.
//
// A host gets a Probe at any time after its job, and responds with Probed. It may send a Marker,
// which the source sends back. Both kinds go on serving until their stdin ends.
//
// A source that changes takes several rounds, each with its Seeding, FetchJobs and Dones. The first
// has all files that could be read, the next two retry the others, and the last only deletes. A
// Rescan asks for the next round, or after Stale for a revision of this one that skips more files.
//
// A host that has copies of files in Round::open_files sends Copies before it writes. The source
// responds with Kept, which names those that the open files would not extend.
//
// For a bucket or a hub, a host gets Objects before its job; see copy/listed_source.h.
//
// A participant that cannot use its host's agent, or no longer, sends LeftAgent. A source then
// sends Moved, which the hosts get too.
#pragma once

#include <map>
#include <set>
#include <utility>
#include <vector>

#include "agent/fetch_json.h"
#include "base/json.h"
#include "copy/frames.h"
#include "copy/several_sources.h"
#include "storage/files/access_policy.h"
#include "storage/records/url_copy.h"

namespace p2p {

void json_fields(auto& f, DoubtfulExclude& r) { P2P_KEYS(kRequired, meant, refusal); }

}  // namespace p2p

namespace p2p::copy {

struct SeedJob {
  static constexpr const char* kOp = "seed";
  std::string path, name = {};
  TreeOptions tree = {};
  bool rehash = false;
  std::uint16_t port = 0;
  bool has_slash = false;  // it was typed as rsync's users name the files in a folder
  bool is_one_of_several = false;
  std::uint64_t up_limit = 0;  // bytes per second; 0: none
  bool same_owner = false;
  std::vector<DoubtfulExclude> doubts = {};
  std::size_t excludes_from_files = 0;  // so many of the first excludes are from --exclude-from
  PartPatterns part = {};               // as in FetchJob
  bool may_vanish = false;              // it has existed, and is not the only source
  bool deletes = false;                 // the hosts delete the files that it lacks
  bool skips_unreadable = false;
  bool as_is = false;  // no copy on a host is protected from a file that is being written
  std::vector<std::string> link_excludes = {};  // Manifest::excludes of a downloaded link
  bool uses_agent = false;                      // if its host has one
  bool gitignore = false;
  friend void json_fields(auto& f, SeedJob& r) {
    P2P_KEYS(kOptional, path, name, tree, rehash, port, has_slash, is_one_of_several, up_limit,
             same_owner, doubts, excludes_from_files);
    P2P_KEYS(kOptional, part, may_vanish, deletes, skips_unreadable, as_is);
    P2P_KEYS(kSparse, link_excludes, uses_agent, gitignore);
    bool relays_copies = true;  // a source of 0.9.0 needs it to fill Round::open_files
    f("relays_copies", relays_copies, Presence::kOptional);
  }
};

using FileSizes = std::map<std::string, std::uint64_t>;  // by path within a content

// A file that is open for writing, or the copy of it on a host.
struct OpenFile {
  std::string path;  // within a content
  std::size_t entry = 0;
  std::uint64_t bytes = 0;
  std::string hash = {};  // of a copy, in hex; empty if that is longer or unreadable
  friend void json_fields(auto& f, OpenFile& r) { P2P_KEYS(kRequired, path, entry, bytes, hash); }
};

struct Round {
  // The numbers are sent.
  enum class Kind {
    kWhole = 0,
    kPartial = 1,  // deletes nothing
    kDeletions = 2,
    kWithheldDeletions = 3,  // only counts them, since a file is missing or open
  };
  unsigned number = 0;
  Kind kind = Kind::kWhole;
  EntryRanges skipped = {};
  std::string failure = {};   // in the last round: names the files that could not be copied
  FileSizes half_saved = {};  // possibly so; they must not replace copies above these sizes
  FileSizes open_text = {};   // these replace longer copies, with a warning
  std::vector<std::string> spared_extensions = {};  // for kDeletions; see spare_extensions()

  std::vector<OpenFile> open_files = {};  // these may only extend their copies
  // In the last round, these name open files.
  std::string deletions_stopped_by = {}, empty_or_binary = {};

  std::uint64_t vanished_bytes = 0;  // in the last round: of the first round's content

  bool is_last() const { return kind != Kind::kPartial; }
  bool has_files() const { return kind == Kind::kWhole || kind == Kind::kPartial; }
  friend void json_fields(auto& f, Round& r) {
    P2P_KEYS(kOptional, number, kind, skipped, failure, half_saved, vanished_bytes);
    P2P_KEYS(kOptional, open_text, spared_extensions, open_files, deletions_stopped_by,
             empty_or_binary);
  }
};

struct Seeding {
  static constexpr const char* kOp = "seeding";
  Link link = {};
  std::string name = {};
  bool is_folder = false;
  std::uint64_t bytes = 0;
  // A host that shares the source's disk finds the same inode at this real path.
  std::string path = {};
  std::uint64_t inode = 0;
  std::vector<std::string> sample = {};  // of its paths, by which a host recognizes a copy
  // Some files in a subfolder with its own name that it does not also have at the top.
  std::vector<std::string> nested = {};
  unsigned mode = 0777;
  std::string address = {};  // on the network on which the user has named its host, if known
  std::string disk = {};     // disk_id()
  std::string backing = {};  // backing_path()
  std::int64_t ctime_ns = 0;
  bool hides_inode = false;  // its mount may invent inode numbers
  std::string home = {};     // of its user
  unsigned plain_mode = 0;   // of a new top folder, which does not get the ACL
  std::size_t index = 0;     // among the sources that have not vanished
  Round round = {};
  std::uint32_t group = 0;
  GroupNames groups = {};          // all of its groups
  GroupNames project_groups = {};  // those that may read a file which others may not
  // The groups that have any access which others lack. A coordinator of 0.9.0 needs them to refuse
  // an unsafe copy to a host of 0.8.0.
  std::set<std::uint32_t> favored_groups = {};
  std::size_t unreadable = 0;  // the number of paths that it has skipped
  std::vector<std::string> matched_excludes = {};
  bool gitignore = false;  // it has obeyed that of the SeedJob
  friend void json_fields(auto& f, Seeding& r) {
    P2P_KEYS(kRequired, link, name, is_folder, bytes, path, inode);
    P2P_KEYS(kOptional, sample, nested, mode, address, disk, backing, ctime_ns, hides_inode, home);
    P2P_KEYS(kOptional, plain_mode, index, round, group, project_groups, unreadable);
    P2P_KEYS(kOptional, matched_excludes, groups, favored_groups, gitignore);
  }
};

// In place of the first Seeding.
struct Vanished {
  static constexpr const char* kOp = "vanished";
  std::string path;
  bool is_unreadable = false;  // it is there, but skipped
  friend void json_fields(auto& f, Vanished& r) {
    P2P_KEYS(kRequired, path);
    P2P_KEYS(kOptional, is_unreadable);
  }
};

// The source has failed to read a chunk that a host wants.
struct Stale {
  static constexpr const char* kOp = "stale";
  std::size_t index = 0;
  friend void json_fields(auto& f, Stale& r) { P2P_KEYS(kRequired, index); }
};

// A host has longer copies of files in Round::half_saved, and waits for another job.
struct Shrunk {
  static constexpr const char* kOp = "shrunk";
  std::size_t index = 0;
  ContentId content;
  FileSizes earlier_sizes;
  friend void json_fields(auto& f, Shrunk& r) {
    P2P_KEYS(kRequired, index, content, earlier_sizes);
  }
};

struct Copies {
  static constexpr const char* kOp = "copies";
  std::uint64_t id = 0;
  std::size_t index = 0;
  ContentId content;
  std::vector<OpenFile> files;
  std::size_t host = 0;  // set by the coordinator
  friend void json_fields(auto& f, Copies& r) {
    P2P_KEYS(kRequired, id, index, content, files, host);
  }
};

// There is no response for an outdated content, since the host then gets another job.
struct Kept {
  static constexpr const char* kOp = "kept";
  std::uint64_t id = 0;
  std::size_t host = 0;
  std::vector<OpenFile> files = {};
  friend void json_fields(auto& f, Kept& r) { P2P_KEYS(kRequired, id, host, files); }
};

struct Rescan {
  static constexpr const char* kOp = "rescan";
  std::size_t index = 0;
  bool is_round_done = false;
  FileSizes earlier_sizes = {};
  friend void json_fields(auto& f, Rescan& r) {
    P2P_KEYS(kRequired, index, is_round_done, earlier_sizes);
  }
};

// A part of an encoded ObjectList, in base64.
struct Objects {
  static constexpr const char* kOp = "objects";
  std::string data;
  friend void json_fields(auto& f, Objects& r) { P2P_KEYS(kRequired, data); }
};

// The source of a job is that list. Its content has only some of the objects.
struct ListedSource {
  // The numbers are sent.
  enum class Step {
    kSurvey = 0,   // the host reports what it lacks
    kPreview = 1,  // the same for --dry-run, so it also reports the changes
    kCopy = 2,
  };
  Step step = Step::kCopy;
  WeakChecksum weak_checksum = WeakChecksum::kNone;
  EntryRanges staged = {};             // the objects that the content has
  std::vector<std::string> only = {};  // the list is of these; the content may have none of them
  ObjectList objects = {};             // not sent with the job
  friend void json_fields(auto& f, ListedSource& r) {
    P2P_KEYS(kRequired, step, weak_checksum, staged, only);
  }
};

struct FetchJob {
  static constexpr const char* kOp = "fetch";
  Seeding source;
  std::string path;
  bool is_copy_itself = false;  // else a folder goes into `path`
  PartPatterns part;
  Placement placement;
  bool same_owner = false, overwrite = false, dry_run = false;
  std::uint16_t port = 0;
  std::vector<std::string> excludes = {};  // as in SeedJob
  bool has_slash = false;                  // likewise
  std::uint64_t up_limit = 0;              // likewise
  bool lists = false;                      // it sends the changes also if it makes them
  // The other sources that have this one's name in their path, with their inodes.
  std::vector<std::pair<std::string, std::uint64_t>> namesakes = {};
  bool is_one_of_several = false;
  std::string host = {};                     // as the user has named it
  std::vector<DoubtfulExclude> doubts = {};  // as in SeedJob
  std::size_t excludes_from_files = 0;       // as in SeedJob
  bool dereferences = true;                  // -L, or not known
  bool uses_agent = false;                   // as in SeedJob
  std::optional<ListedSource> listed = {};
  bool has_written = false;                // not sent: an earlier round has written the target
  net::BandwidthLimits agent_limits = {};  // not sent: for a comparison, which bypasses the agent
  friend void json_fields(auto& f, FetchJob& job) {
    {
      FetchJob& r = job;
      P2P_KEYS(kOptional, source, path, is_copy_itself, part, same_owner, overwrite, dry_run, port);
      P2P_KEYS(kOptional, excludes, has_slash, up_limit, lists, is_one_of_several, namesakes, host);
      P2P_KEYS(kOptional, doubts, dereferences, excludes_from_files, uses_agent);
      P2P_KEYS(kSparse, listed);
    }
    Placement& r = job.placement;
    P2P_KEYS(kOptional, allocates, updates, deletes, rehashes, max_deletes);
    P2P_KEYS(kSparse, deletes_excluded, deletes_before, allows_empty, private_entries);
  }
};

struct Progress {
  static constexpr const char* kOp = "progress";
  std::uint64_t bytes = 0, total = 0;  // hashed by the source, or verified by a host
  std::uint64_t disk_blocks = 0;       // read and written, which shows that a long sync is at work
  std::uint64_t received = 0;          // `bytes`, and the chunks that a host has begun to receive
  bool operator==(const Progress&) const = default;
  friend void json_fields(auto& f, Progress& r) {
    P2P_KEYS(kOptional, bytes, total, disk_blocks);
    P2P_KEYS(kSparse, received);
  }
};

struct Listening {
  static constexpr const char* kOp = "listening";
  Endpoint address;
  bool is_tunnelled = false;  // it cannot reach the source
  bool is_agent = false;
  friend void json_fields(auto& f, Listening& r) {
    P2P_KEYS(kRequired, address, is_tunnelled);
    P2P_KEYS(kSparse, is_agent);
  }
};

struct LeftAgent {
  static constexpr const char* kOp = "left_agent";
  std::string reason;
  friend void json_fields(auto& f, LeftAgent& r) { P2P_KEYS(kRequired, reason); }
};

// The source serves all of its contents at other addresses.
struct Moved {
  static constexpr const char* kOp = "moved";
  std::vector<HostPort> seeders;
  friend void json_fields(auto& f, Moved& r) { P2P_KEYS(kRequired, seeders); }
};

struct Probe {
  static constexpr const char* kOp = "probe";
  Endpoint address;
  friend void json_fields(auto& f, Probe& r) { P2P_KEYS(kRequired, address); }
};

struct Probed {
  static constexpr const char* kOp = "probed";
  bool is_reachable = false;
  friend void json_fields(auto& f, Probed& r) { P2P_KEYS(kRequired, is_reachable); }
};

// A host has put a marker into its target. The source looks for it in `folder`, above it, and
// below it by `backing`. It responds with the folder that has it, or an empty one.
struct Marker {
  static constexpr const char* kOp = "marker";
  std::uint64_t id = 0;
  std::string folder;
  std::size_t host = 0;      // set by the coordinator
  std::string backing = {};  // of the target
  friend void json_fields(auto& f, Marker& r) { P2P_KEYS(kRequired, id, folder, host, backing); }
};

// A line of a dry run, or of FetchJob::lists.
struct PendingChange {
  static constexpr const char* kOp = "change";
  std::string change, path, detail;
  bool is_listed = false;  // the host has compared its copy with the Objects
  friend void json_fields(auto& f, PendingChange& r) {
    P2P_KEYS(kOptional, change, path, detail);
    P2P_KEYS(kSparse, is_listed);
  }
};

struct Done {
  static constexpr const char* kOp = "done";
  std::string path;
  std::uint64_t bytes_fetched = 0;
  std::optional<UpdateCounts> updated = std::nullopt;  // if the target existed
  std::optional<UpdateCounts> written = std::nullopt;  // otherwise, or if it was overwritten
  std::size_t index = 0;                               // of the source
  unsigned round = 0;
  bool has_written = false;  // else it has only compared
  std::size_t withheld_deletions = 0;
  std::vector<std::string> kept = {};                 // the open files whose earlier copies stay
  std::optional<EntryRanges> lacking = std::nullopt;  // the result of a survey

  UpdateCounts counts() const { return updated.value_or(written.value_or(UpdateCounts())); }
  friend void json_fields(auto& f, Done& r) {
    P2P_KEYS(kOptional, path, bytes_fetched, updated, written, index, round, has_written,
             withheld_deletions, kept);
    P2P_KEYS(kSparse, lacking);
  }
};

// A line of the sender's log. On stderr, it could arrive after the message that ends the copy.
struct Warning {
  static constexpr const char* kOp = "warning";
  std::string message;
  friend void json_fields(auto& f, Warning& r) { P2P_KEYS(kRequired, message); }
};

struct Failed {
  static constexpr const char* kOp = "failed";
  int exit_code = 0;
  std::string message, cause;
  friend void json_fields(auto& f, Failed& r) { P2P_KEYS(kRequired, exit_code, message, cause); }
};

inline Frame frame_of(const nlohmann::json& message) {
  return {Frame::Type::kMessage, 0, dump_exact(message)};
}

// Calls `handler` with the message, if it is one of `Messages`. Errors: kMalformed.
template <typename... Messages>
Status dispatch(const Frame& frame, const auto& handler) {
  try {
    const nlohmann::json json = parse_exact(frame.payload);
    const auto op = json.at("op").get<std::string>();
    ((op == Messages::kOp ? handler(json.get<Messages>()) : void()), ...);
    return {};
  } catch (const nlohmann::json::exception&) {
    return malformed_error("p2p on the other side sent an invalid message");
  }
}

}  // namespace p2p::copy
