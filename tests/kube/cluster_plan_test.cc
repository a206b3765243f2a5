#include "kube/cluster_plan.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::kube;
using nlohmann::json;

namespace {

// An API server and a volume binder for one claim, which pods are using.
struct FakeCluster {
  ModelVolume model{"m", "/a/claims/m", {"ns"}, json::array({"terms"})};
  Observed claim, volume;
  int uids = 0;

  Plan plan() const { return plan_claim({model, "ns"}, claim, volume); }

  void apply(const Change& change) {
    const bool is_claim = change.path == ClaimPlace{model, "ns"}.claim_path();
    Observed& object = is_claim ? claim : volume;
    REQUIRE((change.kind == Change::Kind::kCreate) != object.has_value());
    if (change.kind == Change::Kind::kDelete) return remove(object);
    if (change.kind == Change::Kind::kMergePatch) {
      REQUIRE(change.body["metadata"]["finalizers"].empty());
      return object.reset();
    }
    object.emplace(change.body);
    (*object)["metadata"]["uid"] = std::to_string(++uids);
    (*object)["metadata"]["finalizers"] = {is_claim ? "kubernetes.io/pvc-protection"
                                                    : "kubernetes.io/pv-protection"};
    (*object)["status"]["phase"] = "Pending";
  }

  static void remove(Observed& object) {
    if (object) (*object)["metadata"]["deletionTimestamp"] = "now";
  }

  void run_binder() {
    if (!claim) return;
    const std::string uid = text_at(*claim, "metadata.uid");
    const bool is_new = text_at(*claim, "status.phase") == "Pending";
    const std::string wanted = volume ? text_at(*volume, "spec.claimRef.uid") : "none";
    const bool binds = wanted == uid || (is_new && wanted.empty());
    if (binds) (*volume)["spec"]["claimRef"]["uid"] = uid;
    if (binds || !is_new) (*claim)["status"]["phase"] = binds ? "Bound" : "Lost";
  }

  void converge() {
    for (int step = 0; step < 8 && !plan().changes.empty(); ++step) apply(plan().changes.front());
    run_binder();
  }
};

}  // namespace

TEST_CASE("a claim becomes usable after any deletions, changes of values and interruptions") {
  for (std::uint64_t seed = 0; seed < 300; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    FakeCluster cluster;
    for (auto events = random.below(40); events > 0; --events) {
      const auto kind = random.below(12);
      if (kind == 0) FakeCluster::remove(cluster.claim);
      if (kind == 1) FakeCluster::remove(cluster.volume);
      if (kind == 2) cluster.model.path += "x";
      if (kind == 3) cluster.model.node_terms.push_back("more");
      if (kind == 4) (random.below(2) == 0 ? cluster.claim : cluster.volume).reset();
      if (kind == 5 || kind == 6) cluster.run_binder();
      if (const Plan plan = cluster.plan(); kind > 6 && !plan.changes.empty())
        cluster.apply(plan.changes.front());
    }
    cluster.converge();
    const Plan plan = cluster.plan();
    REQUIRE((plan.changes.empty() && plan.problems.empty()));
    CHECK(text_at(*cluster.claim, "status.phase") == "Bound");
    CHECK(text_at(*cluster.volume, "spec.local.path") == cluster.model.path);
    CHECK(field_at(*cluster.volume, "spec.nodeAffinity.required.nodeSelectorTerms") ==
          cluster.model.node_terms);
  }
}

TEST_CASE("a change of the volume keeps the claim") {
  FakeCluster cluster;
  cluster.converge();
  const json claim = *cluster.claim;
  (*cluster.volume)["spec"]["persistentVolumeReclaimPolicy"] = "Delete";
  CHECK(cluster.plan().changes.empty());
  cluster.model.path = "/b/claims/m";
  cluster.converge();
  CHECK(*cluster.claim == claim);
  CHECK(text_at(*cluster.volume, "spec.local.path") == "/b/claims/m");
}

