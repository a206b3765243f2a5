// Reservation: the cache space of one download. Space for selected files is reserved in the order
// of the requests, so a request that does not fit fails alone. Space for on-demand reads grows as
// they need it. Without an Evictor everything fits.
#pragma once

#include <functional>

#include "engine/consumers.h"
#include "engine/context.h"
#include "engine/entry_editor.h"
#include "net/lifetime.h"

namespace p2p::engine {

class Reservation {
 public:
  using Refuse = std::function<void(Consumer&, const Error&)>;

  Reservation(Context& context, Evictor* evictor, EntryEditor& edit, Consumers& consumers,
              Refuse refuse);
  Reservation(const Reservation&) = delete;
  ~Reservation();

  // Call it first, when the entry has its manifest.
  void on_manifest();
  // Call it when the consumers have changed. New ones are admitted or refused once the disk is
  // measured, and Consumers::notify_change() follows.
  void update();
  bool is_measuring() const { return is_admitting_; }
  // The store is open, and Consumers::have() has its chunks.
  void on_open();

  // The combined selection of the admitted consumers.
  const Selection& selection() const { return selection_; }
  std::uint64_t missing_bytes(const Selection& selection) const;
  // How many of the needed chunks fit now. Consumers::notify_need() follows if more may fit.
  std::size_t fit(const Reader::Need& need);

 private:
  bool fits_with_copy(const Consumer& consumer) const;
  void admit();
  std::uint64_t bytes_for(const Selection& selection) const;
  std::uint64_t stored_bytes_of(Bitfield chunks) const;
  std::size_t fitting(std::size_t wanted) const;
  void evict_chunks(const Error& no_space);

  Context& context_;
  Evictor* const evictor_;
  EntryEditor& edit_;
  const CacheEntry& entry_ = edit_.entry();
  Consumers& consumers_;
  const Refuse refuse_;
  Selection selection_;
  Layout layout_;
  Bitfield zeros_;  // chunks that take no space
  bool is_admitting_ = false, is_evicting_ = false;
  Time next_growth_ = Time::min();  // kNever while the disk is measured for it
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
