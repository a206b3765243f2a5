#include "release/publisher_key.h"

#include <map>

#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "base/plain_text.h"
#include "crypto/derived_key.h"
#include "os/private_file.h"

namespace p2p::release {
namespace {

constexpr std::size_t kMaxBytes = 4096;
constexpr const char* kKeyHead = "p2p publisher 1";
constexpr const char* kRootHead = "p2p publisher root 1";

// Maps the first word of each line to the rest. A missing line reads as empty, which is invalid.
using Fields = std::map<std::string, std::string>;

// Editors and secret stores change line endings and blanks, and people add comments. Returns the
// other lines, with single spaces between their words.
std::vector<std::string> significant_lines(const std::string& text) {
  const std::string spaced = absl::StrReplaceAll(text, {{"\u00a0", " "}});
  std::vector<std::string> lines;
  for (const absl::string_view line : absl::StrSplit(spaced, absl::ByAnyChar("\r\n"))) {
    const std::vector<std::string> words =
        absl::StrSplit(line.substr(0, line.find('#')), absl::ByAnyChar(" \t"), absl::SkipEmpty());
    if (!words.empty()) lines.push_back(absl::StrJoin(words, " "));
  }
  return lines;
}

Result<Fields> parse_fields(const std::string& text, const std::filesystem::path& path,
                            const char* head) {
  P2P_ASSIGN(const std::string plain, plain_text(text));
  Fields fields;
  const std::vector<std::string> lines = significant_lines(plain);
  if (lines.empty() || lines.front() != head)
    return usage_error(path.string(),
                       " is not a key file from `p2p keygen --publisher`: it does not begin with '",
                       head, "'");
  for (const std::string& line : lines)
    if (const std::size_t space = line.find(' '); space != std::string::npos)
      fields[line.substr(0, space)] = line.substr(space + 1);
  return fields;
}

Error damaged(const std::filesystem::path& path, const std::string& field) {
  return usage_error(path.string(), " is corrupt: its line '", field, "' is missing or invalid");
}

template <typename Value>
Result<Value> of_hex(const std::filesystem::path& path, Fields& fields, const std::string& name) {
  const auto value = Value::from_bytes(bytes_of(absl::HexStringToBytes(fields[name])));
  if (!value) return damaged(path, name);
  return *value;
}

Result<Secret> secret_of(const std::filesystem::path& path, Fields& fields,
                         const std::string& name) {
  const auto value = Secret::parse(fields[name]);
  return value ? value : damaged(path, name);
}

// Serials are timestamps, so the root file needs no counter.
std::uint64_t next_serial() { return static_cast<std::uint64_t>(absl::ToUnixMicros(absl::Now())); }

}  // namespace

Status PublisherKey::make(const std::filesystem::path& path, const std::string& root_path) {
  Secret root = Secret::random(), names = Secret::random();
  if (!root_path.empty()) {
    P2P_ASSIGN(const std::string text, read_whole_file(root_path, kMaxBytes));
    P2P_ASSIGN(Fields fields, parse_fields(text, root_path, kRootHead));
    P2P_ASSIGN(root, secret_of(root_path, fields, "key"));
    P2P_ASSIGN(names, secret_of(root_path, fields, "names"));
  } else {
    P2P_TRY(write_private_file(
        path.string() + ".root",
        absl::StrCat(kRootHead, "\nkey ", root.reveal(), "\nnames ", names.reveal(), "\n"),
        Replace::kNo));
  }
  const Secret signer = Secret::random();
  const Appointment appointment =
      Appointment::make(Signer::from_seed(root), Signer::from_seed(signer).id(), next_serial());
  return write_private_file(
      path,
      absl::StrCat(kKeyHead, "\nroot ", appointment.root.hex(), "\nserial ", appointment.serial,
                   "\nappointed ",
                   absl::BytesToHexString(std::string(text_of(appointment.signature.view()))),
                   "\nsigner ", signer.reveal(), "\nnames ", names.reveal(),
                   root_path.empty() ? "\n" : "\nid own\n"),
      Replace::kNo);
}

Result<PublisherKey> PublisherKey::read(const std::filesystem::path& path) {
  P2P_ASSIGN(const std::string text, read_whole_file(path, kMaxBytes));
  return parse(text, path);
}

Result<PublisherKey> PublisherKey::parse(const std::string& text,
                                         const std::filesystem::path& path) {
  P2P_ASSIGN(Fields fields, parse_fields(text, path, kKeyHead));
  Appointment appointment;
  P2P_ASSIGN(appointment.root, of_hex<SignerId>(path, fields, "root"));
  P2P_ASSIGN(appointment.signature, of_hex<Signature>(path, fields, "appointed"));
  P2P_ASSIGN(const Secret signer, secret_of(path, fields, "signer"));
  P2P_ASSIGN(const Secret names, secret_of(path, fields, "names"));
  if (!absl::SimpleAtoi(fields["serial"], &appointment.serial)) return damaged(path, "serial");
  appointment.signer = Signer::from_seed(signer).id();
  if (!appointment.is_genuine()) return damaged(path, "appointed");
  PublisherKey key(appointment, signer, names);
  if (!fields.contains("id")) return key;
  if (fields["id"] != "own") return damaged(path, "id");
  key.own_signer_ = derive_key("p2p 2 replica signer", {signer.view()});
  return key;
}

NameLink PublisherKey::link_of(const std::string& name, std::vector<HostPort> trackers,
                               std::vector<HostPort> members) const {
  return {name, appointment_.root, std::move(trackers), name_secret(names_, name),
          std::move(members)};
}

Secret PublisherKey::replica_signer() const {
  return derive_key("p2p 1 replica signer", {names_.view()});
}

SignedRecord PublisherKey::sign(const NameLink& link, std::uint64_t number, ByteView text) const {
  return SignedRecord::sign(appointment_, signer_, link.key(), number, link.secret, text);
}

}  // namespace p2p::release
