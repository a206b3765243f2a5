// Source: finds the manifests and blobs of images, for the mirror and for `p2p images fetch`. The
// registry says what a tag names and who may have it. While it is down, the cluster's public copies
// stand in, and with --serve-private its recorded private ones. Calls block; thread-safe.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "images/blob_sender.h"
#include "images/image_manifest.h"
#include "images/registry.h"
#include "images/registry_list.h"

namespace p2p::images {

// Manifests that are kept in memory, all together; and blobs that they name, of which it is known
// how long they are: those of some hundred images.
inline constexpr std::size_t kMaxKeptManifestBytes = 32 * 1024 * 1024;
inline constexpr std::size_t kMaxKnownBlobs = 50'000;
// Source::record_layers() sends a request for each. Runtimes stack 128 layers at most.
inline constexpr std::size_t kMaxRecordedLayers = 128;
// A manifest that the swarm has not delivered in this time is read from the registry.
inline constexpr Duration kSwarmManifestTime = std::chrono::seconds(1);
// How long peers are searched while the registry fails. If it cannot be reached, the fault may be
// this host's and the runtime may have a way of its own, so the search for an unknown image is
// shorter. After a miss it is shorter still for the rest of that pull.
inline constexpr Duration kOutageSearchTime = std::chrono::seconds(4);
inline constexpr Duration kUnreachableSearchTime = std::chrono::milliseconds(800);
inline constexpr Duration kRepeatedSearchTime = std::chrono::milliseconds(100);
inline constexpr Duration kMissMemory = std::chrono::seconds(5);
// Each search is an announce, and trackers allow a host with few swarms only a few per second. So
// a new host's searches queue up. The parts of a known image get this long, and for as long after a
// success no search is shortened.
inline constexpr Duration kQueuedSearchTime = std::chrono::seconds(10);

Refused not_listed(const ImageName& name);
// A registry may have a digest as a blob but not as a manifest, so each has its own record.
std::string private_name(const Item& item, const std::optional<Sha256>& digest);

struct FoundManifest {
  Sha256 digest;
  SharedText text;
  std::shared_ptr<const ImageManifest> manifest;
  std::string type;            // Content-Type
  std::string image;           // that it is a part of, by the name that people know
  bool is_remembered = false;  // the registry did not answer
  bool is_closed = false;      // the registry required a login
};

struct FoundBlob {
  engine::BlobSource order;
  bool is_remembered = false;
};

// Called on the loop, before a manifest is sent to a client.
using OnManifest = std::function<void(const ImageManifest&)>;

// The parts that the registry mirror and the hub mirror share.
struct MirrorParts {
  std::shared_ptr<origin::Client> client;
  std::shared_ptr<Waiting> waiting;
  bool serves_remembered_tags = true;
  ForwardLimits limits = {};
  OnManifest on_manifest = nullptr;
  std::shared_ptr<Counter> counter = std::make_shared<Counter>();
  Forwarder forwarder{counter, limits};
  std::shared_ptr<BlobSender> sender = std::make_shared<BlobSender>(waiting, forwarder, counter);
};

class Source {
 public:
  Source(MirrorParts parts, const std::vector<RegistryAddress>& registries);
  const MirrorParts& parts() const { return parts_; }

  // See RegistryList.
  std::shared_ptr<Registry> registry(const std::string& name) const {
    return registries_.find(name, net::Loop::now());
  }
  std::vector<std::shared_ptr<Registry>> registries() const {
    return registries_.all(net::Loop::now());
  }
  // Such an image has no registry, and comes only from the cluster.
  bool is_import(const ImageName& name) const {
    return name.registry == kImportRegistry && registries_.has_imports();
  }

  Outcome<FoundManifest> manifest(const ImageName& name, const Caller& caller, Wait wait);
  // What is needed to open the blob with the name's digest.
  Outcome<FoundBlob> blob(const ImageName& name, const Caller& caller, Wait wait);
  // For --serve-private, records and stores each layer of an image. A runtime does not request
  // those that it has from another image, so an outage would lack them.
  void record_layers(ImageName name, FoundManifest found, Caller caller);

  // Whether another host could pull the image while its registry is down.
  bool survives_outage(const ImageName& name);

  // The name by which people know the image that this is a part of.
  std::string image_of(const ImageName& name) const;
  // Whether an index that was served for this repository lists the digest as an attestation.
  bool is_attestation(const ImageName& name) const;

 private:
  struct Known {
    std::uint64_t bytes = 0;
    std::string image;
    bool is_closed = false;  // named by a private manifest
    bool is_attestation = false;
  };

  // A search of the cluster, on behalf of one request.
  struct Search {
    ImageName name;
    bool takes_private = false;
    Time until{};
    bool is_refused = false;  // the repository is private, whatever copies were public once
  };

  static std::string key_of(const ImageName& name, const Sha256& digest);
  std::optional<Known> known(const ImageName& name) const;
  void learn(const ImageName& name, const FoundManifest& found);
  std::variant<Described, UpstreamReply> describe(Registry& registry, Item item,
                                                  const Caller& caller, Wait wait);
  Outcome<FoundManifest> read(Registry& registry, const ImageName& name, Described described,
                              const Caller& caller, Wait wait);
  Outcome<FoundManifest> read_once(Registry& registry, const std::string& repository,
                                   const engine::BlobSource& blob, std::string type,
                                   const Caller& caller, Wait wait);
  std::optional<FoundManifest> cached(const engine::BlobSource& blob);
  std::optional<FoundManifest> parse(const engine::BlobSource& blob, const SharedText& text,
                                     const std::string& type);

  Outcome<FoundManifest> imported_manifest(const ImageName& name, const Caller& caller);
  Outcome<FoundBlob> imported_blob(const ImageName& name, const Caller& caller);
  Search search_for_import(const ImageName& name) const;

  // While the registry fails.
  Search begin_search(const Item& item, const UpstreamReply& failure, const Caller& caller) const;
  Outcome<FoundManifest> from_cluster(const ImageName& name, std::optional<agent::NameRecord> tag,
                                      UpstreamReply failure, const Caller& caller);
  std::optional<FoundManifest> read_from_cluster(const Sha256& digest, const Search& search,
                                                 const Caller& caller);
  Waiting::Copies find(const std::vector<Sha256>& digests, bool are_manifests,
                       const Search& search);
  bool is_complete(FoundManifest image, const Search& search, const Caller& caller);
  Time search_deadline(const ImageName& name, const UpstreamReply& failure) const;
  Refused missed(const ImageName& name, UpstreamReply failure);

  const MirrorParts parts_;
  mutable RegistryList registries_;
  mutable std::mutex mutex_;
  // Guarded by mutex_.
  // By blob id, so that a request for a public manifest never finds a private one.
  Recent<ContentId, FoundManifest> manifests_{kMaxKeptManifestBytes};
  // By repository and digest: so the repository's registry has named them.
  Recent<std::string, Known> known_{kMaxKnownBlobs};
  Recent<std::string, Time> next_records_{kMaxKnownRepositories};  // by record_layers()
  Recent<std::string, Time> misses_{kMaxKnownRepositories};        // by repository
  Time last_found_ = Time::min();                                  // in the cluster
};

}  // namespace p2p::images
