#include "images/stored_images.h"

#include <algorithm>

#include "images/name.h"

namespace p2p::images {
namespace {

class ImageGraph {
 public:
  ImageGraph(const std::vector<ImageBlob>& blobs, Platform host) : host_(std::move(host)) {
    for (const ImageBlob& blob : blobs) {
      copies_[blob.digest].push_back(&blob);
      if (!blob.manifest) continue;
      manifests_[blob.digest] = &blob;
      for (const BlobInfo& part : blob.manifest->blobs) parts_.insert(part.digest);
    }
  }

  bool is_part(const Sha256& digest) const { return parts_.contains(digest); }
  const ImageBlob* manifest(const Sha256& digest) const {
    const auto found = manifests_.find(digest);
    return found != manifests_.end() ? found->second : nullptr;
  }

  // `roots` is not empty, and begins with the current one.
  void describe(const std::vector<const ImageBlob*>& roots, StoredImage& image) const {
    std::set<Sha256> seen;
    std::vector<Sha256> pending;
    for (const ImageBlob* root : roots) {
      if (!seen.insert(root->digest).second) continue;
      image.roots.push_back(root->id);
      pending.push_back(root->digest);
    }

    for (std::size_t i = 0; i < pending.size(); ++i) {
      for (const ImageBlob* copy : copies_.at(pending[i])) image.blobs.push_back(copy->id);
      if (const ImageBlob* const list = manifest(pending[i]))
        for (const BlobInfo& part : list->manifest->blobs)
          if (copies_.contains(part.digest) && seen.insert(part.digest).second)
            pending.push_back(part.digest);
    }

    image.digest = "sha256:" + roots.front()->digest.hex();
    add_missing(*roots.front()->manifest, image);
  }

 private:
  bool is_complete(const Sha256& digest) const {
    const auto found = copies_.find(digest);
    return found != copies_.end() && std::ranges::any_of(found->second, &ImageBlob::is_complete);
  }

  // This host's platform, unless only others were pulled. Some clients read the manifests of all.
  std::vector<BlobInfo> needed_platforms(const ImageManifest& index) const {
    std::vector<BlobInfo> pulled = index.blobs;
    std::erase_if(pulled, [&](const BlobInfo& entry) {
      return !entry.is_for_hosts() || manifest(entry.digest) == nullptr;
    });
    const BlobInfo* const own = index.find(host_);
    if (own != nullptr && (pulled.empty() || manifest(own->digest) != nullptr)) return {*own};
    return pulled.empty() ? index.blobs : pulled;
  }

  void add_missing(const ImageManifest& root, StoredImage& image) const {
    std::set<Sha256> seen;
    for (std::vector pending{&root}; !pending.empty();) {
      const ImageManifest& list = *pending.back();
      pending.pop_back();
      for (const BlobInfo& part : list.is_index ? needed_platforms(list) : list.blobs) {
        if (part.is_elsewhere || !seen.insert(part.digest).second) continue;
        if (part.is_for_hosts()) image.platforms.push_back(part.platform.to_string());
        if (list.is_index) add_missing_attestations(list, part.digest, image);

        if (list.is_index && manifest(part.digest) != nullptr)
          pending.push_back(&*manifest(part.digest)->manifest);
        else if (list.is_index || !is_complete(part.digest))
          image.missing.push_back("sha256:" + part.digest.hex());
      }
    }
  }

  void add_missing_attestations(const ImageManifest& index, const Sha256& entry,
                                StoredImage& image) const {
    const auto add = [&](const Sha256& digest) {
      image.missing_attestations.push_back("sha256:" + digest.hex());
    };
    for (const BlobInfo& attestation : index.attestations_of(entry)) {
      const ImageBlob* const stored = manifest(attestation.digest);
      if (stored == nullptr) {
        add(attestation.digest);
        continue;
      }
      for (const BlobInfo& blob : stored->manifest->blobs)
        if (!blob.is_elsewhere && !is_complete(blob.digest)) add(blob.digest);
    }
  }

  const Platform host_;
  std::map<Sha256, std::vector<const ImageBlob*>> copies_;
  std::map<Sha256, const ImageBlob*> manifests_;
  std::set<Sha256> parts_;  // that a stored manifest lists
};

}  // namespace

std::string image_name_of(const std::string& blob_name) {
  const std::string text = blob_name.substr(0, blob_name.find(' '));  // a replica's has platforms
  auto name = parse_image_name(text);
  if (!name || name->to_string() != text) return "";
  if (!name->tag.empty()) name->digest.reset();
  return name->to_string();
}

std::vector<StoredImage> group_images(const std::vector<ImageBlob>& blobs,
                                      const std::map<std::string, Sha256>& tags,
                                      const Platform& host) {
  const ImageGraph graph(blobs, host);
  struct Named {
    std::vector<const ImageBlob*> roots, loose;
  };
  std::map<std::string, Named> names;
  for (const ImageBlob& blob : blobs) {
    Named& own = names[blob.name];
    if (graph.is_part(blob.digest)) continue;
    (blob.manifest ? own.roots : own.loose).push_back(&blob);
    if (blob.manifest)
      for (const std::string& name : blob.pinned_as) names[name].roots.push_back(&blob);
  }

  for (auto& [name, named] : names)
    std::ranges::stable_sort(named.roots, std::greater(), &ImageBlob::last_used);
  for (const auto& [name, digest] : tags)
    if (const ImageBlob* const root = graph.manifest(digest))
      names[name].roots.insert(names[name].roots.begin(), root);
  names.erase("");

  // An earlier version that is selected by its digest leaves its tag, or `rm` would spare it.
  std::set<Sha256> selected;
  for (const auto& [name, digest] : tags)
    if (name.find('@') != name.npos) selected.insert(digest);
  for (auto& [name, named] : names) {
    const Sha256 current = named.roots.empty() ? Sha256() : named.roots.front()->digest;
    std::erase_if(named.roots, [&](const ImageBlob* root) {
      return root->digest != current && selected.contains(root->digest);
    });
  }

  std::vector<StoredImage> images;
  for (const auto& [name, named] : names) {
    StoredImage& image = images.emplace_back(StoredImage{name});
    if (named.roots.empty())
      image.missing = {"the manifest"};
    else
      graph.describe(named.roots, image);
    // The tag has moved to a manifest that is not stored.
    if (const auto tag = tags.find(name); tag != tags.end() && !graph.manifest(tag->second)) {
      image.digest = "sha256:" + tag->second.hex();
      image.missing = {"the manifest"};
    }
    for (const ImageBlob* blob : named.loose) image.blobs.push_back(blob->id);
  }
  return images;
}

}  // namespace p2p::images
