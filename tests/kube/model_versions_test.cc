#include "kube/model_versions.h"

#include <catch2/catch.hpp>

#include "kube/cluster_plan.h"

using namespace p2p;
using namespace p2p::kube;
using nlohmann::json;

TEST_CASE("only well-formed versions are read from an agent's metrics") {
  CHECK(parse_model_versions(R"(# TYPE p2p_agent_model_version gauge
p2p_agent_model_failing{model="a"} 0
p2p_agent_model_version{model="a",version="0123456789ab"} 1
p2p_agent_model_version{model="short",version="0123"} 1
p2p_agent_model_version{model="invalid",version="0123456789 /"} 1
p2p_agent_model_version{model="cut",version="0123456789ab)") ==
        ModelVersions{{"a", "0123456789ab"}});
}

TEST_CASE("an agent is polled if it has started beside a model, and again once that is Ready") {
  const absl::Time then = absl::FromUnixSeconds(100);
  std::map<std::string, Pod> pods = {{"1", {"p2p-agent", "n", true, false, then, "fd00::1"}},
                                     {"2", {"p2p-model-a", "n", true, false, then}},
                                     {"3", {"p2p-agent", "bare", true, true, then, "10.0.0.2"}},
                                     {"4", {"p2p-agent", "new", false, false, then, "10.0.0.3"}},
                                     {"5", {"p2p-model-a", "new", true, false, then}}};
  const auto polls = plan_version_polls(pods, 7948);
  REQUIRE(polls.size() == 1);
  CHECK(polls.begin()->second.node == "n");
  CHECK(polls.begin()->second.url == "http://[fd00::1]:7948/metrics");

  pods["2"].since += absl::Seconds(1);
  CHECK_FALSE(plan_version_polls(pods, 7948).contains(polls.begin()->first));
}

TEST_CASE("a version label follows the agent, stays until it is polled, and goes with the model") {
  const std::vector<ModelVolume> models = {{"a", "", {}, {}}};
  const std::map<std::string, Pod> pods = {{"a", {"p2p-model-a", "n", true, true}}};
  const std::map<std::string, Node> nodes = {
      {"n", {.labels = {{"p2p-model/a", "ready"}, {"p2p-model/a.version", "old"}}}}};
  const auto labels = [](const Plan& plan) {
    return plan.changes.at(0).body["metadata"]["labels"];
  };

  CHECK(plan_labels(models, nodes, pods, {}).changes.empty());
  CHECK(plan_labels(models, nodes, pods, {}, {{"n", {{"a", "old"}}}}).changes.empty());
  CHECK(labels(plan_labels(models, nodes, pods, {}, {{"n", {{"a", "new"}, {"unlisted", "x"}}}})) ==
        json{{"p2p-model/a.version", "new"}});
  CHECK(labels(plan_labels(models, nodes, pods, {}, {{"n", ModelVersions()}})) ==
        json{{"p2p-model/a.version", nullptr}});
  CHECK(labels(plan_labels(models, nodes, {}, {}, {{"n", {{"a", "old"}}}})) ==
        json{{"p2p-model/a", "absent"}, {"p2p-model/a.version", nullptr}});
  CHECK(labels(plan_labels({}, nodes, pods, {})) ==
        json{{"p2p-model/a", nullptr}, {"p2p-model/a.version", nullptr}});
}
