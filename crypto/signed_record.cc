#include "crypto/signed_record.h"

#include "base/fields.h"
#include "crypto/derived_key.h"
#include "crypto/digest.h"
#include "crypto/sealed_text.h"

namespace p2p {
namespace {

Secret seal_key_of(const Secret& secret) { return derive_key("p2p 1 name seal", {secret.view()}); }

Digest signed_by_root(const Appointment& appointment) {
  Hasher hasher = Hasher::derive("p2p 1 name appointment");
  hasher.update(appointment.signer.view());
  hasher.update_number(appointment.serial);
  return hasher.finish();
}

Digest signed_by_signer(const SignedRecord& signed_record) {
  Hasher hasher = Hasher::derive("p2p 1 name word");
  hasher.update(signed_record.swarm().view());
  hasher.update_number(signed_record.appointment.serial);
  hasher.update_number(signed_record.number);
  hasher.update(signed_record.sealed);
  return hasher.finish();
}

void record_field(auto& fields, auto& record) {
  fields.tuple("word", [&] {
    fields.id(record.appointment.root, "root");
    fields.id(record.appointment.signer, "signer");
    fields.numbers("serial", record.appointment.serial);
    fields.id(record.appointment.signature, "signature of the root");
    fields.id(record.label, "label");
    fields.numbers("number", record.number);
    fields.bytes(record.sealed, kMaxSignedRecordBytes, "sealed");
    fields.id(record.signature, "signature");
  });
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
  return {root,
          Hasher::derive("p2p 1 name label").update(secret.view()).update(bytes_of(name)).finish()};
}

SwarmId NameKey::swarm() const {
  return *SwarmId::from_bytes(
      Hasher::derive("p2p 1 name").update(root.view()).update(label.view()).finish().view());
}

Secret name_secret(const Secret& of_publisher, std::string_view name) {
  return derive_key("p2p 1 name secret", {of_publisher.view(), bytes_of(name)});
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

Bytes SignedRecord::encode() const {
  return FieldWriter::encode([&](FieldWriter& fields) { record_field(fields, *this); });
}

Result<SignedRecord> SignedRecord::decode(ByteView bytes) {
  if (bytes.size() > kMaxSignedRecordBytes) return limit_error("signed record: too long");
  SignedRecord record;
  P2P_TRY(FieldReader::decode(bytes, "signed record",
                              [&](FieldReader& fields) { record_field(fields, record); }));
  return record;
}

}  // namespace p2p
