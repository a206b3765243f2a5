#include "crypto/psk_list.h"

#include <sodium.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/transformed.h"
#include "crypto/derived_key.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

Secret hint_key_of(const Secret& psk) {
  static const Hasher context = Hasher::derive("p2p 1 psk hint");
  return key_of(Hasher(context).update(psk.view()));
}

}  // namespace

PskList::PskList(std::vector<Secret> psks) {
  auto shared = std::make_shared<Shared>();
  shared->hint_keys = transformed(psks, hint_key_of);
  shared->psks = std::move(psks);
  shared_ = std::move(shared);
}

PskList::PskList(std::initializer_list<Secret> psks) : PskList(std::vector<Secret>(psks)) {}

const Secret& PskList::operator[](std::size_t index) const {
  P2P_CHECK(index < size());
  return shared_->psks[index];
}

PskHint PskList::hint(std::size_t index, const PeerId& ephemeral) const {
  P2P_CHECK(index < size());
  return Hasher::keyed(shared_->hint_keys[index]).update(ephemeral.view()).truncated<PskHint>();
}

std::optional<std::size_t> PskList::find(ByteView hint, const PeerId& ephemeral) const {
  if (hint.size() != PskHint{}.size()) return std::nullopt;
  for (std::size_t i = 0; i < size(); ++i) {
    const PskHint candidate = this->hint(i, ephemeral);
    if (sodium_memcmp(candidate.data(), hint.data(), candidate.size()) == 0) return i;
  }
  return std::nullopt;
}

}  // namespace p2p
