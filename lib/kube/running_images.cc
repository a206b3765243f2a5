#include "kube/running_images.h"

#include <utility>

namespace p2p::kube {
namespace {

using nlohmann::json;

// The keys of each kind of container in a pod's spec and status. Sidecars are init containers.
constexpr std::pair<const char*, const char*> kContainerLists[] = {
    {"spec.containers", "status.containerStatuses"},
    {"spec.initContainers", "status.initContainerStatuses"},
    {"spec.ephemeralContainers", "status.ephemeralContainerStatuses"}};

// An id is like "docker-pullable://app@sha256:...". One without "@" is the digest of the image's
// config, by which no registry serves a manifest.
std::string digest_of(const std::string& image_id) {
  const std::size_t at = image_id.rfind("@sha256:");
  return at == std::string::npos ? "" : image_id.substr(at + 1);
}

// Container and volume names have no dots, so they can be part of a path.
std::string volume_image_id(const json& pod, const std::string& volume) {
  for (const auto& [specs, statuses] : kContainerLists)
    for (const json& status : list_at(pod, statuses)) {
      // Only a kubelet with the feature ImageVolumeWithDigest reports it.
      std::string id = text_at(status, "volumeMounts." + volume + ".volumeStatus.image.imageRef");
      if (!id.empty()) return id;
    }
  return {};
}

}  // namespace

PodImages PodImages::of(const json& object) {
  const std::string phase = text_at(object, "status.phase");
  if (phase == "Succeeded" || phase == "Failed") return {};

  PodImages pod;
  const auto add = [&](const std::string& name, const std::string& image_id) {
    if (!name.empty()) pod.images.insert({name, digest_of(image_id)});
  };
  for (const auto& [specs, statuses] : kContainerLists)
    for (const json& container : list_at(object, specs))
      add(text_at(container, "image"),
          text_at(list_at(object, statuses), text_at(container, "name") + ".imageID"));
  for (const json& volume : list_at(object, "spec.volumes"))
    add(text_at(volume, "image.reference"), volume_image_id(object, text_at(volume, "name")));
  return pod;
}

void RunningImagesPlan::on_pods(const std::map<std::string, PodImages>& pods) {
  std::set<agent::RunningImage> images;
  for (const auto& [key, pod] : pods) images.insert(pod.images.begin(), pod.images.end());

  if (images_ != images) send_at_ = Time::min();
  images_ = std::move(images);
}

void RunningImagesPlan::on_disk_pressure(bool has_pressure) {
  if (std::exchange(has_disk_pressure_, has_pressure) != has_pressure) send_at_ = Time::min();
}

std::optional<agent::RunningImagesRequest> RunningImagesPlan::next(Time now) {
  if (!images_ || now < send_at_) return std::nullopt;
  send_at_ = now + agent::kRunningImagesInterval;
  return agent::RunningImagesRequest{{images_->begin(), images_->end()}, has_disk_pressure_};
}

}  // namespace p2p::kube