TEST_CASE("the claims and finalizers of others are reported and left alone") {
  FakeCluster cluster;
  cluster.converge();
  FakeCluster::remove(cluster.claim);
  (*cluster.claim)["metadata"]["finalizers"].push_back("backup");
  const json left = cluster.plan().changes.at(0).body["metadata"]["finalizers"];
  CHECK(left == json::array({"backup"}));
  (*cluster.claim)["metadata"]["finalizers"] = left;
  CHECK(cluster.plan().changes.empty());
  CHECK_THAT(cluster.plan().problems.at(0), Catch::Matchers::Contains("backup"));
  (*cluster.claim)["metadata"]["finalizers"] = {"kubernetes.io/pvc-protection"};
  (*cluster.claim)["spec"]["volumeName"] = "database";
  CHECK(cluster.plan().changes.empty());
  CHECK_THAT(cluster.plan().problems.at(0), Catch::Matchers::Contains("ns/m is not p2p's"));
  CHECK_THAT(cluster.plan().problems.at(0), !Catch::Matchers::Contains("delete"));
}

TEST_CASE("labels follow the pods of the models, and go with their model") {
  const std::vector<ModelVolume> models = {{"a", "", {}, {}}, {"b", "", {}, {}}, {"c", "", {}, {}}};
  const std::map<std::string, Pod> pods = {{"old", {"p2p-model-a", "n"}},
                                           {"new", {"p2p-model-a", "n", true, true}},
                                           {"b", {"p2p-model-b", "n", true, false}},
                                           {"c", {"p2p-model-c", "other", true, true}}};
  Node node{.labels = {{"pool", "x"}, {"p2p-model/b", "ready"}, {"p2p-model/gone", "ready"}}};
  json labels =
      plan_labels(models, {{"n", node}}, pods, {}).changes.at(0).body["metadata"]["labels"];
  CHECK(labels == json{{"p2p-model/a", "ready"},
                       {"p2p-model/b", "pending"},
                       {"p2p-model/c", "absent"},
                       {"p2p-model/gone", nullptr}});
  labels.erase("p2p-model/gone");
  node.labels = labels;
  CHECK(plan_labels(models, {{"n", node}}, pods, {}).changes.empty());
}

TEST_CASE("the start-up taint goes once the node pulls through the mirror, and no other") {
  const std::map<std::string, Node> nodes = {{"n", {.taints = {"start", "gpu", "start"}}}};
  const auto plan = [&](const std::map<std::string, Pod>& pods) {
    return plan_taints("start", absl::UnixEpoch(), nodes, &pods, {});
  };
  CHECK(plan({}).problems.size() == 1);
  const Plan waiting = plan({{"p", {"p2p-containerd", "n"}}});
  CHECK((waiting.changes.empty() && waiting.problems.empty()));
  const json patch = plan({{"p", {"p2p-containerd", "n", true}}}).changes.at(0).body;
  const json before =
      json::parse(R"({"spec": {"taints": [{"key": "start"}, {"key": "gpu"}, {"key": "start"}]}})");
  CHECK(before.patch(patch) == json::parse(R"({"spec": {"taints": [{"key": "gpu"}]}})"));
  CHECK_THROWS(json::parse(R"({"spec": {"taints": [{"key": "a"}, {"key": "b"}, {"key": "c"}]}})")
                   .patch(patch));
}

