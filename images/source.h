// Source: where images come from, for the mirror and for whoever fetches one: registries for what
// their tags name and for who may have it, the agent's blobs for all bytes. While a registry does
// not answer, what the cluster knows and has is taken in its place. Calls block; thread-safe.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "images/image_manifest.h"
#include "images/name.h"
#include "images/recent.h"
#include "images/registry.h"
#include "images/waiting.h"

namespace p2p::images {

// A registry that has not answered until then does not answer.
inline constexpr Duration kRegistryTime = std::chrono::seconds(4);
// Manifests that are kept in memory, all together; and blobs that they name, of which it is known
// how long they are: those of some hundred images.
inline constexpr std::size_t kMaxKeptManifestBytes = 32 * 1024 * 1024;
inline constexpr std::size_t kMaxKnownBlobs = 50'000;
// An index may name another one.
inline constexpr int kMaxIndexDepth = 3;

// Why somebody does not get what he asks for.
enum class Refusal {
  kNoImage,     // nothing of an image is asked for
  kNotListed,   // of a registry that is not to be asked
  kAbsent,      // the registry does not have it, or not for him
  kLogin,       // the registry wants a login
  kAway,        // the registry does not answer, and nobody here knows it
  kIncomplete,  // nor does it answer for the blobs, which are not all here
  kFailed,      // it could not be read
  kLate,        // none of it came in time
  kBusy,        // too much is being asked
};
inline constexpr Refusal kRefusals[] = {
    Refusal::kNoImage,    Refusal::kNotListed, Refusal::kAbsent, Refusal::kLogin, Refusal::kAway,
    Refusal::kIncomplete, Refusal::kFailed,    Refusal::kLate,   Refusal::kBusy};
std::string_view refusal_name(Refusal refusal);  // "not-listed"

struct Refused {
  Refusal reason;
  std::string why;                           // a sentence for the person
  std::vector<std::string> challenges = {};  // of kLogin: WWW-Authenticate, a header each
};

Refused not_listed(const ImageName& name);

template <typename T>
using Outcome = std::variant<T, Refused>;

struct FoundManifest {
  Sha256 digest;
  std::shared_ptr<const std::string> text;
  std::shared_ptr<const ImageManifest> manifest;
  std::string image;           // that it is a part of, by the name that people know
  bool is_remembered = false;  // the registry did not answer
  bool was_here = false;       // in memory
  bool is_closed = false;      // the registry required a login
};

struct FoundBlob {
  engine::BlobSource order;
  bool is_remembered = false;
};

class Source {
 public:
  // On the loop's thread, as end() is.
  Source(net::Loop& loop, agent::Blobs& blobs, const std::shared_ptr<origin::Client>& client,
         const std::vector<RegistryAddress>& registries);
  // Before the loop and the blobs go; who still waits here gets an error.
  void end() { waiting_->end(); }
  Waiting& waiting() { return *waiting_; }

  bool knows(const std::string& registry) const { return registries_.count(registry) != 0; }
  std::vector<UpstreamReport> health() const;

  // `authorization`: of who asks, or empty. It goes to the image's own registry alone.
  // `on_found`: see Waiting::open().
  Outcome<FoundManifest> manifest(const ImageName& name, const std::string& authorization,
                                  Time until, const std::function<void()>& on_found = nullptr);
  // What is needed to open the blob with the name's digest.
  Outcome<FoundBlob> blob(const ImageName& name, const std::string& authorization, Time until);

  // The name by which people know the image that this is a part of.
  std::string image_of(const ImageName& name) const;

 private:
  struct Kept {
    std::shared_ptr<const std::string> text;
    std::shared_ptr<const ImageManifest> manifest;
  };
  struct Known {
    std::uint64_t bytes = 0;
    std::string image;
    bool is_closed = false;  // named by a private manifest
  };

  static std::string key_of(const ImageName& name, const Sha256& digest);
  std::optional<Known> known(const ImageName& name) const;
  void learn(const ImageName& name, const FoundManifest& found);
  Outcome<FoundManifest> read(engine::BlobSource order, Time until,
                              const std::function<void()>& on_found);
  Outcome<FoundManifest> remembered(const ImageName& name, const std::string& why, Time until);
  Outcome<FoundManifest> read_here(const Sha256& digest, const std::string& image, Time until);
  std::optional<Refused> check_blobs(const FoundManifest& found, Time until);

  const std::shared_ptr<Waiting> waiting_;
  std::map<std::string, std::unique_ptr<Registry>> registries_;  // by name
  mutable std::mutex mutex_;
  // Guarded by mutex_.
  // By blob id, so that a request for a public manifest never finds a private one.
  Recent<ContentId, Kept> manifests_{kMaxKeptManifestBytes};
  // By repository and digest: so the repository's registry has named them.
  Recent<std::string, Known> known_{kMaxKnownBlobs};
};

}  // namespace p2p::images
