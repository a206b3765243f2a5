// The files of a folder from an origin outlive the listing that they were fetched by. A partial
// folder lists its objects, and a download of another listing takes over those that it also has.
//
// The list is a checked record "p2po" of the content id. Its body: u8 1 if the files have their
// staged names, then the encoded ObjectList.
#pragma once

#include <optional>

#include "storage/download/partial_folder.h"
#include "storage/reuse/shared_files.h"

namespace p2p {

Status save_objects(const PartialFolder& partial, const ContentId& content,
                    const ObjectList& objects, bool is_staged);

// The download that PartialFolder::claim() has set aside, if there is an intact one. The chunks
// that it lacks have no hashes.
std::optional<FileSource> earlier_download(const PartialFolder& partial);

}  // namespace p2p
