// Agent: what a host has of contents, kept in a store, fetched when asked for, and served to peers.
// Everything runs on its loop's thread, but for disks: the loop touches the store at most, and no
// path elsewhere. agent.cc: its life and what is asked of it; agent_contents.cc: how a content is
// looked at, checked, fetched and hosted; agent_room.cc: what goes for room; agent_older.cc: what
// of a content older ones have; agent_seed.cc: paths of this host that are served from where they
// lie; agent_blobs.cc: files that are read from an origin.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <vector>

#include "agent/blobs.h"
#include "agent/catalog.h"
#include "agent/readable.h"
#include "agent/retention.h"
#include "agent/room_to_come.h"
#include "agent/stage.h"
#include "agent/store_clock.h"
#include "agent/store_threads.h"
#include "crypto/keyring.h"
#include "node/download.h"
#include "node/node.h"
#include "node/offer.h"
#include "node/peer_question.h"
#include "storage/scan.h"

namespace p2p::agent {

inline constexpr Duration kTickInterval = std::chrono::seconds(1);
// Retention is looked after, and times of use are written, so often.
inline constexpr Duration kTidyInterval = std::chrono::seconds(10);
// The store's clock is written so often: what a death may take from it.
inline constexpr Duration kClockInterval = std::chrono::minutes(10);
// Whoever looks at a path for so long hears that its disk does not answer.
inline constexpr Duration kDiskPatience = std::chrono::seconds(30);
// For changes of the store that are under way: its disk may not answer.
inline constexpr Duration kStoreTime = std::chrono::minutes(10);
inline constexpr Duration kStoreEndTime = std::chrono::seconds(30);
// A stopping agent serves those who still fetch from it for so long.
inline constexpr Duration kDrainTime = std::chrono::seconds(10);
// Then it waits so long for what its fetches do on the disk, which may hang.
inline constexpr Duration kJobsEndTime = std::chrono::seconds(5);

// Beside the contents, and not in place of any: an image has a dozen.
inline constexpr std::size_t kMaxBlobs = 4000;
// What origins said of names, that others may ask for.
inline constexpr std::size_t kMaxNotes = 1000;
static_assert(kMaxBlobs + kMaxNotes <= net::kMaxHostedBlobs);
inline constexpr unsigned kUrlThreads = 4;
// Others are asked for so long.
inline constexpr Duration kQuestionTime = std::chrono::seconds(3);
// A chunk that a client has waited for so long is asked for before others: it is to see that
// something comes.
inline constexpr Duration kBlobReaderPatience = std::chrono::seconds(3);
// Tries to get a blob where peers have vouched for chunks that were not so.
inline constexpr unsigned kMostBlobTries = 3;

// What may change while the agent runs.
struct AgentPolicy {
  std::uint64_t max_bytes = 0;        // of the store; 0: as much as the file system holds
  std::int64_t max_idle_seconds = 0;  // a content that nobody used for so long goes; 0: never
  net::BandwidthLimits limits;        // of the process and of a peer
};

struct AgentConfig {
  std::filesystem::path store;
  Endpoint listen;
  std::vector<HostPort> advertised;  // how others reach this host; port 0: the one listened on
  std::vector<HostPort> trackers;    // announced at and asked, beside those of links
  Keyring cluster_keys;
  std::optional<net::GossipConfig> gossip;
  KeyPair identity = KeyPair::random();
  std::string zone;
  unsigned lanes = 1;
  AgentPolicy policy;
  std::shared_ptr<origin::Client> origins = std::make_shared<origin::Client>();
};

// A content that is complete, and where it lies.
struct Ready {
  ContentId content;
  std::string name;
  std::uint64_t bytes = 0;
  std::filesystem::path data, manifest;
};

// What the agent does with a content now.
enum class Activity { kIdle, kChecking, kFetching, kServing };
inline constexpr Activity kActivities[] = {Activity::kIdle, Activity::kChecking,
                                           Activity::kFetching, Activity::kServing};
std::string_view activity_name(Activity activity);

// Why a content is not what it should be.
struct Problem {
  enum class Kind {
    kNone,
    kNoRoom,      // in the store, or on its disk
    kDamaged,     // what lies there is not the content any more
    kMissing,     // it, or a file of it, is not where it was seeded from
    kChanged,     // a file there has another length than it had
    kNoAnswer,    // of the disk that it was seeded from
    kUnreadable,  // the agent's record of it, or its data
    kNotFetched,  // nobody has it, or nobody waits for it any more
  };
  Kind kind = Kind::kNone;
  std::string text;

