#include "net/connection/path_watch.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::net;
using std::chrono::microseconds;
using std::chrono::milliseconds;

TEST_CASE("packets lost while no queue stood tell of the path") {
  LossJudge judge;
  CHECK(!judge.on_sample({milliseconds(41), milliseconds(40), 0}));
  CHECK(!judge.on_sample({milliseconds(43), milliseconds(40), 0}));
  CHECK(judge.on_sample({milliseconds(42), milliseconds(40), 2}));
}

TEST_CASE("packets lost from a full queue tell of the link, and the next ones are judged anew") {
  LossJudge judge;
  CHECK(!judge.on_sample({milliseconds(80), milliseconds(40), 0}));
  CHECK(!judge.on_sample({milliseconds(45), milliseconds(40), 9}));
  CHECK(!judge.on_sample({milliseconds(46), milliseconds(40), 9}));
  CHECK(judge.on_sample({milliseconds(46), milliseconds(40), 10}));
}

TEST_CASE("on a short path losses cost little, so nothing is to be done about them") {
  LossJudge judge;
  CHECK(!judge.on_sample({microseconds(300), microseconds(200), 5}));
  CHECK(!judge.on_sample({milliseconds(4), milliseconds(4), 9}));
}
