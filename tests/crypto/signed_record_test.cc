#include "crypto/signed_record.h"

#include <catch2/catch.hpp>

#include "base/random.h"
#include "crypto/sealed_text.h"

using namespace p2p;

namespace {

struct Publisher {
  Signer root = Signer::random(), signer = Signer::random();
  Secret secret = Secret::random();
  Appointment appointment = Appointment::make(root, signer.id(), 1);
  NameKey name = NameKey::of(root.id(), "app", secret);

  SignedRecord say(std::uint64_t number, std::string_view text) const {
    return SignedRecord::sign(appointment, signer, name, number, secret, bytes_of(text));
  }
};

}  // namespace

TEST_CASE("the record of a name is read by holders of its link, and comes back as it was") {
  const Publisher publisher;
  const SignedRecord signed_record = publisher.say(7, "version 7");
  CHECK(signed_record.is_genuine());
  CHECK(signed_record.swarm() == publisher.name.swarm());
  const auto read = SignedRecord::decode(signed_record.encode());
  REQUIRE(read);
  CHECK(*read == signed_record);
  const auto text = read->read(publisher.secret);
  REQUIRE(text);
  CHECK(text_of(*text) == "version 7");
  CHECK_FALSE(read->read(Secret::random()));
}

TEST_CASE("nobody else can say or change a record") {
  const Publisher publisher;
  const SignedRecord signed_record = publisher.say(7, "version 7");
  SECTION("with a key that the root has not appointed") {
    const Signer thief = Signer::random();
    const Appointment own = Appointment::make(thief, thief.id(), 9);
    Appointment forged = own;
    forged.root = publisher.root.id();
    CHECK_FALSE(
        SignedRecord::sign(forged, thief, publisher.name, 8, publisher.secret, {}).is_genuine());
    // Under a root of its own it is a record of another name.
    const SignedRecord other =
        SignedRecord::sign(own, thief, publisher.name, 8, publisher.secret, {});
    CHECK(other.is_genuine());
    CHECK(other.swarm() != publisher.name.swarm());
  }
  SECTION("by another number, serial, label or text") {
    SignedRecord changed = signed_record;
    ++changed.number;
    CHECK_FALSE(changed.is_genuine());
    changed = signed_record;
    ++changed.appointment.serial;
    CHECK_FALSE(changed.is_genuine());
    changed = signed_record;
    ++changed.label.bytes[0];
    CHECK_FALSE(changed.is_genuine());
    changed = signed_record;
    ++changed.sealed.back();
    CHECK_FALSE(changed.is_genuine());
  }
  SECTION("by any change of its bytes") {
    Random random(4);
    const Bytes good = signed_record.encode();
    for (int i = 0; i < 300; ++i) {
      Bytes bytes = good;
      bytes[random.below(bytes.size())] ^= static_cast<std::uint8_t>(1 + random.below(255));
      const auto read = SignedRecord::decode(bytes);
      CHECK_FALSE((read && read->is_genuine() && read->swarm() == signed_record.swarm()));
    }
  }
}

TEST_CASE("a later appointment beats every record of the key before") {
  Publisher publisher;
  const SignedRecord stolen = publisher.say(UINT64_MAX, "mine");
  publisher.signer = Signer::random();
  publisher.appointment = Appointment::make(publisher.root, publisher.signer.id(), 2);
  CHECK(publisher.say(1, "ours").rank() > stolen.rank());
}

TEST_CASE("what is sealed opens by its key alone, whole") {
  const Secret key = Secret::random();
  for (const std::size_t size : {0, 1, 1000}) {
    const Bytes text(size, 5);
    Bytes sealed = seal_text(key, text);
    CHECK(open_sealed_text(key, sealed) == text);
    CHECK(seal_text(key, text) != sealed);
    CHECK_FALSE(open_sealed_text(Secret::random(), sealed));
    sealed.pop_back();
    CHECK_FALSE(open_sealed_text(key, sealed));
  }
  CHECK_FALSE(open_sealed_text(key, Bytes(kSealBytes - 1)));
}
