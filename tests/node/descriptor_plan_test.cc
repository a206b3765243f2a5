#include "net/transport/descriptor_plan.h"

#include <catch2/catch.hpp>

#include "net/sockets/line_server.h"

using namespace p2p::net;

TEST_CASE("a process shares out all of its descriptors, whatever their limit") {
  for (const std::size_t limit : {0, 1, 7, 64, 100, 256, 1024, 4096, 65'536, 1'048'576}) {
    CAPTURE(limit);
    const DescriptorPlan plan = plan_descriptors(limit);
    CHECK(plan.files + plan.connections + plan.reserve == limit);
    CHECK(plan.connections >= plan.files);
    CHECK(plan.http + plan.monitoring <= plan.reserve / 2);
    CHECK(plan.http + plan.monitoring + plan.commands <= plan.reserve);
  }
}

TEST_CASE("of few descriptors enough are kept for commands, contents and peers") {
  const DescriptorPlan least = plan_descriptors(64);
  CHECK(least.reserve == kLeastReserved);
  CHECK(least.files == 16);
  CHECK(least.connections == 16);
  CHECK(least.http == 4);
  CHECK(least.monitoring == 4);
  CHECK(least.commands == 8);
  const DescriptorPlan usual = plan_descriptors(1024);
  CHECK(usual.reserve == 256);
  CHECK(usual.files >= 190);
  CHECK(usual.connections >= 570);
}

TEST_CASE("of many descriptors as many are kept as commands and HTTP clients are let in") {
  const DescriptorPlan plan = plan_descriptors(65'536);
  CHECK(plan.reserve == kMostReserved);
  CHECK(plan.http == kMostHttp);
  CHECK(plan.monitoring == kMostMonitoring);
  CHECK(plan.commands >= kMaxLineClients);
}
