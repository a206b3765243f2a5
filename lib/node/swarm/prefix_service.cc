#include "node/swarm/prefix_service.h"

#include <utility>

#include "net/connection/compression.h"
#include "net/jobs.h"

namespace p2p::node {
namespace {

// Whether the prefixes halve the compressed size of their chunks. Segments could save no more.
bool prefixes_pay(const peer::PrefixProbe& probe, const PrefixKey& key, const OlderFiles& older,
                  const net::ContentIo& io) {
  std::size_t with = 0, without = 0;
  for (const PrefixOffer& offer : probe.offers) {
    if (offer.chunk >= io.layout.chunk_count()) return false;
    const std::uint32_t length = io.layout.length_of(offer.chunk);
    Bytes data(std::min(length, net::kPartBytes));
    if (!io.reader->read(offer.chunk, 0, data)) return false;

    const std::size_t alone = net::compressed_size(data);
    const auto prefix = older.find(offer, key);
    without += alone;
    with += prefix ? net::compressed_size(std::move(data), {{prefix->bytes, 0, 0, length}}) : alone;
  }
  return 2 * with <= without;
}

bool has_most_prefixes(const peer::PrefixProbe& probe, const PrefixKey& key,
                       const OlderFiles& older) {
  const auto is_found = [&](const PrefixOffer& offer) {
    return older.find(offer, key).has_value();
  };
  return 2 * std::ranges::count_if(probe.offers, is_found) > std::ssize(probe.offers);
}

}  // namespace

std::shared_ptr<const OlderFiles> PrefixService::older(const net::ContentIo* io) {
  if (lent_ && lent_->is_closed()) lent_.reset();
  if (lent_ || io == nullptr || !find_) return lent_;

  if (!found_) {
    OpenOldSources open = find_();
    found_ = open ? std::make_shared<const OlderFiles>(io->manifest, std::move(open)) : nullptr;
  }
  return *found_;
}

void PrefixService::prepare(const net::ContentIo* io) {
  const auto files = older(io);
  if (io == nullptr || !files || std::exchange(is_prepared_, true)) return;
  loop_.work(
      std::filesystem::path(io->reader->mount()), net::Loop::Job::kSearch,
      [files] { (void)files->versions(); }, [] {});
}

void PrefixService::on_probe(net::ConnectionId id, const PrefixKey& key, peer::PrefixProbe probe,
                             std::shared_ptr<const net::ContentIo> complete) {
  if (!probed_.insert(id).second) return;
  const auto respond = [this, id](bool pays) {
    transport_.send(id, peer::Message(peer::PrefixVerdict{pays}));
  };

  // A host that lacks chunks cannot try them, and relies on the verdict that it has got itself.
  const auto files = older(complete.get());
  if (!files || (!complete && !has_paid_)) return respond(false);
  const MountPoint mount = complete ? complete->reader->mount() : MountPoint();
  net::run_job(
      loop_, mount, net::Loop::Job::kSearch,
      [files, key, probe = std::move(probe), complete = std::move(complete)] {
        return complete ? prefixes_pay(probe, key, *files, *complete)
                        : has_most_prefixes(probe, key, *files);
      },
      lifetime_.guard(respond));
}

void PrefixService::forget(net::ConnectionId id, bool is_last) {
  probed_.erase(id);
  if (!is_last) return;
  found_.reset();
  is_prepared_ = false;
}

}  // namespace p2p::node
