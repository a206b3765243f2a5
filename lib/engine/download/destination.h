// Destination: where one download writes, and which of its consumers it has space for.
//
//   kCache     the store of an agent or a mount. Space is reserved in the order of the requests, so
//              a request that does not fit fails alone. Space for on-demand reads grows as needed.
//   kOnlyCopy  the target of one command of an agent, the recipient, as for `--copy none`
//   kInPlace   the target of an engine without a cache
//
// Order of calls: on_manifest(); update() until it is not measuring; prepare(); on_open();
// on_transfer(). After that, update() follows each change of the consumers.
#pragma once

#include <functional>
#include <memory>

#include "engine/consumers.h"
#include "engine/context.h"
#include "engine/entry_editor.h"
#include "engine/storage.h"

namespace p2p::engine {

class Download;

// What a Supply and a Destination share with their download.
struct DownloadParts {
  Context& context;
  EntryEditor& edit;
  Consumers& consumers;
  Download& download;
  const CacheEntry& entry = edit.entry();
};

class Destination : protected DownloadParts {
 public:
  enum class Kind { kCache, kOnlyCopy, kInPlace };

  Destination(const DownloadParts& parts, Kind its_kind, OpenStore its_opener,
              std::shared_ptr<Consumer> its_recipient = nullptr);
  virtual ~Destination() = default;

  void on_manifest();
  // Admits or refuses new consumers. If the disk must be measured for that,
  // Consumers::notify_change() follows.
  virtual void update() { admit(); }
  virtual bool is_measuring() const { return false; }
  virtual void prepare(StoreOptions&) {}
  virtual void on_open(const DownloadStore&) {}
  // Consumers::have() has the stored chunks.
  void on_transfer();
  // `is_blocked`: a write is in progress, and no data arrives.
  virtual void tick(bool /*is_blocked*/, Time) {}
  // The consumers need another destination, or chunks that this one has left out.
  virtual bool needs_restart() const { return false; }
  // How many of the needed chunks fit now. Consumers::notify_need() follows if more may fit.
  virtual std::size_t fit(const Reader::Need& need) { return need.chunks.size(); }

  // The combined selection of the admitted consumers.
  const Selection& selection() const { return selection_; }
  // Whether only the chunks are fetched that readers need, and the parts by a sliding window.
  bool is_on_demand() const;
  std::uint64_t missing_bytes(const Selection& selection) const;
  Side side() const { return kind == Kind::kCache ? Side::kStore : Side::kTarget; }

  const Kind kind;
  const OpenStore opener;
  const std::shared_ptr<Consumer> recipient;  // null unless it is kOnlyCopy

 protected:
  // The consumer counts as having space. Refuses it, unless that is so.
  virtual void reserve(Consumer&) {}
  void admit();
  Consumers::Filter lacking_space() const;
  Selection selection_of(const Consumers::Filter& filter) const;
  std::uint64_t bytes_for(const Selection& selection) const;
  std::uint64_t stored_bytes_of(Bitfield chunks) const;

  Layout layout_;
  Bitfield selected_;  // when the store was opened; of size 0: all chunks

 private:
  Selection selection_;
  Bitfield zeros_;  // chunks that take no space
};

// `opener` is that of the engine's Storage. `recipient` may be null.
std::unique_ptr<Destination> choose_destination(const DownloadParts& parts, OpenStore opener,
                                                std::shared_ptr<Consumer> recipient);
std::unique_ptr<Destination> cache_destination(const DownloadParts& parts, OpenStore opener);

}  // namespace p2p::engine
