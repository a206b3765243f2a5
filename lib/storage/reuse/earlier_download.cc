#include "storage/reuse/earlier_download.h"

#include "base/hex_id.h"
#include "content/checked_record.h"
#include "os/private_file.h"
#include "storage/download/journal.h"
#include "storage/download/staged_tree.h"

namespace p2p {
namespace {

constexpr RecordKind kObjectsRecord{"object list", {'p', '2', 'p', 'o'}, 1, "another content"};

}  // namespace

Status save_objects(const PartialFolder& partial, const ContentId& content,
                    const ObjectList& objects, bool is_staged) {
  Bytes body = encode_object_list(objects);
  body.insert(body.begin(), is_staged ? 1 : 0);
  return replace_small_file(partial.fd(), PartialFolder::kObjects,
                            wrap_record(kObjectsRecord, content.view(), body), partial.path());
}

std::optional<FileSource> earlier_download(const PartialFolder& partial) {
  const std::filesystem::path folder = partial.path() / PartialFolder::kEarlier;
  const auto owner = read_whole_file(folder / PartialFolder::kOwner, 2 * ContentId::kSize);
  const auto content = owner ? id_of_hex<ContentId>(*owner) : std::nullopt;
  if (!content) return std::nullopt;
  const auto record = read_whole_file(folder / PartialFolder::kObjects, 2 * kMaxObjectListBytes);
  const auto body =
      record ? unwrap_record(kObjectsRecord, content->view(), bytes_of(*record)) : record.error();
  const auto objects = body && !body->empty() ? decode_object_list(body->subspan(1)) : Error{};
  if (!objects) return std::nullopt;

  const auto manifest = std::make_shared<Manifest>(
      body->front() != 0 ? *with_staged_names(*objects->manifest) : *objects->manifest);
  const ProofJournal journal(try_open_following(AT_FDCWD, folder / PartialFolder::kJournal).fd,
                             folder, *content);
  for (ChunkIndex i = 0; i < manifest->chunk_hashes.size(); ++i)
    manifest->chunk_hashes[i] = journal.read(i).value_or(ProvenChunk()).digest;
  const auto index = std::make_shared<FileIndex>();
  for (const FileId& id : *objects->ids) index->push_back({.key = id.key});
  return FileSource{folder / PartialFolder::kData, manifest, index, true, true, false, true};
}

}  // namespace p2p
