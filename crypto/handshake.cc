#include "crypto/handshake.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/too_old.h"
#include "base/transformed.h"
#include "crypto/derived_key.h"
#include "crypto/digest.h"
#include "crypto/invite_key.h"
#include "crypto/noise.h"

namespace p2p {
namespace {

constexpr std::string_view kMagic = "p2p1";
constexpr std::size_t kLengthBytes = 2;
constexpr std::size_t kRefusalBytes = 1;  // no Noise message is that short
// Tells an ability from a cipher.
constexpr std::uint8_t kAbilityBit = 0x80;

Error wrong_magic(std::size_t matching_bytes) {
  // Only the last byte differs: the version.
  return malformed_error(matching_bytes == kMagic.size() - 1
                             ? "the peer uses an incompatible protocol version"
                             : "the remote end does not use the p2p protocol");
}

Error refused_by_other(std::uint8_t reason) {
  switch (reason) {
    case static_cast<std::uint8_t>(HandshakeRefusal::kUnknownSecret):
      return refused_error("the peer rejected the link secret or cluster key");
    case static_cast<std::uint8_t>(HandshakeRefusal::kBusy):
      return refused_error("the peer is busy and is not accepting connections");
    default:
      return refused_error("the peer refused the connection (reason ", reason, ")");
  }
}

Bytes encode_ciphers(const std::vector<Cipher>& ciphers) {
  return transformed(ciphers, [](Cipher cipher) { return static_cast<std::uint8_t>(cipher); });
}

void append_abilities(Bytes& payload, const Abilities& abilities) {
  for (std::uint8_t number = 1; number <= Abilities::kHighest; ++number)
    if (abilities.has(number)) payload.push_back(kAbilityBit | number);
}

// Those among ciphers and abilities.
Abilities abilities_in(ByteView payload) {
  Abilities abilities;
  for (const std::uint8_t byte : payload)
    if ((byte & kAbilityBit) != 0) abilities.add(byte & ~kAbilityBit);
  return abilities;
}

// The first of ours, best first, that the other side lists; it may list ones we do not know.
std::optional<Cipher> choose_cipher(const std::vector<Cipher>& ours, ByteView theirs) {
  for (const Cipher cipher : ours)
    if (std::ranges::count(theirs, static_cast<std::uint8_t>(cipher)) > 0) return cipher;
  return std::nullopt;
}

Secret stream_key(Cipher cipher, const Secret& split_key) {
  return key_of(
      Hasher::derive("p2p 1 stream " + std::string(cipher_name(cipher))).update(split_key.view()));
}

}  // namespace

Bytes handshake_refusal(HandshakeRefusal reason) {
  Bytes bytes(kLengthBytes + kRefusalBytes);
  put_u16(bytes.data(), kRefusalBytes);
  bytes[kLengthBytes] = static_cast<std::uint8_t>(reason);
  return bytes;
}

struct Handshake::State {
  // What the other side must send next.
  enum class Awaiting { kMagic, kMessage1, kMessage2, kMessage3, kNothing };

  State(Role the_role, HandshakeConfig config, const KeyPair& ephemeral);

  // Each takes what it needs from the front of `rest`.
  Status take(ByteView& rest);
  Status take_magic(ByteView& rest);
  bool gather(std::size_t wanted, ByteView& rest);

  Status on_message(ByteView message);
  Status on_message1(ByteView message);
  Status on_message2(ByteView message);
  Status on_message3(ByteView message);
  Status send(ByteView payload);
  void finish(Cipher cipher, const Abilities& theirs);
  void fail(Error error);

