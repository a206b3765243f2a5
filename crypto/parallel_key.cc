#include "crypto/parallel_key.h"

#include <sodium.h>

#include <algorithm>
#include <string_view>

#include "base/check.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

constexpr std::string_view kMagic = "p2ps";

}  // namespace

bool ParallelHello::begins(ByteView bytes) { return text_of(bytes).starts_with(kMagic); }

ParallelHello ParallelHello::parse(ByteView bytes) {
  P2P_CHECK(bytes.size() == kBytes && begins(bytes));
  ParallelHello hello;
  const auto* at = bytes.data() + kMagic.size();
  std::copy_n(at, hello.name.size(), hello.name.begin());
  at += hello.name.size();
  hello.number = *at++;
  std::copy_n(at, hello.proof.size(), hello.proof.begin());
  return hello;
}

ParallelKey::ParallelKey(const Secret& secret) : secret_(secret) {
  name_ = Hasher::keyed(secret_).update(bytes_of("name")).truncated<ParallelName>();
}

std::array<std::uint8_t, 16> ParallelKey::proof_of(std::uint8_t number) const {
  return Hasher::keyed(secret_).update_number(number).truncated<std::array<std::uint8_t, 16>>();
}

Bytes ParallelKey::hello(std::uint8_t number) const {
  Bytes bytes(kMagic.begin(), kMagic.end());
  bytes.insert(bytes.end(), name_.begin(), name_.end());
  bytes.push_back(number);
  const auto proof = proof_of(number);
  bytes.insert(bytes.end(), proof.begin(), proof.end());
  return bytes;
}

bool ParallelKey::made(const ParallelHello& hello) const {
  const auto right = proof_of(hello.number);
  return hello.name == name_ && sodium_memcmp(right.data(), hello.proof.data(), right.size()) == 0;
}

}  // namespace p2p