  static Problem of(const Error& why);
};
// As `p2p list --json` has it: "no-room". Empty where there is none.
std::string_view problem_name(Problem::Kind kind);

// How a content stands, for those who look.
struct ContentReport {
  Holding holding;
  Activity activity = Activity::kIdle;
  std::string problem;  // why it is not what it should be; empty where it is
  Problem::Kind problem_kind = Problem::Kind::kNone;
  std::int64_t idle_seconds = 0;  // by the store's clock: what max_idle_seconds counts
  bool in_use = false;
  std::uint64_t bytes_verified = 0;
  std::uint64_t bytes_older = 0;  // of them, found in older contents since the start
  std::size_t peers = 0;
  double rate = 0;  // of what comes in, bytes a second
};

// Since the start.
struct AgentCounts {
  std::uint64_t fetched = 0, failed = 0;  // downloads that ended
  std::uint64_t older_bytes = 0;          // that older contents had of those that are complete
  std::uint64_t removed = 0;              // contents, from the store
  std::uint64_t origin_bytes = 0;         // read from origins
};

using OrderId = std::uint64_t;

std::int64_t wall_clock_seconds();  // since 1970

// What becomes of an order. Exactly one of on_ready and on_failed, unless it is released before.
// What on_ready says outlives the agent's death, and so does a pin that came with the order.
struct OrderHandlers {
  std::function<void(const net::FetchProgress&)> on_progress = nullptr;
  std::function<void(const Ready&)> on_ready;
  std::function<void(const Error&)> on_failed;
  // Once, unless on_failed comes first: the order is on disk, so it is gone on with after a restart
  // where it is detached; or why not.
  std::function<void(const Status&)> on_noted = nullptr;
  // Each second while nothing comes in.
  std::function<void(const net::FetchWait&)> on_waiting = nullptr;
};

struct FetchOrder {
  Link link;
  bool pin = false;
  // The agent goes on by itself, also after a restart, when the order is released.
  bool detached = false;
  // As in net::DownloadConfig, and the order's own: whoever else waits for the content may have
  // more.
  Duration patience = std::chrono::seconds(30);
  std::optional<BlobOrder> blob = std::nullopt;  // in place of the link
};

struct SeedOrder {
  std::filesystem::path path;      // absolute
  std::optional<Link> link;        // of which it is to be one more seeder
  std::vector<HostPort> trackers;  // that its link is to name, beside the agent's
  std::optional<std::uint32_t> chunk_bytes;
  std::string name;  // of the content; empty: that of the path
  bool rehash = false;
  std::function<void(std::uint64_t done_bytes, std::uint64_t total_bytes)> on_progress = nullptr;
  // What the person should know of the path, a sentence each; before the end.
  std::function<void(const std::vector<std::string>& notes)> on_notes = nullptr;
};

class Agent {
 public:
  Agent(net::Loop& loop, AgentConfig config);
  // Waits for what is being written.
  ~Agent();

  // Opens the store, listens, joins the cluster, serves what is complete and goes on with what is
  // wanted.
  Status start();
  const Endpoint& local() const { return node_->transport().local(); }
  net::PayloadBytes payload() const { return node_->payload(); }
  std::vector<HostPort> addresses() const;

  // Until release() the content stays in the store. Handlers are called from the loop, never from
  // within the call.
  OrderId fetch(FetchOrder order, OrderHandlers handlers);
  // A fetch that nobody else waits for ends, unless it is detached.
  void release(OrderId order);
  // To read it, also while it is being fetched. `done` is called from the loop, never within the
  // call; with kUnreachable where it is not here and nobody fetches it. As long as somebody keeps
  // what it gets, the content stays in the store.
  using OnReadable = std::function<void(Result<std::shared_ptr<Readable>>)>;
  void open(const ContentId& content, OnReadable done);
  // Scans and serves the path; `done` gets the link. Never called from within the call, nor after
  // the agent is gone.
  void seed(SeedOrder order, std::function<void(Result<Link>)> done);

  // By what `p2p list` and a tracker's page show: its name, the path that it is served from, its id
  // as digits or as links spell it, or its swarm's id; of an id the beginning will do. kUsage where
  // that names none, or several: the message lists them.
  Result<ContentId> find(const std::string& text) const;
  // The same; of an image all of its files.
  Result<std::vector<ContentId>> find_all(const std::string& text) const;
  // `done` is called from the loop, never within the call, when report() knows which of the paths
  // that are served are there still; soon also where a disk does not answer.
  void look_at_sources(std::function<void()> done);
  // `done` is called from the loop, never within the call, when what was asked for is on disk: it
  // outlives the agent's death.
  using OnDone = std::function<void(const Status&)>;
  void set_pinned(const ContentId& content, bool pinned, OnDone done);
  // Also what is being fetched, and what is pinned. kUsage for what somebody is copying or reading.
  void remove(const ContentId& content, OnDone done);
  // Removes all that is neither pinned nor in use; `done` hears how many bytes that were.
  void remove_unused(std::function<void(std::uint64_t bytes)> done);
  std::vector<ContentReport> report() const;
  Result<Link> link_of(const ContentId& content) const;
  bool is_in_store(const ContentId& content) const;  // and not served from a path elsewhere
  bool is_blob(const ContentId& content) const;
  std::uint64_t stored_bytes() const;
  const AgentCounts& counts() const { return counts_; }