  const Role role;
  const bool trades_invites;
  PskList psks;
  PskList inviting_keys;  // of each psk, if those are invites
  std::vector<Cipher> ciphers;
  Abilities abilities;
  // Gone, with its keys, as soon as the handshake is complete or has failed.
  std::optional<noise::HandshakeState> noise;
  Awaiting awaiting;
  // The magic, or a length and message, of which the first gathered_bytes are here.
  std::array<std::uint8_t, kLengthBytes + kMaxHandshakeMessageBytes> buffer;
  std::size_t gathered_bytes = 0;
  Bytes output;
  std::size_t psk_index = 0;
  std::optional<HandshakeRefusal> refusal;
  std::optional<Error> failure;
  std::optional<Session> session;
};

Handshake::State::State(Role the_role, HandshakeConfig config, const KeyPair& ephemeral)
    : role(the_role),
      trades_invites(config.trades_invites),
      psks(std::move(config.psks)),
      ciphers(std::move(config.ciphers)),
      abilities(config.abilities),
      awaiting(role == Role::kInitiator ? Awaiting::kMessage2 : Awaiting::kMagic) {
  P2P_CHECK(!ciphers.empty());
  noise.emplace(noise::kXXpsk3, role == Role::kInitiator, bytes_of(kMagic), config.static_keys,
                ephemeral);
  if (role == Role::kResponder) return;
  P2P_CHECK(psks.size() == 1);
  noise->set_psk(psks[0]);
  output.assign(kMagic.begin(), kMagic.end());
  const PskHint hint = psks.hint(0, ephemeral.public_key);
  Bytes payload(hint.begin(), hint.end());
  if (trades_invites) std::copy_n(psks[0].view().begin(), kInviteIdBytes, back_inserter(payload));
  P2P_CHECK(send(payload).has_value());
}

Status Handshake::State::take(ByteView& rest) {
  if (awaiting == Awaiting::kMagic) return take_magic(rest);
  if (!gather(kLengthBytes, rest)) return {};
  const std::size_t length = get_u16(buffer.data());
  if (length == 0 || length > kMaxHandshakeMessageBytes)
    return malformed_error("the peer announced a handshake message of ", length, " bytes; 1 to ",
                           kMaxHandshakeMessageBytes, " are allowed");
  if (!gather(kLengthBytes + length, rest)) return {};
  gathered_bytes = 0;
  return on_message(ByteView(buffer).subspan(kLengthBytes, length));
}

Status Handshake::State::take_magic(ByteView& rest) {
  while (!rest.empty() && gathered_bytes < kMagic.size()) {
    if (rest.front() != static_cast<std::uint8_t>(kMagic[gathered_bytes]))
      return wrong_magic(gathered_bytes);
    rest = rest.subspan(1);
    ++gathered_bytes;
  }
  if (gathered_bytes == kMagic.size()) {
    gathered_bytes = 0;
    awaiting = Awaiting::kMessage1;
  }
  return {};
}

bool Handshake::State::gather(std::size_t wanted, ByteView& rest) {
  if (gathered_bytes < wanted) {
    const std::size_t count = std::min(wanted - gathered_bytes, rest.size());
    std::copy_n(rest.begin(), count, buffer.begin() + gathered_bytes);
    gathered_bytes += count;
    rest = rest.subspan(count);
  }
  return gathered_bytes >= wanted;
}

Status Handshake::State::on_message(ByteView message) {
  switch (awaiting) {
    case Awaiting::kMessage1:
      return on_message1(message);
    case Awaiting::kMessage2:
      return on_message2(message);
    default:
      P2P_CHECK(awaiting == Awaiting::kMessage3);
      return on_message3(message);
  }
}

Status Handshake::State::on_message1(ByteView message) {
  P2P_ASSIGN(Bytes hint, noise->read_message(message));
  if (hint.size() == PskHint{}.size() + kInviteIdBytes) {
    std::vector<Secret> invites;
    for (std::size_t i = 0; trades_invites && i < psks.size(); ++i)
      invites.push_back(invite_key(psks[i], ByteView(hint).last(kInviteIdBytes)));
    inviting_keys = std::exchange(psks, std::move(invites));
    hint.resize(PskHint{}.size());
  }
  if (hint.size() != PskHint{}.size())
    return malformed_error("the peer's first handshake message has no key hint");
  const std::optional<std::size_t> index = psks.find(hint, noise->remote_ephemeral());
  if (!index) {
    output = handshake_refusal(HandshakeRefusal::kUnknownSecret);
    return Error{ErrorCode::kRefused, "the peer uses an unknown link secret or cluster key"};
  }
  psk_index = *index;
  noise->set_psk(psks[psk_index]);
  awaiting = Awaiting::kMessage3;
  Bytes payload = encode_ciphers(ciphers);
  append_abilities(payload, abilities);
  return send(payload);
}

Status Handshake::State::on_message2(ByteView message) {
  if (message.size() == kRefusalBytes) {
    if (message[0] == static_cast<std::uint8_t>(HandshakeRefusal::kUnknownSecret) ||
        message[0] == static_cast<std::uint8_t>(HandshakeRefusal::kBusy))
      refusal = static_cast<HandshakeRefusal>(message[0]);
    return refused_by_other(message[0]);
  }
  P2P_ASSIGN(const Bytes theirs, noise->read_message(message));
  const std::optional<Cipher> cipher = choose_cipher(ciphers, theirs);
  if (!cipher) return malformed_error("no cipher in common with the peer");
  const Abilities their_abilities = abilities_in(theirs);
  if (!their_abilities.has(Ability::kSupported)) return too_old_error("the peer");
  Bytes payload = {static_cast<std::uint8_t>(*cipher)};
  append_abilities(payload, abilities);
  P2P_TRY(send(payload));
  finish(*cipher, their_abilities);
  return {};
}

Status Handshake::State::on_message3(ByteView message) {
  P2P_ASSIGN(const Bytes payload, noise->read_message(message));
  const Bytes offered = encode_ciphers(ciphers);
  const ByteView rest = ByteView(payload).subspan(payload.empty() ? 0 : 1);
  const auto is_ability = [](std::uint8_t byte) { return (byte & kAbilityBit) != 0; };
  if (payload.empty() || std::find(offered.begin(), offered.end(), payload[0]) == offered.end() ||
      !std::all_of(rest.begin(), rest.end(), is_ability))
    return malformed_error("the peer chose a cipher that was not offered");
  finish(static_cast<Cipher>(payload[0]), abilities_in(rest));
  return {};
}

Status Handshake::State::send(ByteView payload) {
  Bytes message;
  P2P_TRY(noise->write_message(payload, message));
  P2P_CHECK(message.size() > kRefusalBytes && message.size() <= kMaxHandshakeMessageBytes);
  std::uint8_t length[kLengthBytes];
  put_u16(length, static_cast<std::uint16_t>(message.size()));
  output.insert(output.end(), length, length + kLengthBytes);
  output.insert(output.end(), message.begin(), message.end());
  return {};
}

void Handshake::State::finish(Cipher cipher, const Abilities& theirs) {
  const auto [initiator_key, responder_key] = noise->split();
  const bool initiator = role == Role::kInitiator;
  session.emplace(
      Session{Sealer(cipher, stream_key(cipher, initiator ? initiator_key : responder_key)),
              Opener(cipher, stream_key(cipher, initiator ? responder_key : initiator_key)),
              noise->remote_static(), psks[psk_index], cipher, theirs,
              derive_key("p2p 1 strands", {initiator_key.view(), responder_key.view()})});
  if (!inviting_keys.empty()) session->invited_to = inviting_keys[psk_index];
  noise.reset();
  psks = inviting_keys = {};
  awaiting = Awaiting::kNothing;
}

void Handshake::State::fail(Error error) {
  failure = std::move(error);
  noise.reset();
  psks = {};
}

Handshake::Handshake(Role role, HandshakeConfig config, std::optional<KeyPair> ephemeral)
    : state_(std::make_unique<State>(role, std::move(config),
                                     ephemeral ? *ephemeral : KeyPair::random())) {}
Handshake::Handshake(Handshake&&) noexcept = default;
Handshake& Handshake::operator=(Handshake&&) noexcept = default;
Handshake::~Handshake() = default;

Result<std::size_t> Handshake::on_bytes(ByteView bytes) {
  State& state = *state_;
  ByteView rest = bytes;
  while (!state.failure && !complete() && !rest.empty()) {
    Status status = state.take(rest);
    if (!status) state.fail(std::move(status).error());
  }
  if (state.failure) return *state.failure;
  return bytes.size() - rest.size();
}

Bytes Handshake::take_output() { return std::exchange(state_->output, {}); }

std::optional<HandshakeRefusal> Handshake::refusal() const { return state_->refusal; }

bool Handshake::complete() const { return state_->awaiting == State::Awaiting::kNothing; }

Session Handshake::take_session() {
  P2P_CHECK(complete() && state_->session);
  return *std::exchange(state_->session, std::nullopt);
}

}  // namespace p2p
