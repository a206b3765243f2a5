#include "crypto/signed_record.h"

#include "base/field_codec.h"
#include "crypto/derived_key.h"
#include "crypto/digest.h"
#include "crypto/sealed_text.h"

namespace p2p {
namespace {

constexpr std::uint32_t kElements = 8;
constexpr std::size_t kUsualRecordBytes = 600;

Secret seal_key_of(const Secret& secret) {
  Hasher hasher = Hasher::derive("p2p 1 name seal");
  hasher.update(secret.view());
  return key_of(hasher);
}

void add_number(Hasher& hasher, std::uint64_t number) {
  std::uint8_t bytes[8];
  put_u64(bytes, number);
  hasher.update(bytes);
}

Digest signed_by_root(const Appointment& appointment) {
  Hasher hasher = Hasher::derive("p2p 1 name appointment");
  hasher.update(appointment.signer.view());
  add_number(hasher, appointment.serial);
  return hasher.finish();
}

Digest signed_by_signer(const SignedRecord& signed_record) {
  Hasher hasher = Hasher::derive("p2p 1 name word");
  hasher.update(signed_record.swarm().view());
  add_number(hasher, signed_record.appointment.serial);
  add_number(hasher, signed_record.number);
  hasher.update(signed_record.sealed);
  return hasher.finish();
}

Signature read_signature(CanonicalReader& reader, std::string_view field) {
  const auto signature = Signature::from_bytes(reader.bin(Signature::kSize, field));
  if (!signature) reader.fail(field, "wrong length for a signature");
  return signature.value_or(Signature());
}

}  // namespace

Appointment Appointment::make(const Signer& root, const SignerId& signer, std::uint64_t serial) {
  Appointment appointment{root.id(), signer, serial, {}};
  appointment.signature = root.sign(signed_by_root(appointment).view());
  return appointment;
}

bool Appointment::is_genuine() const {
  return is_signed_by(root, signed_by_root(*this).view(), signature);
}

NameKey NameKey::of(const SignerId& root, std::string_view name, const Secret& secret) {
  Hasher hasher = Hasher::derive("p2p 1 name label");
  hasher.update(secret.view());
  hasher.update(bytes_of(name));
  return {root, hasher.finish()};
}

SwarmId NameKey::swarm() const {
  Hasher hasher = Hasher::derive("p2p 1 name");
  hasher.update(root.view());
  hasher.update(label.view());
  return *SwarmId::from_bytes(hasher.finish().view());
}

Secret name_secret(const Secret& of_publisher, std::string_view name) {
  Hasher hasher = Hasher::derive("p2p 1 name secret");
  hasher.update(of_publisher.view());
  hasher.update(bytes_of(name));
  return key_of(hasher);
}

SignedRecord SignedRecord::sign(const Appointment& appointment, const Signer& signer,
                                const NameKey& name, std::uint64_t number, const Secret& secret,
                                ByteView text) {
  SignedRecord signed_record{
      appointment, name.label, number, seal_text(seal_key_of(secret), text), {}};
  signed_record.signature = signer.sign(signed_by_signer(signed_record).view());
  return signed_record;
}

bool SignedRecord::is_genuine() const {
  return is_signed_by(appointment.signer, signed_by_signer(*this).view(), signature) &&
         appointment.is_genuine();
}

std::optional<Bytes> SignedRecord::read(const Secret& secret) const {
  return open_sealed_text(seal_key_of(secret), sealed);
}

// Canonical msgpack: [root, signer, serial, signature of the root, label, number, sealed,
// signature].
Bytes SignedRecord::encode() const {
  Bytes bytes;
  CanonicalWriter writer(bytes, kUsualRecordBytes);
  writer.array(kElements);
  writer.bin(appointment.root.view());
  writer.bin(appointment.signer.view());
  writer.uint(appointment.serial);
  writer.bin(appointment.signature.view());
  writer.bin(label.view());
  writer.uint(number);
  writer.bin(sealed);
  writer.bin(signature.view());
  writer.finish();
  return bytes;
}

Result<SignedRecord> SignedRecord::decode(ByteView bytes) {
  if (bytes.size() > kMaxSignedRecordBytes)
    return Error{ErrorCode::kLimit, "signed record: too long"};
  CanonicalReader reader(bytes);
  SignedRecord signed_record;
  reader.tuple(kElements, "word");
  signed_record.appointment.root = read_id<SignerId>(reader, "root");
  signed_record.appointment.signer = read_id<SignerId>(reader, "signer");
  signed_record.appointment.serial = reader.uint(UINT64_MAX, "serial");
  signed_record.appointment.signature = read_signature(reader, "signature of the root");
  signed_record.label = read_id<Digest>(reader, "label");
  signed_record.number = reader.uint(UINT64_MAX, "number");
  const ByteView sealed = reader.bin(kMaxSignedRecordBytes, "sealed");
  signed_record.sealed.assign(sealed.begin(), sealed.end());
  signed_record.signature = read_signature(reader, "signature");
  P2P_TRY(reader.finish("signed record"));
  return signed_record;
}

}  // namespace p2p
