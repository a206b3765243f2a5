#include "kube/running_images.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::kube;
using nlohmann::json;
using Images = std::vector<agent::RunningImage>;

namespace {

Images images_of(const json& pod) {
  const PodImages found = PodImages::of(pod);
  return {found.images.begin(), found.images.end()};
}

json pod_with(const std::string& space, const std::string& image) {
  return {{"metadata", {{"namespace", space}, {"name", "web-0"}, {"resourceVersion", "2"}}},
          {"spec", {{"containers", {{{"name", "main"}, {"image", image}}}}}}};
}

}  // namespace

TEST_CASE("a pod runs the images of all its containers and image volumes") {
  const json pod = json::parse(R"({
    "spec": {
      "containers": [{"name": "a", "image": "a:1"}, {"name": "b", "image": "b:1"},
                     {"name": "again", "image": "a:1"}, {"name": "loaded", "image": "c:1"}],
      "initContainers": [{"name": "d", "image": "d:1"}, {"name": "waiting", "image": "e:1"}],
      "ephemeralContainers": [{"name": "f", "image": "f:1"}],
      "volumes": [{"name": "g", "image": {"reference": "g:1"}}, {"name": "tmp", "emptyDir": {}},
                  {"name": "h", "image": {"reference": "h:1"}}]},
    "status": {
      "containerStatuses": [
        {"name": "b", "image": "other:2", "imageID": "docker-pullable://b@sha256:bb"},
        {"name": "a", "imageID": "docker.io/library/a@sha256:aa"},
        {"name": "again", "imageID": "docker.io/library/a@sha256:aa"},
        {"name": "loaded", "imageID": "sha256:cc", "volumeMounts": [
          {"name": "h"}, {"name": "g", "volumeStatus": {"image": {"imageRef": "g@sha256:99"}}}]}],
      "initContainerStatuses": [{"name": "d", "imageID": "d@sha256:dd"},
                                {"name": "waiting", "imageID": ""}],
      "ephemeralContainerStatuses": [{"name": "f", "imageID": "f@sha256:ff"}]}})");
  CHECK(images_of(pod) == Images{{"a:1", "sha256:aa"},
                                 {"b:1", "sha256:bb"},
                                 {"c:1", ""},
                                 {"d:1", "sha256:dd"},
                                 {"e:1", ""},
                                 {"f:1", "sha256:ff"},
                                 {"g:1", "sha256:99"},
                                 {"h:1", ""}});
}

TEST_CASE("only a pod that has ended runs no image") {
  const std::string phase = GENERATE("", "Pending", "Running", "Unknown", "Succeeded", "Failed");
  json pod = pod_with("a", "app:1");
  pod["status"]["phase"] = phase;
  CHECK(images_of(pod).empty() == (phase == "Succeeded" || phase == "Failed"));
}

TEST_CASE("pods with one name in two namespaces are both kept") {
  ObjectCache<PodImages> cache;
  REQUIRE(cache.add_page({{"metadata", {{"resourceVersion", "1"}}},
                          {"items", {pod_with("a", "a:1"), pod_with("b", "b:1")}}}));
  CHECK(cache.objects().size() == 2);

  REQUIRE(
      cache.add_events(json{{"type", "DELETED"}, {"object", pod_with("b", "b:1")}}.dump() + "\n"));
  REQUIRE(cache.objects().size() == 1);
  CHECK(cache.objects().begin()->second == PodImages{{{"a:1", ""}}});
}

TEST_CASE("the running images are sent once they are known, at a change, and at each interval") {
  const PodImages app{{{"app:1", "sha256:aa"}}};
  const Time start{};
  RunningImagesPlan plan;
  plan.on_disk_pressure(true);
  CHECK_FALSE(plan.next(start));

  plan.on_pods({{"a", app}, {"b", app}});
  const auto first = plan.next(start).value();
  CHECK(first.images == Images{{"app:1", "sha256:aa"}});
  CHECK(first.disk_pressure);

  plan.on_pods({{"a", app}});
  plan.on_disk_pressure(true);
  CHECK_FALSE(plan.next(start + agent::kRunningImagesInterval / 2));

  // Nothing is observed while the API server is down.
  const Time later = start + agent::kRunningImagesInterval;
  CHECK(plan.next(later).value().images == first.images);
  plan.on_agent_lost();
  CHECK(plan.next(later).value().images == first.images);

  plan.on_disk_pressure(false);
  CHECK_FALSE(plan.next(later).value().disk_pressure);
  plan.on_pods({});
  CHECK(plan.next(later).value().images.empty());
}

TEST_CASE("a node has disk pressure only if its condition says so") {
  const std::string status = GENERATE("True", "False", "Unknown");
  const json conditions = {{{"type", "MemoryPressure"}, {"status", "True"}},
                           {{"type", "DiskPressure"}, {"status", status}}};
  CHECK(Node::of({{"status", {{"conditions", conditions}}}}).has_disk_pressure ==
        (status == "True"));
}