  // What is to be ordered for the file at this URL; `done` is called from the loop, never within
  // the call.
  void look_at_url(const std::string& url, const std::optional<Sha256>& sha256,
                   std::function<void(Result<BlobOrder>)> done);
  // Of a blob that everybody may have and that is here, or on its way here.
  std::optional<std::uint64_t> bytes_of_blob(const Sha256& digest) const;
  // What others offer under this id; nothing where nobody does. Nobody answers for its truth.
  // `done` is called from the loop, never within the call.
  using OnAnswer = std::function<void(std::optional<Bytes>)>;
  void ask_others(const ContentId& id, OnAnswer done);
  // From now on others get this, in place of what it was. The note that was offered longest ago
  // goes where there are kMaxNotes.
  void offer_note(const ContentId& id, Bytes note);
  // Of the store, for StoreBlobs.
  std::string load_names() const { return catalog_->load_names(); }
  void save_names(std::string text);

  void set_policy(const AgentPolicy& policy);
  const AgentPolicy& policy() const { return config_.policy; }
  void set_cluster_keys(const Keyring& keys);
  const AgentConfig& config() const { return config_; }

  // No new orders; those that wait fail. Peers that fetch from us are served on for at most
  // kDrainTime, then good-byes are said and `done` is called.
  void stop(std::function<void()> done);
  bool stopping() const { return on_stopped_ != nullptr; }

 private:
  struct Content {
    Holding holding;
    std::shared_ptr<const Manifest> manifest;  // null until it is here
    // Of a blob: who vouches for its chunks, once it is complete; how it was ordered last; whose
    // word is not taken any more, and how often that was found out.
    std::shared_ptr<ChunkProofs> proofs;
    std::optional<BlobOrder> order;
    RefusedSigners refused;
    unsigned lies = 0;
    Stage stage;
    Problem problem;
    // The record on the disk could not be used: it is replaced only when somebody fetches or seeds
    // the content anew.
    bool is_unknown = false;
    std::unique_ptr<net::Download> download;
    // Of the node: while fetching, sealing and serving, and while looking where it is complete.
    net::HostedSwarm* swarm = nullptr;
    std::vector<OrderId> orders;         // each holds the content in the store
    std::shared_ptr<Readable> readable;  // from the first chunk on; readers share it
    std::vector<OnReadable> openers;     // who waits for that
    bool detached = false;
    bool used = false;  // since its holding was written
    std::stop_source stop_check;
    std::vector<ContentId> older;     // borrowed by the download
    bool has_damaged = false;         // see Catalog::damaged_of
    std::uint64_t partial_bytes = 0;  // on the disk, of a fetch that has ended early
    Time asked_source = kNever;       // somebody looks whether its source is there, since then
  };
  struct Order {
    ContentId content;
    OrderHandlers handlers;
    Duration patience{0};  // 0: for ever
    Time since{};
    bool answered = false;
  };
  using Change = std::function<Status(const Catalog&)>;

  // agent.cc
  Content* content(const ContentId& id);
  static Error not_here(const ContentId& id);
  // Those that were given before `until`: what was found out for them may be no longer so for later
  // ones.
  void answer(const ContentId& id, const Status& outcome, OrderId until = UINT64_MAX);
  void answer_when_saved(const ContentId& id, OrderId until);
  void give_up(const ContentId& id, Time now);
  void tell_progress(const ContentId& id, const net::FetchProgress& progress);
  static Activity activity_of(const Content& content);
  void touch(Content& content);
  void save(const Content& content, OnDone done = nullptr);
  void save_clock();
  void on_disk(Change change, OnDone done = nullptr);
  void work_at(const std::filesystem::path& path, net::Loop::Job kind, std::function<void()> job,
               std::function<void()> done);
  void later(std::function<void()> task);
  bool is_in_use(const Content& content, bool when_lent = true) const;
  static bool is_read(const Content& content) { return content.readable.use_count() > 1; }
  void set_readable(Content& content, std::shared_ptr<const ChunkReader> reader, Bitfield have);
  void tick();
  bool has_jobs() const;
  void drain();

