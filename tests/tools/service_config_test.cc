#include "tools/p2p/parser/service_config.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::cli;

TEST_CASE("completing a service's configuration keeps all that an operator has written") {
  const std::vector<std::string> lines = {"# a comment [agent]",      "",
                                          "[tracker]\nlisten = ':1'", "[agent]",
                                          "[Agent]  # ours\r",        "max-size = '1G'",
                                          "cluster_key = \"/k\"",     "tracker = [\"a:1\"]",
                                          "tracker = [\n'a:1',\n]",   "agent.zone = 'z'",
                                          "note = '''\n[agent]\n'''"};
  const std::vector<std::string> values = {"b:2", "a\"b", "c:\\d", "x\ny = 1", "caf\u00e9 # ]"};
  int completed = 0;
  for (std::uint64_t seed = 0; seed < 2000; ++seed) {
    Random random(seed);
    std::string text;
    for (auto left = random.below(6); left > 0; --left)
      text += lines[random.below(lines.size())] + (left > 1 || random.chance(0.5) ? "\n" : "");
    const auto before = ServiceConfig::parse(text, "agent");
    if (!before) continue;
    const std::string& value = values[random.below(values.size())];
    CAPTURE(seed, text, value);
    ServiceConfig::Values trackers = before->get("tracker");
    trackers.push_back(value);
    ServiceConfig config = *before;
    if (!config.set_list("tracker", trackers)) {
      CHECK(config.text() == text);
      continue;
    }
    if (!config.set_default("cluster-key", value)) continue;
    ++completed;
    CHECK(config.get("tracker") == trackers);
    CHECK(config.first("cluster-key") == (before->get("cluster-key").empty() ? value : "/k"));
    for (const char* name : {"max-size", "zone", "note"})
      CHECK(config.get(name) == before->get(name));
    CHECK(ServiceConfig::parse(config.text(), "tracker")->get("listen") ==
          ServiceConfig::parse(text, "tracker")->get("listen"));
    const std::string once = config.text();
    CHECK(config.set_list("tracker", trackers));
    CHECK(config.set_default("cluster-key", "other"));
    CHECK(config.text() == once);
  }
  CHECK(completed > 1000);
}