TEST_CASE("the start-up taint goes at its time limit, with the reason") {
  const std::map<std::string, Node> nodes = {{"n", Node::of(json::parse(R"({
    "metadata": {"creationTimestamp": "1970-01-01T00:01:00Z"},
    "spec": {"taints": [{"key": "start"}]}})"))}};
  std::map<std::string, Pod> pods;
  CHECK(plan_taints("start", absl::FromUnixSeconds(60), nodes, &pods, {}).changes.empty());
  const auto warning = [&](const std::map<std::string, Pod>* known) {
    return plan_taints("start", absl::FromUnixSeconds(61), nodes, known, {}).changes.at(0).warning;
  };
  CHECK_THAT(warning(nullptr), Catch::Matchers::Contains("cannot be read"));
  CHECK_THAT(warning(&pods), Catch::Matchers::Contains("has no p2p-containerd pod"));
  pods["p"] = {"p2p-containerd", "n"};
  CHECK_THAT(warning(&pods), Catch::Matchers::Contains("has not set up the mirror"));
  pods["p"].has_started = true;
  CHECK(warning(&pods).empty());
}

TEST_CASE("a pod's status counts only for a Node that existed by then") {
  const std::map<std::string, Node> nodes = {
      {"n", {.taints = {"start"}, .created = absl::FromUnixSeconds(60)}}};
  json object = json::parse(R"({
    "metadata": {"creationTimestamp": "1970-01-01T00:00:59Z"}, "spec": {"nodeName": "n"},
    "status": {"containerStatuses": [{"started": true}],
               "conditions": [{"type": "Ready", "status": "True"}]}})");
  const std::string field = GENERATE(as<std::string>(), "", "/metadata/creationTimestamp",
                                     "/status/conditions/0/lastTransitionTime",
                                     "/status/containerStatuses/0/state/running/startedAt");
  if (!field.empty()) object[json::json_pointer(field)] = "1970-01-01T00:01:00Z";
  std::map<std::string, Pod> pods;
  for (const char* name : {"p2p-containerd", "p2p-model-m"})
    (pods[name] = Pod::of(object)).workload = name;
  CHECK(plan_taints("start", absl::UnixEpoch(), nodes, &pods, {}).changes.empty() == field.empty());
  const json patch =
      plan_labels({ModelVolume{"m", "", {}, {}}}, nodes, pods, {}).changes.at(0).body;
  CHECK(text_at(patch, "metadata.labels.p2p-model/m") == (field.empty() ? "pending" : "ready"));
  const absl::Time later = nodes.at("n").created + kStalePodTime;
  CHECK(plan_taints("start", absl::UnixEpoch(), nodes, &pods, later).changes.size() == 1);
  CHECK(text_at(plan_labels({ModelVolume{"m", "", {}, {}}}, nodes, pods, later).changes.at(0).body,
                "metadata.labels.p2p-model/m") == "ready");
}

TEST_CASE("the affinity of a volume in Helm's release is left to Helm") {
  FakeCluster cluster;
  cluster.converge();
  cluster.model.node_terms.push_back("more");
  CHECK(cluster.plan().changes.size() == 1);
  (*cluster.volume)["metadata"]["annotations"]["meta.helm.sh/release-name"] = "p2p";
  CHECK(cluster.plan().changes.empty());
}

TEST_CASE("an object of the chart is reported if it is gone, was edited or lacks pods") {
  static const ChartObject wanted{"it", "", {{"spec.selector", json::object()}}};
  const auto is_fine = [](const char* text) {
    return check_chart_object(wanted, Observed(std::in_place, json::parse(text))).empty();
  };
  CHECK_FALSE(check_chart_object(wanted, {}).empty());
  CHECK_FALSE(is_fine(R"({"metadata": {"deletionTimestamp": "now"}})"));
  CHECK_FALSE(is_fine(R"({"kind": "Deployment", "status": {}})"));
  CHECK_FALSE(is_fine(R"({"status": {"desiredNumberScheduled": 2, "currentNumberScheduled": 1}})"));
  CHECK(is_fine(R"({"kind": "Deployment", "status": {"replicas": 1}})"));
  CHECK_FALSE(is_fine(R"({"spec": {"selector": {"x": "y"}}})"));
  CHECK(is_fine(R"({"kind": "Service"})"));
}

TEST_CASE("an image that has only moved to another registry is no edit") {
  const auto [image, found, is_fine] = GENERATE(table<std::string, std::string, bool>({
      {"a.example/org/p2p:1", "a.example/org/p2p:1", true},
      {"a.example/org/p2p:1", "b.example/a.example/org/p2p:1", true},
      {"a.example/org/p2p:1", "a.example/cache/a.example/org/p2p:1", true},
      {"a.example/org/p2p:1", "mirror:5000/org/p2p:1", true},
      {"a.example/org/p2p@sha256:aa", "b.example/cache/p2p@sha256:aa", true},
      {"org/p2p:1", "localhost/p2p:1", true},
      {"p2p:1", "docker.io/library/p2p:1", true},
      {"a.example/org/p2p:1", "a.example/fork/p2p:1", false},
      {"a.example/org/p2p:1", "b.example/org/p2p:2", false},
      {"a.example/org/p2p:1", "b.example/org/my-p2p:1", false},
      {"a.example/org/p2p:1", "b.example/org/p2p:1@sha256:bb", false},
      {"a.example/org/p2p@sha256:aa", "b.example/org/p2p@sha256:bb", false},
      {"org/p2p:1", "fork/p2p:1", false},
      {"p2p:1", "", false},
  }));
  CAPTURE(image, found);

  const ChartObject wanted{.title = "it", .path = "", .images = {{"containers.a.image", image}}};
  json object;
  object["spec"]["template"]["spec"]["containers"][0] = {{"name", "a"}, {"image", found}};
  CHECK(check_chart_object(wanted, Observed(std::in_place, object)).empty() == is_fine);
}
