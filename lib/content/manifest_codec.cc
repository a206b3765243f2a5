#include <functional>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "base/fields.h"
#include "content/group_marks.h"
#include "content/manifest.h"
#include "content/name_pattern.h"
#include "content/path_rules.h"
#include "os/resources.h"

namespace p2p {
namespace {

constexpr std::uint32_t kKeys = 6;
// An array of three values of one byte.
constexpr std::size_t kMinEntryBytes = 4;
// The first version with private marks and excludes.
constexpr std::uint64_t kMarksVersion = 5;
// Added to the kind of a private entry.
constexpr unsigned kPrivateKind = 4;

// The private folders and the excludes, as they are encoded.
struct MarkFields {
  std::vector<std::uint32_t> folders;
  std::vector<std::string> excludes;  // see content/group_marks.h
};

MarkFields mark_fields_of(const Manifest& manifest) {
  MarkFields marks{{}, manifest.excludes};
  for (const auto& [folder, audience] : manifest.private_folders) marks.folders.push_back(folder);
  if (std::string groups = encode_group_marks(manifest); !groups.empty())
    marks.excludes.insert(marks.excludes.begin(), std::move(groups));
  return marks;
}

Status set_mark_fields(Manifest& manifest, MarkFields marks) {
  if (std::ranges::adjacent_find(marks.folders, std::greater_equal()) != marks.folders.end())
    return malformed_error("manifest: the private folders are not sorted");
  for (const std::uint32_t folder : marks.folders)
    manifest.private_folders.emplace_hint(manifest.private_folders.end(), folder, Audience::kOwner);

  manifest.excludes = std::move(marks.excludes);
  if (!manifest.excludes.empty() && apply_group_marks(manifest.excludes.front(), manifest))
    manifest.excludes.erase(manifest.excludes.begin());
  return {};
}

// The keys are exactly these, in this order. Returns the name of the value for errors.
std::string key_field(auto& fields, const std::string& key) {
  std::string read = key;
  const std::string field = "manifest field '" + key + "'";
  fields.text(read, kMaxComponentBytes, field);
  fields.check(read == key, field, "has another key");
  return field;
}

template <typename Fields>
void entry_fields(Fields& fields, auto& entry, bool has_marks) {
  unsigned kind = static_cast<unsigned>(entry.kind) + (entry.is_private() ? kPrivateKind : 0);
  fields.number(kind, (has_marks ? 2 * kPrivateKind : kPrivateKind) - 1,
                "kind of a manifest entry");
  if constexpr (Fields::kReads) {
    entry.kind = static_cast<Entry::Kind>(kind % kPrivateKind);
    entry.audience = kind >= kPrivateKind ? Audience::kOwner : Audience::kEverybody;
  }
  fields.text(entry.path, kMaxPathBytes, "path of a manifest entry");
  if (entry.kind == Entry::Kind::kSymlink)
    fields.text(entry.target, kMaxSymlinkBytes, "target of a manifest entry");
  else
    fields.number(entry.size_bytes, kMaxContentBytes, "size of a manifest entry");
}

void chunk_field(auto& fields, auto& chunk_bytes, auto& lengths) {
  const std::string field = key_field(fields, "chunk");
  if (!fields.is_next(FieldType::kArray, lengths.has_value()))
    return fields.number(chunk_bytes, kMaxChunkBytes, field);

  fields.tuple(field, [&] {
    fields.number(chunk_bytes, kMaxChunkBytes, field);
    fields.list(fields.present(lengths), kMaxChunks, field,
                [&](auto& length) { fields.number(length, kMaxChunkBytes, field); });
  });
}

// Released versions check the keys before the version. So all that came after version 2 has no key
// of its own, and their error names the version.
template <typename Fields>
void root_field(Fields& fields, auto& manifest, auto& archive, auto& marks, bool has_marks) {
  const std::string field = key_field(fields, "root");
  if (!has_marks && !fields.is_next(FieldType::kArray, archive.has_value()))
    return fields.number(manifest.root, Manifest::Root::kFolder, field);

  fields.tuple(field, [&] {
    fields.number(manifest.root, Manifest::Root::kFolder, field);
    ByteView metadata = archive ? ByteView(*archive) : ByteView();
    fields.bytes(metadata, kMaxManifestBytes, field);
    if constexpr (Fields::kReads)
      if (!has_marks || !metadata.empty()) archive = metadata;
    if (!has_marks) return;

    fields.packed(marks.folders, kMaxArchiveFolders, field);
    fields.list(marks.excludes, kMaxExcludes + 1, field,
                [&](auto& pattern) { fields.text(pattern, kMaxManifestBytes, field); });
  });
}

// `archive` is the encoding of the manifest's, and `lengths` are those of its cuts.
void manifest_fields(auto& fields, auto& manifest, auto& version, auto& archive, auto& lengths,
                     auto& marks, const auto& before_entries) {
  fields.map(kKeys, "manifest");
  fields.numbers(key_field(fields, "v"), version);
  fields.check(version >= 1 && version <= kManifestVersion, "manifest",
               absl::StrCat("unsupported version ", version, " (this p2p reads up to version ",
                            kManifestVersion, "); upgrade p2p"));
  fields.text(manifest.name, kMaxComponentBytes, key_field(fields, "name"));
  const bool has_marks = version >= kMarksVersion;
  root_field(fields, manifest, archive, marks, has_marks);
  chunk_field(fields, manifest.chunk_bytes, lengths);
  const std::string entries = key_field(fields, "entries");
  before_entries(entries);
  fields.list(manifest.entries, kMaxEntries, entries, [&](auto& entry) {
    fields.tuple("manifest entry", [&] { entry_fields(fields, entry, has_marks); });
  });
  fields.packed(manifest.chunk_hashes, kMaxChunks, key_field(fields, "hashes"));
}

auto fields_to_write(const Manifest& manifest) {
  const std::uint64_t version = version_of(manifest);
  auto archive = manifest.archive ? std::optional(encode_archive(*manifest.archive)) : std::nullopt;
  auto lengths = manifest.cuts ? std::optional(manifest.cuts->lengths()) : std::nullopt;
  return [&manifest, version, archive = std::move(archive), lengths = std::move(lengths),
          marks = mark_fields_of(manifest)](FieldWriter& fields) {
    manifest_fields(fields, manifest, version, archive, lengths, marks, [](const std::string&) {});
  };
}

}  // namespace

std::uint64_t encoded_manifest_bytes(const Manifest& manifest) {
  return FieldWriter::measure(fields_to_write(manifest));
}

Bytes encode_manifest(const Manifest& manifest) {
  const auto fields = fields_to_write(manifest);
  Bytes bytes;
  bytes.reserve(FieldWriter::measure(std::cref(fields)));
  return FieldWriter::encode(std::cref(fields), std::move(bytes));
}

bool may_have_private_entries(ByteView encoded) {
  bool is_plain = false;
  // It fails, since the rest is not read.
  (void)FieldReader::decode(encoded, "manifest", [&](FieldReader& fields) {
    std::uint64_t version = 0;
    std::string name;
    fields.map(kKeys, "manifest");
    fields.numbers(key_field(fields, "v"), version);
    fields.text(name, kMaxComponentBytes, key_field(fields, "name"));
    key_field(fields, "root");
    is_plain = version <= kManifestVersion && fields.is_next(FieldType::kNumber, false);
  });
  return !is_plain;
}

Result<Manifest> decode_manifest(ByteView bytes) {
  if (bytes.size() > kMaxManifestBytes)
    return limit_error("manifest of ", bytes.size(), " bytes is over the limit of ",
                       kMaxManifestBytes);
  Manifest manifest;
  std::uint64_t version = 0;
  std::optional<ByteView> archive;
  std::optional<std::vector<std::uint32_t>> lengths;
  MarkFields marks;
  Status fits;
  const Status decoded = FieldReader::decode(bytes, "manifest", [&](FieldReader& fields) {
    manifest_fields(fields, manifest, version, archive, lengths, marks, [&](const auto& field) {
      const std::size_t entries = fields.next_list_size(kMaxEntries);
      fits = check_manifest_memory(entries, bytes.size(), own_resources().memory_bytes);
      fields.check(fits && entries * kMinEntryBytes <= bytes.size(), field, "truncated");
    });
  });
  P2P_TRY(fits);
  P2P_TRY(decoded);

  P2P_TRY(set_mark_fields(manifest, std::move(marks)));
  if (lengths) manifest.cuts.emplace(*lengths);
  if (archive) P2P_SET(manifest.archive, decode_archive(*archive, manifest));
  P2P_TRY(validate_manifest(manifest));
  // The hash of these bytes is the content id, so a content must have one encoding.
  if (version != version_of(manifest) ||
      (archive && !std::ranges::equal(*archive, encode_archive(*manifest.archive))))
    return Error{ErrorCode::kMalformed, "manifest: not in its canonical encoding"};
  return manifest;
}

}  // namespace p2p
