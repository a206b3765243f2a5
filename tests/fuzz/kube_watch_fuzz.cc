// No response of an API server crashes the controller, or makes it send a body that is not JSON.
#include <cstddef>
#include <cstdint>

#include "base/bytes.h"
#include "kube/cluster_plan.h"
#include "kube/running_images.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace p2p::kube;
  const std::string_view text = p2p::text_of(p2p::ByteView(data, size));
  ObjectCache<Node> nodes;
  ObjectCache<Pod> pods;
  (void)nodes.add_events(text);
  (void)pods.add_events(text);

  ObjectCache<PodImages> images;
  (void)images.add_events(text);
  RunningImagesPlan running;
  running.on_pods(images.objects());
  P2P_CHECK(nlohmann::json::accept(nlohmann::json(*running.next({})).dump()));

  const std::vector<ModelVolume> models = {{"m", "/p", {"ns"}, {}}};
  std::vector<Plan> plans = {
      plan_labels(models, nodes.objects(), pods.objects(), {}, {{"n", parse_model_versions(text)}}),
      plan_taints("start", absl::UnixEpoch(), nodes.objects(), &pods.objects(), {})};
  (void)plan_version_polls(pods.objects(), 1);
  if (const auto event = parse_json(text.substr(0, text.find('\n')))) {
    const Observed object(std::in_place, field_at(*event, "object"));
    (void)nodes.add_page(*object);
    (void)check_chart_object({"it", "", {{"spec.selector", {}}}, {{"containers.a.image", "e3"}}},
                             object);
    plans.push_back(plan_claim({models[0], "ns"}, object, object));
    plans.push_back(plan_claim({models[0], "ns"}, {}, object));
  }
  for (const Plan& plan : plans)
    for (const Change& change : plan.changes) P2P_CHECK(nlohmann::json::accept(change.body.dump()));
  return 0;
}
