#include "kube/objects.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::kube;
using nlohmann::json;

namespace {

std::string event_line(const std::string& type, const std::string& name, int version,
                       const std::string& zone = "a") {
  const json metadata = {
      {"name", name}, {"resourceVersion", std::to_string(version)}, {"labels", {{"zone", zone}}}};
  return json{{"type", type}, {"object", {{"metadata", metadata}}}}.dump() + "\n";
}

bool node_is_leaving(const char* text) { return Node::of(json::parse(text)).is_leaving; }

}  // namespace

TEST_CASE("a node is leaving only if it is going away") {
  CHECK(node_is_leaving(R"({"spec": {"unschedulable": true}})"));
  CHECK(node_is_leaving(R"({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}})"));
  CHECK(node_is_leaving(
      R"({"spec": {"taints": [{"key": "a"}, {"key": "karpenter.sh/disrupted"}]}})"));
  CHECK(node_is_leaving(R"({"spec": {"taints": [{"key": "ToBeDeletedByClusterAutoscaler"}]}})"));
  CHECK(node_is_leaving(
      R"({"status": {"conditions": [{"type": "Ready", "message": "[PLEG, node is shutting down]"}]}})"));
  CHECK_FALSE(node_is_leaving("{}"));
  CHECK_FALSE(node_is_leaving(
      R"({"spec": {"taints": [{"key": "DeletionCandidateOfClusterAutoscaler"}]}})"));
  CHECK_FALSE(node_is_leaving(
      R"({"status": {"conditions": [{"type": "Ready", "status": "False", "message": "runtime is down"}]}})"));
}

TEST_CASE("a pod has its node before it is scheduled, and is not ready while it is deleted") {
  json pod = json::parse(R"({"metadata": {"labels": {"app.kubernetes.io/name": "w"}},
    "spec": {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution":
      {"nodeSelectorTerms": [{"matchFields": [{"values": ["n1"]}]}]}}}}})");
  CHECK(Pod::of(pod) == Pod{"w", "n1"});
  pod["status"] = json::parse(
      R"({"containerStatuses": [{"started": true}], "conditions": [{"type": "Ready", "status": "True"}]})");
  CHECK(Pod::of(pod) == Pod{"w", "n1", true, true});
  pod["metadata"]["deletionTimestamp"] = "now";
  CHECK(Pod::of(pod) == Pod{"w", "n1"});
}

TEST_CASE("a watch gives the same objects however its bytes are split") {
  for (std::uint64_t seed = 0; seed < 50; ++seed) {
    Random random(seed);
    std::string stream;
    std::map<std::string, Node> expected;
    for (int version = 1; version <= 30; ++version) {
      const std::string name = std::to_string(random.below(5)), zone = std::to_string(version);
      const auto kind = random.below(4);
      stream += event_line(kind == 0   ? "DELETED"
                           : kind == 1 ? "BOOKMARK"
                                       : "MODIFIED",
                           name, version, zone);
      if (kind == 0) expected.erase(name);
      if (kind > 1) expected[name] = {.labels = {{"zone", zone}}};
    }
    ObjectCache<Node> cache;
    for (std::string_view rest = stream; !rest.empty();) {
      const std::size_t bytes = std::min<std::size_t>(1 + random.below(300), rest.size());
      REQUIRE(cache.add_events(rest.substr(0, bytes)));
      rest.remove_prefix(bytes);
    }
    CHECK(cache.objects() == expected);
    CHECK(cache.version() == "30");
  }
}

TEST_CASE("a watch reports only changes, and tells an expired version from other errors") {
  ObjectCache<Node> cache;
  CHECK(*cache.add_page({{"metadata", {{"resourceVersion", "1"}, {"continue", "t"}}}}) == "t");
  CHECK_FALSE(cache.add_page(json::object()));
  CHECK(*cache.add_events(event_line("ADDED", "n", 2)));
  CHECK_FALSE(*cache.add_events(event_line("MODIFIED", "n", 3)));
  CHECK_FALSE(*cache.add_events(R"({"type": "DEL)"));
  cache.on_new_watch();
  CHECK(*cache.add_events(event_line("MODIFIED", "n", 4, "b")));
  CHECK(cache.add_events("{\"type\": \"ERROR\", \"object\": {\"code\": 410}}\n").error().cause ==
        Cause::kSourceChanged);
  CHECK(cache.add_events("<html>\n").error().code == ErrorCode::kMalformed);
  CHECK(cache.add_events(std::string(kMaxWatchEventBytes, ' ')));
  CHECK(cache.add_events(" ").error().code == ErrorCode::kLimit);
}