  // agent_room.cc
  enum class Lent { kStays, kMayGo };
  std::vector<Kept> kept(const ContentId* without = nullptr) const;
  std::vector<Kept> kept_on_disk(const ContentId& without, Lent lent) const;
  std::uint64_t disk_bytes_of(const Content& content) const;
  std::uint64_t bytes_in_store(const Content& content) const;
  RetentionLimits retention() const;
  std::optional<std::uint64_t> free_bytes() const;
  Status make_room(Content& content);
  Error no_room(const Content& content) const;
  Status make_room_for_one_more(bool is_blob);
  void tidy();
  // `why` follows "from the store" in the log.
  void remove_all(const std::vector<ContentId>& ids, const std::string& why);
  void forget(const ContentId& id, OnDone done = nullptr);
  void empty_removed(std::uint64_t bytes);

  // agent_contents.cc
  void load();
  void want(const ContentId& id);
  void look(const ContentId& id);
  void on_looked(const ContentId& id, Found found);
  void set_aside_damaged(Content& content);
  void check(const ContentId& id);
  void on_checked(const ContentId& id, Result<std::vector<FileStamp>> outcome);
  void check_stamps(const ContentId& id);
  enum class Place { kMayBeTaken, kNew };
  void download(const ContentId& id, Place place = Place::kMayBeTaken);
  void on_manifest(const ContentId& id);
  void on_download_end(const ContentId& id, const Status& outcome);
  void seal(const ContentId& id, std::optional<std::vector<FileStamp>> as_checked = std::nullopt);
  void on_sealed(const ContentId& id, OrderId until, Result<std::unique_ptr<FileSet>> sealed);
  net::OfferConfig offer_of(const Holding& holding);
  void serve(const ContentId& id, std::shared_ptr<const ChunkReader> files);
  void unhost(Content& content);
  void rest(Content& content);
  bool is_awaited(const Content& content) const;
  bool is_wanted(const Content& content) const;
  static bool is_running(const Content& content);  // peers get chunks of it
  void fail(const ContentId& id, Problem problem, const Error& why);
  Secret tracker_psk() const;
  net::LinkOwners owners_of(const Holding& holding) const;
  Ready ready(const Content& content) const;

  // agent_blobs.cc
  void take_order(Content& content, const BlobOrder& order);
  net::BlobConfig blob_config(const Content& content) const;
  void keep_blob(Content& content);
  bool try_blob_again(Content& content, const Error& why);
  Secret open_psk() const;
  void end_question(const ContentId& id, std::optional<Bytes> answer = std::nullopt);

  // agent_older.cc
  void borrow_older(Content& content);
  void give_back_older(Content& content);
  bool do_without_older(Content& content);
  void search_older(Content& content);
  void remove_damaged(Content& content);

  // agent_seed.cc
  struct ScanJob;
  void on_scanned(const std::shared_ptr<ScanJob>& job);
  void serve_source(const ContentId& id, ScanJob& job, bool known, OnDone on_saved);
  Secret psk_for_seed(const SeedOrder& order) const;
  void look_after_sources(Time now);
  void on_source_seen(const ContentId& id, Problem found);
  void tell_seen(Time now);

  net::Loop& loop_;
  AgentConfig config_;
  std::shared_ptr<const Catalog> catalog_;
  StoreClock clock_;
  std::unique_ptr<net::Node> node_;
  std::map<ContentId, Content> contents_;               // which stay where they are
  std::vector<std::unique_ptr<net::Download>> ending_;  // of contents that are gone
  // What earlier downloads have of the disk still; see download().
  std::multimap<ContentId, std::weak_ptr<const void>> held_places_;
  std::multiset<ContentId> leaving_;  // what is to be moved out of the way on the disk
  std::multiset<ContentId> lent_;     // see Content::older
  std::map<OrderId, Order> orders_;
  struct Note {
    net::HostedSwarm* swarm;
    std::uint64_t number;
  };
  std::map<ContentId, Note> notes_;
  std::uint64_t next_note_ = 0;
  struct Question {
    std::unique_ptr<net::PeerQuestion> asked;
    OnAnswer done;
  };
  std::map<ContentId, Question> questions_;
  std::shared_ptr<RoomToCome> room_to_come_ = std::make_shared<RoomToCome>();
  OrderId next_order_ = 1;
  std::vector<std::function<void()>> wait_for_sources_;  // see look_at_sources()
  AgentCounts counts_;
  net::Timer tick_timer_, drain_timer_;
  Time next_tidy_, next_clock_, drain_by_ = kNever, leave_by_ = kNever;
  std::function<void()> on_stopped_;
  std::stop_source stop_jobs_;  // scans, when the agent ends
  // Lets what was posted know that the agent is gone.
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  std::shared_ptr<StoreThreads> threads_ = std::make_shared<StoreThreads>();
  net::DiskThread url_threads_{kUrlThreads};  // which wait for web servers
};

}  // namespace p2p::agent
