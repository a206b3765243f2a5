#include "images/source.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "engine/report.h"

namespace p2p::images {
namespace {

std::string reference_of(const ImageName& name) {
  return name.digest ? "sha256:" + name.digest->hex() : name.tag;
}

Refused refused(const Told& told) {
  return {told.what == Told::What::kLogin ? Refusal::kLogin : Refusal::kAbsent, told.why,
          told.challenges};
}

}  // namespace

Refused not_listed(const ImageName& name) {
  return {Refusal::kNotListed, absl::StrCat("the registry ", name.registry,
                                            " is not among those that this agent may ask")};
}

std::string_view refusal_name(Refusal refusal) {
  switch (refusal) {
    case Refusal::kNoImage:
      return "no-image";
    case Refusal::kNotListed:
      return "not-listed";
    case Refusal::kAbsent:
      return "absent";
    case Refusal::kLogin:
      return "login";
    case Refusal::kAway:
      return "away";
    case Refusal::kIncomplete:
      return "incomplete";
    case Refusal::kFailed:
      return "failed";
    case Refusal::kLate:
      return "late";
    case Refusal::kBusy:
      return "busy";
  }
  return "";
}

Source::Source(net::Loop& loop, agent::Blobs& blobs, const std::shared_ptr<origin::Client>& client,
               const std::vector<RegistryAddress>& registries)
    : waiting_(Waiting::make(loop, blobs)) {
  for (const RegistryAddress& address : registries)
    registries_[address.name] = std::make_unique<Registry>(address, client);
}

std::vector<UpstreamReport> Source::health() const {
  std::vector<UpstreamReport> reports;
  reports.reserve(registries_.size());
  for (const auto& [name, registry] : registries_) reports.push_back(registry->health());
  return reports;
}

std::string Source::key_of(const ImageName& name, const Sha256& digest) {
  return absl::StrCat(name.registry, "/", name.repository, "@", digest.hex());
}

std::optional<Source::Known> Source::known(const ImageName& name) const {
  if (!name.digest) return std::nullopt;
  const std::lock_guard lock(mutex_);
  const Known* found = known_.find(key_of(name, *name.digest));
  return found ? std::optional(*found) : std::nullopt;
}

std::string Source::image_of(const ImageName& name) const {
  const auto found = known(name);
  return found ? found->image : name.to_string();
}

void Source::learn(const ImageName& name, const FoundManifest& found) {
  const std::lock_guard lock(mutex_);
  known_.put(key_of(name, found.digest), {found.text->size(), found.image, found.is_closed});
  for (const BlobInfo& blob : found.manifest->blobs)
    known_.put(key_of(name, blob.digest), {blob.bytes, found.image, found.is_closed});
}

Outcome<FoundManifest> Source::read(engine::BlobSource order, Time until,
                                    const std::function<void()>& on_found) {
  FoundManifest found{order.digest, nullptr, nullptr, order.name};
  found.is_closed = order.is_closed;
  const ContentId id = blob_id(order.digest, order.kind());
  {
    const std::lock_guard lock(mutex_);
    if (const Kept* kept = manifests_.find(id)) {
      found.text = kept->text;
      found.manifest = kept->manifest;
      found.was_here = true;
      return found;
    }
  }
  const auto fail = [&](const Error& why) {
    return Refused{Refusal::kFailed,
                   absl::StrCat("the manifest of ", found.image, " cannot be read: ", why.message)};
  };
  if (order.bytes > kMaxImageManifestBytes)
    return fail(
        {ErrorCode::kLimit, absl::StrCat("its stated length is ", order.bytes,
                                         " bytes, above the limit of ", kMaxImageManifestBytes)});
  const auto readable = waiting_->open(std::move(order), until, on_found);
  if (!readable) return fail(readable.error());
  auto text =
      read_whole(*readable, found.digest, kMaxImageManifestBytes, until, waiting_->stop_at(until));
  if (!text) return fail(text.error());
  auto manifest = parse_image_manifest(*text);
  if (!manifest) return fail(manifest.error());
  found.text = std::make_shared<const std::string>(*std::move(text));
  found.manifest = std::make_shared<const ImageManifest>(*std::move(manifest));
  const std::lock_guard lock(mutex_);
  manifests_.put(id, {found.text, found.manifest}, kEntryOverheadBytes + found.text->size());
  return found;
}

Outcome<FoundManifest> Source::manifest(const ImageName& name, const std::string& authorization,
                                        Time until, const std::function<void()>& on_found) {
  const auto registry = registries_.find(name.registry);
  if (registry == registries_.end()) return not_listed(name);
  const Item item{Item::Kind::kManifest, name.repository, reference_of(name)};
  engine::BlobSource order;
  order.name = image_of(name);
  const auto before = known(name);
  const bool is_public = before && !before->is_closed;
  if (const auto request = is_public ? registry->second->public_request(item) : std::nullopt) {
    order.digest = *name.digest;
    order.bytes = before->bytes;
    order.origin = *request;
  } else {
    Told told = registry->second->ask(
        item, authorization, waiting_->stop_at(std::min(until, net::Loop::now() + kRegistryTime)));
    if (told.what == Told::What::kNoAnswer) return remembered(name, told.why, until);
    if (told.what != Told::What::kHere) return refused(told);
    order.digest = *told.digest;
    order.bytes = *told.bytes;
    order.origin = std::move(told.request);
    order.is_closed = told.is_closed;
    if (!name.digest && !told.is_closed)
      waiting_->remember(order.name, {order.digest, order.bytes, engine::wall_clock_seconds()});
  }
  auto outcome = read(std::move(order), until, on_found);
  if (const auto* found = std::get_if<FoundManifest>(&outcome)) learn(name, *found);
  return outcome;
}

Outcome<FoundManifest> Source::read_here(const Sha256& digest, const std::string& image,
                                         Time until) {
  const auto bytes = waiting_->find({digest}, until).front();
  if (!bytes)
    return Refused{Refusal::kIncomplete, absl::StrCat("the manifest sha256:", digest.hex(), " of ",
                                                      image, " is neither here nor with peers")};
  return read({digest, *bytes, {}, image}, until, nullptr);
}

// The registry does not answer, for the reason given.
Outcome<FoundManifest> Source::remembered(const ImageName& name, const std::string& why,
                                          Time until) {
  Sha256 digest;
  if (name.digest) {
    digest = *name.digest;
  } else {
    const auto record = waiting_->look_up(name.to_string(), until);
    if (!record)
      return Refused{Refusal::kAway, absl::StrCat(why, ", and nobody here knows which image ",
                                                  name.to_string(), " is")};
    digest = record->digest;
  }
  auto outcome = read_here(digest, image_of(name), until);
  if (auto* refused = std::get_if<Refused>(&outcome)) {
    refused->why = absl::StrCat(why, ", and ", refused->why);
    return outcome;
  }
  auto& found = std::get<FoundManifest>(outcome);
  if (auto missing = check_blobs(found, until)) {
    missing->why = absl::StrCat(why, ", and ", missing->why);
    return *std::move(missing);
  }
  learn(name, found);
  found.is_remembered = true;
  return outcome;
}

// A runtime that has a manifest asks for its blobs, and may go on asking for ever.
std::optional<Refused> Source::check_blobs(const FoundManifest& found, Time until) {
  FoundManifest image = found;
  for (int depth = 0; image.manifest->is_index; ++depth) {
    const Platform host = Platform::of_this_host();
    const BlobInfo* own = image.manifest->find(host);
    if (own == nullptr || depth == kMaxIndexDepth)
      return Refused{Refusal::kIncomplete,
                     absl::StrCat(found.image, " has nothing for ", host.to_string())};
    auto outcome = read_here(own->digest, found.image, until);
    if (auto* refused = std::get_if<Refused>(&outcome)) return std::move(*refused);
    image = std::get<FoundManifest>(std::move(outcome));
  }
  if (image.manifest->names_others)
    return Refused{Refusal::kIncomplete,
                   absl::StrCat(found.image, " has layers that are not named by SHA-256")};
  std::vector<Sha256> digests;
  for (const BlobInfo& blob : image.manifest->blobs)
    if (!blob.is_elsewhere) digests.push_back(blob.digest);
  const auto sizes = waiting_->find(digests, until);
  for (std::size_t i = 0; i < digests.size(); ++i)
    if (!sizes[i])
      return Refused{Refusal::kIncomplete,
                     absl::StrCat("sha256:", digests[i].hex(), " of ", found.image,
                                  " is neither here nor with peers")};
  return std::nullopt;
}

Outcome<FoundBlob> Source::blob(const ImageName& name, const std::string& authorization,
                                Time until) {
  const auto registry = registries_.find(name.registry);
  if (registry == registries_.end()) return not_listed(name);
  const Item item{Item::Kind::kBlob, name.repository, reference_of(name)};
  const auto before = known(name);
  FoundBlob found;
  found.order.digest = *name.digest;
  found.order.name = image_of(name);
  if (before) found.order.bytes = before->bytes;
  const bool is_public = before && !before->is_closed;
  if (const auto request = is_public ? registry->second->public_request(item) : std::nullopt) {
    found.order.origin = *request;
    return found;
  }
  Told told = registry->second->ask(
      item, authorization, waiting_->stop_at(std::min(until, net::Loop::now() + kRegistryTime)));
  if (told.what == Told::What::kNoAnswer) {
    const auto bytes = waiting_->find({*name.digest}, until).front();
    if (!bytes)
      return Refused{Refusal::kAway, absl::StrCat(told.why, ", and sha256:", name.digest->hex(),
                                                  " is neither here nor with peers")};
    if (!before) found.order.bytes = *bytes;  // a manifest's length counts before a peer's
    found.is_remembered = true;
    return found;
  }
  if (told.what != Told::What::kHere) return refused(told);
  if (!told.bytes && !before)
    return Refused{Refusal::kFailed,
                   absl::StrCat(name.registry, " does not say how long ", item.reference, " is")};
  if (told.bytes) found.order.bytes = *told.bytes;
  found.order.origin = std::move(told.request);
  found.order.is_closed = told.is_closed;
  return found;
}

}  // namespace p2p::images
