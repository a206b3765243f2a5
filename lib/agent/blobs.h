// Blobs: what an agent is asked for by those who bring a registry, a web server or a model hub to
// the clients of its host. A blob is a file that is known by its SHA-256 before anybody here has
// it: a layer of an image, a model's file, a download. One host reads it from its origin, the
// others get it from each other meanwhile.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "base/id.h"
#include "base/result.h"
#include "engine/reader.h"
#include "engine/request.h"

namespace p2p::agent {

// The cluster's record of a name, used while its origin is down.
struct NameRecord {
  Sha256 digest;
  std::uint64_t bytes = 0;
  std::int64_t told = 0;  // by the origin: seconds since 1970
  // The status and headers that clients need from a hub's response. Empty for an image tag.
  std::map<std::string, std::string> fields = {};
  bool is_fixed = false;  // the name can never stand for anything else

  // The origin has deleted the name, or no longer shows it to everybody. Such a record has neither
  // a digest nor fields, so earlier versions serve nothing for it either.
  static NameRecord withdrawal(std::int64_t told) { return {{}, 0, told}; }
  bool is_withdrawal() const { return digest == Sha256() && fields.empty(); }
};

// Begins the names of --serve-private, followed by "REGISTRY/". No public name has a space there.
inline constexpr char kPrivateNamePrefix[] = "private ";

// The manifest that the tag of an imported image stands for.
struct ImportedTag {
  Sha256 digest;
  std::int64_t imported = 0;  // Unix time
  std::string outage;         // why no planner has confirmed it; empty if one has
};
// An error has Cause::kNotFound only if the tag certainly does not exist.
using OnImportedTag = std::function<void(const Result<ImportedTag>&)>;

// All that the cluster keeps of one repository. A partial listing is an error.
struct ImportedRepository {
  std::set<std::string> tags;
  std::set<Sha256> digests;  // of manifests, configs and layers
};
using OnImportedRepository = std::function<void(const Result<ImportedRepository>&)>;

// Both take a name with its registry.
struct ImportLookups {
  std::function<void(const std::string& tag, const OnImportedTag& done)> resolve;
  std::function<void(const std::string& repository, const OnImportedRepository& done)> list;
};

class Blobs {
 public:
  virtual ~Blobs() = default;

  // All handlers are called on the loop's thread, never within the call.
  using OnOpen = std::function<void(Result<std::shared_ptr<engine::Reader>>)>;
  // Readable from the first chunk on, while the rest comes; it stays in the store as long as
  // somebody keeps the readable.
  virtual void open(engine::BlobSource order, OnOpen done) = 0;

  // The length of a blob that is here or at a peer. For responses while its origin is down; open()
  // then gets it without one (an empty url).
  using OnFound = std::function<void(std::optional<std::uint64_t> bytes)>;
  virtual void find(const Sha256& digest, BlobKind kind, OnFound done) = 0;

  // The verified bytes of a blob in the store. They grow while a download makes progress.
  virtual std::uint64_t stored_bytes(const ContentId& blob) const = 0;

  // Public names, as "docker.io/library/debian:12", and private ones. The newest record counts.
  virtual void remember(const std::string& name, const NameRecord& record) = 0;
  using OnName = std::function<void(std::optional<NameRecord>)>;
  virtual void look_up(const std::string& name, OnName done) = 0;
};

}  // namespace p2p::agent
