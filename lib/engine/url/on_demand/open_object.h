// OpenObject: an object that the programs on an on-demand mount are reading. It holds an ordinary
// request for that object, which keeps it in the store, and passes the reads to its Reader.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <variant>

#include "engine/consumer.h"
#include "engine/context.h"
#include "engine/url/on_demand/object_demand.h"
#include "engine/url/on_demand/served_chunks.h"
#include "net/inbox.h"
#include "net/jobs.h"
#include "origin/listing.h"

namespace p2p::engine {

// The kernel does not report that a file is closed, so an object is released once it is unread for
// this long. A download of the whole object gets longer, since only its end makes it shareable.
inline constexpr Duration kObjectIdleTime = std::chrono::seconds(2);
inline constexpr Duration kDownloadIdleTime = std::chrono::seconds(10);

// Resolves the consumer's URL, and attaches it to its transfer.
using Submit = std::function<void(const std::shared_ptr<Consumer>&)>;

// A read that is answered once, on any thread but the loop's, since `done` may block.
struct ObjectRead {
  ByteSource::Read number;
  std::uint64_t offset;
  std::size_t bytes;
  ByteSource::Done done;
  std::atomic<bool> is_answered = false;

  void answer(const Result<ByteView>& got) {
    if (!is_answered.exchange(true)) done(got);
  }
};

class OpenObject {
 public:
  // The parts that all objects of a mount share.
  struct Mount {
    Context& context;
    Consumer& consumer;
    const Submit submit;
    net::JobThreads answers{context.loop, 1};
    bool has_warned_of_space = false;

    void fail(const std::shared_ptr<ObjectRead>& read, const Error& why) {
      answers.post([read, why] { read->answer(why); });
    }
    // Says that an object of this size cannot fit into the store, and what to do.
    std::string too_large_text(std::uint64_t bytes) const;
  };
  // The facts about an object that outlast its release.
  struct History {
    bool is_allowed = false;  // the origin has let the mount's caller read it
    bool was_too_large = false;
  };

  // `listing` has only this object. `on_release` must destroy this.
  OpenObject(Mount& mount, origin::Listing listing, History& history, ServedChunks served,
             std::function<void()> on_release);
  OpenObject(const OpenObject&) = delete;
  ~OpenObject();

  // The offset is within the object.
  void read(const std::shared_ptr<ObjectRead>& read);
  void cancel(ByteSource::Read number);
  // True if releasing it now would interrupt neither a read nor a download.
  bool is_idle() const;

 private:
  struct AwaitingSpace {};
  struct Requested {
    Requested(net::Loop& loop, std::shared_ptr<Consumer> its_consumer)
        : consumer(std::move(its_consumer)), handle(consumer->make_handle()), inbox(loop) {}

    std::shared_ptr<Consumer> consumer;
    std::unique_ptr<Handle> handle;
    net::Inbox inbox;  // for the results of its reads
    bool is_checked = false;
  };
  struct Pending {
    std::shared_ptr<ObjectRead> read;
    bool awaits_check = false, is_forwarded = false;
  };

  Demand demand() const;
  void request();
  void end_request();
  void on_checked();
  void forward_reads();
  void on_answered(ByteSource::Read number, const Status& outcome);
  void on_record_failed(const Error& why);
  bool may_wait_for_space();
  void on_failed(const Error& why);
  void schedule_release();
  void on_timer();

  Mount& mount_;
  const origin::Listing listing_;
  const std::string url_;
  History& history_;
  const std::function<void()> on_release_;

  const ServedChunks served_;
  ObjectDemand demand_;
  // An error stays for a moment, since the kernel repeats a failed read at once.
  std::variant<AwaitingSpace, Requested, Error> state_;
  std::map<ByteSource::Read, Pending> pending_;
  std::optional<Time> lacks_space_since_;
  net::Timer timer_{mount_.context.loop, [this] { on_timer(); }};
};

}  // namespace p2p::engine
